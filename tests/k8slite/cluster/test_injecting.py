"""Each fault on a store and API servers of real processes: its effect, its evidence and its end."""

import json
import subprocess
import sys
import time

import pytest

from k8slite.cluster.control_socket import control
from k8slite.lab.injection.processes.remote import RemoteFaults
from k8slite.testing import ProcessCluster
from tests.k8slite.cluster.real import cluster
from tests.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.machine, pytest.mark.slow]


@pytest.fixture(scope="module")
def started(tmp_path_factory):
    with cluster(tmp_path_factory.mktemp("home"), "injecting") as made:
        made.must("up", "--detach", "--api-only", "--fast")
        yield made


@pytest.fixture
def made(started):
    """The cluster, healthy before the test, and without faults after it."""
    eventually(lambda: started.status()["health"] == "healthy", explain=started.logs)
    yield started
    RemoteFaults(started.layout.socket).heal()


@pytest.fixture
def python(made):
    return ProcessCluster(made.name, made.layout.read()[0], made.layout)


def write(made):
    """Write an object, however many attempts it takes; returns the seconds of the last one."""

    def attempt():
        began = time.monotonic()
        made.write(f"at-{time.time_ns()}")
        return time.monotonic() - began

    return eventually(attempt)


def states(made, *names):
    rows = made.status()["components"]
    return [rows[name]["state"] for name in names]


def test_a_kill_of_a_leader_says_who_took_over(made):
    answer = json.loads(made.must("chaos", "kill", "raft-leader", "--for", "inf", "-o", "json"))
    ((killed,), (takeover,)) = answer["injection"]["choices"]["raft-leader"], answer["takeovers"]
    assert answer["injection"]["components"][0] == takeover["from"] == killed
    assert takeover["to"] not in (None, killed)
    assert "was killed by SIGKILL" in answer["injection"]["evidence"]["text"]
    words = made.must("chaos", "kill", "raft-leader", "--for", "inf")
    assert "nobody has taken over as raft-leader: the store has no quorum" in words


def test_a_leader_that_nobody_hears_is_replaced(made, python):
    with python.partition("raft-leader", "raft-all", direction="to") as fault:
        assert eventually(lambda: made.leader("raftkv") not in ("", *fault))
    assert fault.evidence.counters["packets dropped"] > 0
    assert made.status()["faults"] == []


def test_a_fault_that_meets_no_traffic_has_no_evidence(made, python):
    with python.partition("raft-follower"), python.delay("apiserver-1", "apiserver-2") as idle:
        write(made)
    assert not idle.evidence.took_effect


@pytest.mark.parametrize(
    "step",
    [
        {"delay": {"target": "raft-all", "by": "160ms", "jitter": "10ms"}},
        {"slow-disk": {"target": "raft-all", "by": "300ms"}},
        {"bandwidth": {"target": "apiserver-all", "rate": "100kB/s", "direction": "to"}},
    ],
    ids=lambda step: next(iter(step)),
)
def test_a_write_takes_at_least_as_long_as_the_fault_demands(made, python, step):
    def write_large():
        body = {"metadata": {"generateName": "large-"}, "data": {"a": "x" * 40_000}}
        began = time.monotonic()
        made.get("/api/v1/namespaces/default/configmaps", body)
        return time.monotonic() - began

    with python.inject(step) as fault:
        assert eventually(write_large) >= 0.3
    assert fault.evidence.took_effect


def test_the_store_writes_on_while_a_disk_hangs_and_connections_are_reset(made, python):
    with python.hang_disk("raft-follower") as hanging:
        assert python.reset_connections("apiserver-all").evidence.counters["connections reset"] > 0
        write(made)
        assert eventually(lambda: hanging.evidence.took_effect)
        assert made.status()["members_may_fail"] == 0
    newest = eventually(lambda: made.revision(made.leader("raftkv")))
    assert eventually(lambda: made.revision(*hanging) >= newest)


def test_a_skewed_clock_shows_in_timestamps(made, python):
    def year():
        body = {"metadata": {"generateName": "dated-"}}
        created = made.get("/api/v1/namespaces/default/configmaps", body)
        return int(created["metadata"]["creationTimestamp"][:4])

    with python.skew("apiserver-all", by="-17600h") as fault:
        assert eventually(year) <= time.gmtime().tm_year - 2
    assert fault.evidence.counters["clocks skewed"] == 3
    assert eventually(year) >= time.gmtime().tm_year - 1


def test_a_restart_is_graceful(made, python):
    with python.restart("raft-leader") as fault:
        pass
    assert fault.evidence.text.endswith("ended with code 0")
    assert eventually(made.all_run)


def test_a_member_that_loses_its_disk_is_replaced_but_never_a_majority(made, python):
    with pytest.raises(control.Refused, match="it takes a majority"):
        python.lose_disk("raft-majority")
    made.write("before-the-loss")
    with python.lose_disk("raftkv-3", seconds="inf") as fault:
        assert not made.layout.data("raftkv-3").exists()
        with pytest.raises(control.Refused, match="it takes a majority"):
            python.lose_disk("raftkv-1")
    assert fault.evidence.took_effect
    eventually(lambda: made.status()["health"] == "healthy", explain=made.logs)
    assert made.row("raftkv-3")["status"]["id"] == 13
    assert eventually(lambda: made.has("before-the-loss"))


def test_a_process_is_held_until_the_last_of_its_faults_ends(made):
    owner = RemoteFaults(made.layout.socket, owned=True)
    both, one = owner.pause("apiserver-1,apiserver-2"), owner.pause("apiserver-1")
    assert both.evidence.counters == {"processes stopped": 2}
    both.heal()
    assert states(made, "apiserver-1", "apiserver-2") == ["paused", "running"]
    assert [injection.id for injection, _ in owner.list_faults()] == [one.injection.id]
    owner.close()
    assert eventually(made.all_run)


OWNER = """
import os, sys, time
from pathlib import Path
from k8slite.lab.injection.processes.remote import RemoteFaults

RemoteFaults(Path(sys.argv[1])).skew("raftkv-1", by=1)
owner = RemoteFaults(Path(sys.argv[1]), owned=True)
owner.kill("apiserver-1", seconds=None)
owner.partition("raft-follower")
with RemoteFaults(Path(sys.argv[1])).pause("apiserver-2"):
    if os.fork() == 0:
        sys.stdin.read()
        os._exit(0)
    print("injected", flush=True)
    time.sleep(1000)
"""


def test_faults_end_when_their_owner_is_killed_even_if_its_child_lives(made):
    command = [sys.executable, "-c", OWNER, str(made.layout.socket)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as owner:
        try:
            assert owner.stdout.readline() == b"injected\n"
            assert states(made, "apiserver-1", "apiserver-2") == ["killed", "paused"]
        finally:
            owner.kill()
        assert eventually(lambda: [each["kind"] for each in made.status()["faults"]] == ["skew"])
        assert eventually(made.all_run)


def test_a_fault_replaces_one_of_the_same_kind_and_target(made):
    def ask(**request):
        return control.ask(made.layout.socket, request)

    def inject(**step):
        return ask(op="inject", fault=step, replace=True)

    inject(delay={"target": "apiserver-1", "peers": "apiserver-2", "by": "500ms"})
    (entry,) = inject(delay={"target": "apiserver-2", "peers": "apiserver-1", "by": "250ms"})[
        "faults"
    ]
    assert (
        entry.items()
        >= {
            "host": "apiserver-2",
            "others": ["apiserver-1"],
            "loss": 0.0,
            "delay": 0.25,
            "disk_full": False,
            "kind": "delay",
            "seconds": None,
        }.items()
    )
    inject(kill={"target": "apiserver-3", "for": "1h"})
    assert inject(kill={"target": "apiserver-3", "for": "0s"})["done"][0]["was"] == "kill"
    assert eventually(made.all_run)
    assert [each["kind"] for each in ask(op="heal", targets=["apiserver-1"])["done"]] == ["delay"]
