"""Injected network and disk faults in clusters of real processes."""

from __future__ import annotations

import json
import time
import urllib.error
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.k8slite.cluster.real import Cluster, cluster
from tests.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.machine, pytest.mark.slow]

PODS = "/api/v1/namespaces/default/pods"


@pytest.fixture(scope="module")
def processes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with cluster(tmp_path_factory.mktemp("home"), "walls") as made:
        made.must("up", "--detach", "--fast", "--runtime", "process")
        yield made


@pytest.fixture
def healed(processes: Cluster) -> Iterator[Cluster]:
    """The cluster, without faults before and after the test."""
    eventually(processes.all_run, explain=processes.logs)
    yield processes
    processes.must("chaos", "heal")
    assert eventually(processes.answers)


def is_ready(made: Cluster, node: str) -> bool:
    conditions = made.get(f"/api/v1/nodes/{node}")["status"]["conditions"]
    return any(c["type"] == "Ready" and c["status"] == "True" for c in conditions)


def writes(made: Cluster, name: str) -> bool:
    try:
        made.write(f"{name}-{uuid.uuid4()}")  # A write that timed out may have taken the name.
    except OSError:
        return False
    return True


def test_a_leader_that_is_cut_off_leads_no_more(healed: Cluster) -> None:
    assert eventually(lambda: healed.leader("raftkv"))
    restarts = {name: row["restarts"] for name, row in healed.status()["components"].items()}
    first, _, rest = healed.must("chaos", "partition", "raft-leader").partition(" ")
    assert rest.startswith("is cut off")
    assert f"chaos: {first} is cut off from all others" in healed.must("status")
    assert eventually(lambda: healed.leader("raftkv") not in ("", first))
    assert eventually(lambda: writes(healed, "without-the-first"))
    behind = eventually(lambda: healed.revision(first))
    assert eventually(lambda: healed.revision(healed.leader("raftkv")) > behind)
    assert first in healed.must("chaos", "heal", "raft-leader")  # the former leader
    assert eventually(lambda: healed.revision(first) > behind)
    assert healed.row(first)["restarts"] == restarts[first]


def test_one_that_starts_behind_a_wall_stays_behind_it(healed: Cluster) -> None:
    healed.must("chaos", "partition", "raftkv-3", "raftkv-1", "raftkv-2", "--for", "inf")
    healed.must("chaos", "kill", "raftkv-3", "--for", "0")
    assert eventually(lambda: healed.row("raftkv-3")["state"] != "killed")
    assert eventually(lambda: writes(healed, "behind-its-back"))
    newest = eventually(lambda: healed.revision(healed.leader("raftkv")))
    assert healed.revision("raftkv-3") < newest
    healed.must("chaos", "heal")
    assert eventually(lambda: healed.revision("raftkv-3") >= newest)


def test_a_node_that_is_cut_off_is_missed(healed: Cluster) -> None:
    words = healed.must("chaos", "partition", "node-2")
    assert "pods are processes here" in words
    assert eventually(lambda: not is_ready(healed, "node-2"))
    assert eventually(lambda: is_ready(healed, "node-1"))
    healed.must("chaos", "heal", "node-2")
    assert eventually(lambda: is_ready(healed, "node-2"))


def test_a_node_s_own_programs_are_seen_as_pods(healed: Cluster) -> None:
    path = "/api/v1/namespaces/kube-system/pods/kube-proxy-node-1"

    def lives(state: str) -> int:
        """How often the component was started, if it is in that state."""
        statuses = healed.get(path)["status"].get("containerStatuses") or ()
        return sum(1 + each["restartCount"] for each in statuses if state in each["state"])

    before = eventually(lambda: lives("running"))
    assert "ready component=proxy-1" in healed.text(f"{path}/log")
    healed.must("chaos", "kill", "proxy-1")
    assert eventually(lambda: lives("terminated"))
    healed.must("chaos", "resume", "proxy-1")
    assert eventually(lambda: lives("running") == before + 1)


@pytest.mark.parametrize("fault", ["partition", "pause"])
def test_the_loss_of_an_apiserver_is_invisible(healed: Cluster, fault: str) -> None:
    healed.must("chaos", fault, "apiserver-1")
    if fault == "partition":
        assert eventually(lambda: healed.row("apiserver-1")["status"].get("serving") is False)
    for number in range(12):  # for longer than the grace period of nodes
        healed.write(f"without-apiserver-{fault}-{number}")
        assert is_ready(healed, "node-1")
        assert is_ready(healed, "node-2")
        time.sleep(0.5)
    healed.must("chaos", "heal")
    assert eventually(lambda: healed.row("apiserver-1")["status"].get("serving"))


@pytest.mark.campaign
def test_leaders_keep_their_leases_when_their_apiserver_is_cut_off(tmp_path: Path) -> None:
    """A long election timeout lengthens the Leases: a busy machine can exceed their usual 4 s."""
    with cluster(tmp_path / "home", "leases") as made:

        def leases() -> dict[str, Any]:
            found = made.get("/apis/coordination.k8s.io/v1/namespaces/kube-system/leases")["items"]
            names = {each["metadata"]["name"]: each["spec"] for each in found}
            return {name: spec for name, spec in names.items() if "apiserver" not in name}

        def terms() -> dict[str, tuple[str, int]]:
            return {
                name: (spec["holderIdentity"], spec.get("leaseTransitions", 0))
                for name, spec in leases().items()
            }

        flags = "--fast", "--election-timeout", "2s"
        made.must("up", "--detach", *flags, "--runtime", "fake", "--nodes", "1")
        made.must("wait")
        assert eventually(lambda: len(leases()) == 3)
        before = terms()
        for server in ("apiserver-1", "apiserver-2", "apiserver-3"):  # so that each leader is hit
            made.must("chaos", "partition", server)
            assert eventually(lambda s=server: made.row(s)["status"].get("serving") is False)
            then = {name: spec["renewTime"] for name, spec in leases().items()}
            assert eventually(lambda t=then: all(leases()[n]["renewTime"] != t[n] for n in t))
            made.must("chaos", "heal")
            made.must("wait")
        assert terms() == before, made.logs()


def test_an_outage_is_an_error_and_heal_undoes_everything(healed: Cluster) -> None:
    healed.must("chaos", "pause", "raftkv-2")
    assert "raftkv-2 is paused (until healed)" in healed.must(
        "chaos", "kill", "raftkv-3", "--for", "inf"
    )
    assert eventually(lambda: healed.row("apiserver-1")["status"].get("reason"))
    with pytest.raises(urllib.error.HTTPError, match=r"50[34]"):
        healed.write("in-an-outage")
    words = healed.must("chaos", "heal")
    assert "healed: raftkv-2 is paused" in words
    assert "healed: raftkv-3 is killed" in words
    assert eventually(lambda: writes(healed, "after-the-outage"))
    healed.must("chaos", "pause", "scheduler-2", "--for", "1s")
    assert eventually(lambda: healed.all_run() and not healed.status()["faults"])


def test_faults_that_pass_by_themselves(healed: Cluster) -> None:
    told = json.loads(
        healed.must("chaos", "drop", "raftkv-1", "--percent", "10", "--for", "1s", "-o", "json")
    )
    assert told["injection"]["fault"]["drop"]["percent"] == pytest.approx(10)
    assert eventually(lambda: not healed.status()["faults"])


def test_delays_are_felt_and_end(healed: Cluster) -> None:
    """A write needs a round trip to the leader, and one from there to a follower."""
    for number in (1, 2, 3):
        healed.must("chaos", "delay", f"raftkv-{number}", "--by", "20ms")
    assert eventually(lambda: writes(healed, "slowly"))
    healed.must("chaos", "heal")
    assert eventually(healed.all_run)
    assert eventually(lambda: writes(healed, "quickly"))


def test_a_full_disk_ends_a_member_until_there_is_room(healed: Cluster) -> None:
    assert "no space left" in healed.must("chaos", "fill", "raftkv-2")
    assert eventually(lambda: writes(healed, "while-it-is-full"))
    assert eventually(lambda: "No space left on device" in healed.row("raftkv-2")["last_words"])
    healed.must("chaos", "heal", "raftkv-2")
    assert eventually(lambda: healed.row("raftkv-2")["state"] == "running")


def test_a_node_with_a_full_disk_gives_its_pods_away(healed: Cluster) -> None:
    def is_short() -> bool:
        conditions = healed.get("/api/v1/nodes/node-2")["status"]["conditions"]
        return any(c["type"] == "DiskPressure" and c["status"] == "True" for c in conditions)

    healed.must("wait")  # A node that an earlier test left tainted would get no pod.
    healed.get("/apis/apps/v1/namespaces/default/deployments", workload("Deployment", "full", 2))
    assert eventually(lambda: {*running_on(healed, "full").values()} == {"node-1", "node-2"})
    assert "only the kubelet sees a full disk" in healed.must("chaos", "fill", "node-2")
    assert eventually(lambda: [*running_on(healed, "full").values()] == ["node-1", "node-1"])
    assert is_short()
    evicted = [pod["status"].get("reason") for pod in pods_of(healed, "full")]
    assert "Evicted" in evicted
    healed.must("chaos", "heal", "node-2")
    assert eventually(lambda: not is_short())


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("partition kubelet-1", "use node-1 instead"),
        ("partition node-7", "there is no target"),
        ("partition raftkv-1 raftkv-1", "no network between"),
        ("fill apiserver-1", "no disk of its own"),
    ],
)
def test_what_cannot_be_broken_is_told(processes: Cluster, line: str, words: str) -> None:
    code, told = processes.run("chaos", *line.split())
    assert code == 1
    assert words in told


# --- with containers -----------------------------------------------------------------------------


def workload(kind: str, name: str, replicas: int) -> dict[str, Any]:
    container = {"name": "main", "image": "busybox", "command": ["sleep", "1000"]}
    template = {
        "metadata": {"labels": {"app": name}},
        "spec": {"containers": [container], "terminationGracePeriodSeconds": 1},
    }
    spec = {
        "replicas": replicas,
        "selector": {"matchLabels": {"app": name}},
        "template": template,
        **({"serviceName": name} if kind == "StatefulSet" else {}),
    }
    return {"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def pods_of(made: Cluster, app: str) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = made.get(f"{PODS}?labelSelector=app%3D{app}")["items"]
    return found


def running_on(made: Cluster, app: str) -> dict[str, str]:
    """The node of each running pod that is not terminating, by uid."""
    return {
        pod["metadata"]["uid"]: pod["spec"]["nodeName"]
        for pod in pods_of(made, app)
        if pod["status"].get("phase") == "Running" and not pod["metadata"].get("deletionTimestamp")
    }


@pytest.mark.root
@pytest.mark.tool("runc")
@pytest.mark.tool("iptables-restore")
def test_pods_of_a_node_that_is_cut_off_move_and_identities_are_never_doubled(
    tmp_path: Any,
) -> None:
    with cluster(tmp_path / "home", "torn") as made:
        made.must("up", "--detach", "--fast", "--runtime", "oci", "--control-planes", "1")
        apps = "/apis/apps/v1/namespaces/default"
        made.get(f"{apps}/deployments", workload("Deployment", "web", 2))
        made.get(f"{apps}/statefulsets", workload("StatefulSet", "db", 2))
        assert eventually(lambda: len(running_on(made, "web")) == len(running_on(made, "db")) == 2)
        before = {pod["metadata"]["name"]: pod for pod in pods_of(made, "db")}
        (lost,) = (p for p in before.values() if p["spec"]["nodeName"] == "node-2")
        made.must("chaos", "partition", "node-2")

        assert eventually(lambda: set(running_on(made, "web").values()) == {"node-1"})
        assert eventually(lambda: len(running_on(made, "web")) == 2)
        # The other node's container may still run, so the pod's name is not reused.
        (still,) = (
            p for p in pods_of(made, "db") if p["metadata"]["name"] == lost["metadata"]["name"]
        )
        assert still["metadata"]["uid"] == lost["metadata"]["uid"]
        assert still["metadata"].get("deletionTimestamp")

        made.must("chaos", "heal")
        assert eventually(lambda: is_ready(made, "node-2"))
        assert eventually(lambda: len(running_on(made, "db")) == 2)
        assert lost["metadata"]["uid"] not in running_on(made, "db")
        assert eventually(lambda: len(pods_of(made, "web")) == 2)
