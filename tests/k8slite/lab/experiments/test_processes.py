"""On real processes, a run leaves no fault, command or cluster behind, however it ends."""

import errno
import json
import os
import re
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import attrs
import pytest

import k8slite.experiments as lab
from k8slite.api.kinds import CONFIG_MAPS
from k8slite.cluster.launcher.cleanup import leftovers
from k8slite.cluster.state.layout import find
from k8slite.testing import open_processes
from raftkv.base.python import module_command
from tests.ordinary import as_user
from tests.waiting import eventually

pytestmark = [pytest.mark.machine, pytest.mark.slow]

ENDLESS = """\
apiVersion: k8slite.io/v1
kind: Scenario
spec:
  cluster: {controlPlanes: 1, nodes: 0, runtime: fake, fast: true}
  setup: [{apiVersion: v1, kind: ConfigMap, metadata: {name: of-the-run}}]
  load: [{store: {}}, {command: 'test -s "$KUBECONFIG"'}]
  steps:
  - pause: {target: scheduler-1}
  - delay: {target: raftkv-1, by: 5ms, for: 1h}
  - run: sleep 3600 & echo $K8SLITE_CLUSTER $! > new; mv new started; wait
"""


def is_alive(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False


@contextmanager
def at_its_last_step(directory, *flags):
    """The runner, and the name of its cluster. Afterwards the step's command must be gone."""
    (directory / "endless.yaml").write_text(ENDLESS)
    command = module_command("k8slite.cli.main", "chaos", "run", "endless.yaml", *flags)
    with subprocess.Popen(command, cwd=directory, start_new_session=True) as runner:
        try:
            eventually(lambda: (directory / "started").exists() or runner.poll() is not None)
            name, pid = (directory / "started").read_text().split()
            yield runner, name
        finally:
            runner.kill()
    eventually(lambda: not is_alive(pid))


@pytest.fixture(scope="module")
def cluster():
    with open_processes(control_planes=1, nodes=0, runtime="fake", fast=True) as made:
        yield made


@pytest.mark.long
def test_ctrl_c_heals_tidies_and_still_reports(cluster, tmp_path):
    with at_its_last_step(tmp_path, "--name", cluster.name, "--report", "out") as (runner, _):
        assert len(cluster.status()["faults"]) >= 2
        os.killpg(runner.pid, signal.SIGINT)
        assert runner.wait(120) == 130
    assert cluster.status()["faults"] == []
    records = [
        json.loads(line) for line in (tmp_path / "out/journal.jsonl").read_text().splitlines()
    ]
    assert records[-1]["reason"] == "interrupted"
    assert {"store", "command"} == {r["load"] for r in records if r.get("outcome") == "ok"}
    assert (tmp_path / "out/report.html").exists()
    assert "of-the-run" not in [each["metadata"]["name"] for each in cluster.list("configmaps")]


@attrs.frozen(kw_only=True)
class Mark(lab.ScriptedFault):
    """Keep a ConfigMap while the fault lasts."""

    kind = "mark"
    target: lab.Target = lab.option(lab.TARGET, "what is paused meanwhile")

    async def act(self, context):
        mark = {"metadata": {"name": "mark", "namespace": "default"}}
        await context.api.create(CONFIG_MAPS, mark)
        await context.inject({"pause": context.targets[0]})
        context.observe((await context.run("k8slite chaos list --name $K8SLITE_CLUSTER")).output)
        yield
        await context.api.delete(CONFIG_MAPS, "mark", "default")


@pytest.mark.long
def test_faults_of_users_and_of_commands_are_in_the_journal(cluster, tmp_path):
    steps = [
        {"mark": {"target": "scheduler-leader"}},
        {"run": "k8slite chaos delay raftkv-1 --by 1ms --name $K8SLITE_CLUSTER"},
    ]
    outcome = lab.run_scenario({"steps": steps}, name=cluster.name, faults=[Mark], report=tmp_path)
    assert cluster.status()["faults"] == []
    spans = outcome.journal.faults
    assert [(span.fault.kind, span.healed) for span in spans] == [
        ("mark", True),
        ("pause", True),
        ("delay", True),
    ]
    assert all(span.evidence[-1].effective for span in spans)
    assert re.search(rf"{spans[0].fault.id} +mark scheduler-leader", spans[0].evidence[-1].text)
    assert "mark" not in [each["metadata"]["name"] for each in cluster.list("configmaps")]


@pytest.mark.long
def test_sigkill_heals(cluster, tmp_path):
    with at_its_last_step(tmp_path, "--name", cluster.name) as (runner, _):
        os.killpg(runner.pid, signal.SIGKILL)
        eventually(lambda: cluster.status()["health"] == "healthy")


@pytest.mark.long
@pytest.mark.campaign
def test_sigkill_deletes_the_cluster_of_the_run(tmp_path):
    with at_its_last_step(tmp_path) as (runner, name):
        layout = find(name)
        assert layout.is_running()
        os.killpg(runner.pid, signal.SIGKILL)
        eventually(lambda: not layout.root.exists())
    assert leftovers(name, layout) == []


FROM_A_NODE = """
import socket, subprocess
from k8slite.lab.worlds.processes.node_sockets import open_node_sockets
node = ["unshare", "--user", "--map-root-user", "--net", "sh", "-c", "echo made; read end"]
with subprocess.Popen(node, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
    if not process.stdout.readline():
        raise SystemExit(77)
    with open_node_sockets([process.pid]) as sockets:
        print({sockets.take(0, socket.AF_INET).connect_ex(("127.0.0.1", 1)) for _ in range(40)})
"""


@pytest.mark.tool("unshare")
def test_an_ordinary_user_gets_sockets_in_the_network_of_a_node():
    command = [*as_user(), sys.executable, "-c", FROM_A_NODE]
    ran = subprocess.run(command, cwd="/", capture_output=True, text=True, check=False)
    if ran.returncode == 77:
        pytest.skip("needs user namespaces")
    # Only in the new network is the loopback interface down.
    assert ran.stdout == f"{{{errno.ENETUNREACH}}}\n", ran.stderr
