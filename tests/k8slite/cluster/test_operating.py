"""Operations on a cluster of real processes, while clients write."""

import json
import os
import shutil
import signal
import threading
import time
import urllib.error
from contextlib import contextmanager

import pytest

from k8slite.cluster.changes import steps
from k8slite.cluster.changes.actions import open_cluster
from k8slite.cluster.changes.node_plan import plan_nodes
from tests.k8slite.cluster.real import cluster
from tests.waiting import eventually, until

pytestmark = [pytest.mark.long, pytest.mark.machine]

MAPS = "/api/v1/namespaces/default/configmaps"


@contextmanager
def writes(made, prefix):
    """Write all the time. Yields the errors; at the end, all acknowledged writes must exist."""
    acknowledged, errors, over = [], [], threading.Event()

    def write():
        while not over.wait(0.05):
            name = f"{prefix}-{len(acknowledged) + len(errors)}"
            try:
                made.write(name)
                acknowledged.append(name)
            except OSError as error:
                errors.append(repr(error))

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield errors
    finally:
        over.set()
        thread.join()
    found = {item["metadata"]["name"] for item in eventually(lambda: made.get(MAPS))["items"]}
    assert acknowledged
    assert not set(acknowledged) - found


def voters(made):
    """On a busy machine, a status may lack the answers of some components."""

    def look():
        statuses = [row["status"] for row in made.status()["components"].values()]
        return next((each["members"] for each in statuses if each.get("role") == "leader"), None)

    return eventually(look)


def nodes(made):
    return {node["metadata"]["name"]: node for node in made.get("/api/v1/nodes")["items"]}


def lose(made, *members):
    for member in members:
        made.must("chaos", "kill", member, "--for", "inf")
        shutil.rmtree(made.layout.data(member))
        made.must("chaos", "resume", member)


def interrupt(made, at, *command, supervisor_too=False):
    """Kill the command, and perhaps the whole cluster, when it prints `at`."""
    with made.popen(*command) as process:
        assert any(at in line for line in process.stdout)
        time.sleep(0.05)
        os.kill(process.pid, signal.SIGKILL)
    if supervisor_too:
        made.kill_all()
        made.must("start")


@pytest.fixture
def made(tmp_path):
    with cluster(tmp_path, "ops") as new:
        size = "--control-planes", "1", "--nodes", "1"
        timers = "--fast", "--election-timeout", "1s"  # a stall must not count as an outage
        new.must("up", "--detach", "--runtime", "fake", *timers, *size)
        yield new


def test_the_whole_life_cycle_under_writes(made):
    with writes(made, "planned") as errors:
        made.must("scale", "--control-planes", "3", "--nodes", "2")
        assert voters(made) == [1, 2, 3]
        assert set(nodes(made)) == {"node-1", "node-2"}
        before, leader = made.status()["components"], eventually(lambda: made.leader("scheduler"))
        made.must("restart", "scheduler-leader")
        assert eventually(lambda: made.leader("scheduler")) not in ("", leader)
        made.must("restart", "control-plane")
        for name, row in made.status()["components"].items():
            assert (row["pid"] == before[name]["pid"]) == bool(row["node"]), name
        lose(made, "raftkv-2")
        assert "Replaced raftkv-2" in made.must("repair")
        assert voters(made) == [1, 3, 12]
        backup = str(made.home / "ops.backup")
        made.must("backup", backup)
    assert not errors
    with cluster(made.home, "copy") as copy:
        copy.must("restore", backup)
        assert copy.has("planned-0")
        assert voters(copy) == [1, 2, 3]

    revision = made.get(MAPS)["metadata"]["resourceVersion"]
    assert eventually(lambda: made.revision("raftkv-2") >= int(revision))
    lose(made, "raftkv-1", "raftkv-3")
    code, output = made.run("repair")
    assert (code, "no majority" in output, "--force-new-quorum" in output) == (1, True, True)
    with writes(made, "forced"):
        output = made.must("repair", "--force-new-quorum")
        made.write("after")
        time.sleep(0.5)
    assert "are lost" in output
    assert voters(made) == [11, 12, 13]
    assert made.has("planned-0")
    try:
        answer = made.text(f"{MAPS}?watch=1&timeoutSeconds=2&resourceVersion={revision}")
        assert json.loads(answer.splitlines()[0])["object"]["code"] == 410
    except urllib.error.HTTPError as error:
        assert error.code == 410  # noqa: PT017  # the status may come before the stream or in it

    with writes(made, "down") as errors:
        made.must("scale", "--control-planes", "1", "--nodes", "1")
    assert not errors, set(errors)
    made.must("stop")
    made.must("start")
    assert voters(made) == [11]
    assert set(nodes(made)) == {"node-1"}


@pytest.mark.campaign
def test_killed_operations_are_completed_or_undone(made):
    with writes(made, "killed"):
        up = ("scale", "--control-planes", "3")
        interrupt(made, "starting control plane 2", *up, supervisor_too=True)
        made.must(*up)
        interrupt(made, "removing raftkv-3", "scale", "--control-planes", "1", supervisor_too=True)
        made.must(*up)
        assert len(voters(made)) == 3
        interrupt(made, "restarting", "restart", "raftkv")
        made.must("restart", "raftkv")
        lose(made, "raftkv-2")
        interrupt(made, "replacing", "repair", supervisor_too=True)
        made.must("repair")
        assert len(voters(made)) == 3

    made.must("stop")
    for member in ("raftkv-1", "raftkv-3"):
        shutil.rmtree(made.layout.data(member))
    code, output = made.run("start")
    assert (code, "no majority" in output, "raftkv-3" in output) == (1, True, True), output
    made.must("repair", "--force-new-quorum")
    made.must("start")
    assert eventually(lambda: len(voters(made)) == 3)
    assert made.has("killed-0") or made.has("killed-1")


def test_a_drain_honours_budgets(made):
    made.must("scale", "--nodes", "2")
    labels = {"app": "a"}
    spec = {"nodeName": "node-2", "containers": [{"name": "c", "image": "busybox"}]}
    pods = "/api/v1/namespaces/default/pods"
    made.get(pods, {"metadata": {"name": "p", "labels": labels}, "spec": spec})
    budget = {"minAvailable": 1, "selector": {"matchLabels": labels}}
    budgets = "/apis/policy/v1/namespaces/default/poddisruptionbudgets"
    made.get(budgets, {"metadata": {"name": "keep"}, "spec": budget})
    assert eventually(lambda: made.get(f"{budgets}/keep")["status"].get("currentHealthy"))
    code, output = made.run("scale", "--nodes", "1", "--timeout", "1s")
    assert (code, "budget keep" in output) == (1, True), output
    assert not nodes(made)["node-2"]["spec"].get("unschedulable")
    assert made.get(f"{pods}/p")["status"]["phase"] == "Running"
    made.must("scale", "--nodes", "1", "--timeout", "2s", "--force")
    assert set(nodes(made)) == {"node-1"}
    assert not made.get(pods)["items"]


@pytest.mark.campaign
async def test_pods_leave_with_a_node_that_the_cloud_controller_deletes_first(made):
    made.must("scale", "--nodes", "2")
    pods = "/api/v1/namespaces/default/pods"
    spec = {"nodeName": "node-2", "containers": [{"name": "c", "image": "busybox"}]}
    made.get(pods, {"metadata": {"name": "left"}, "spec": spec})
    async with open_cluster(made.layout, {}) as live:
        while step := plan_nodes(await live.observe(nodes=True), 1, drain=False):
            if not isinstance(step, steps.Wait):
                await live.carry_out(step)
            if isinstance(step, steps.Resize):
                await until(lambda: "node-2" not in nodes(made))
    assert not made.get(pods)["items"]
