"""A reported failover is as long as the gap that a client outside k8slite sees.

Run it with `-s` to see both figures for each way to lose the leader.
"""

import contextlib
import itertools
import json
import shutil
import sys
import threading
import time
from datetime import datetime

import pytest

from k8slite.lab.checkers import judge
from k8slite.lab.journal import ProcessorTime, read_journal
from tests.k8slite.cluster.real import cluster
from tests.k8slite.cluster.test_upstream import HEADER, real_programs
from tests.k8slite.lab.client_gaps import understated_failovers
from tests.ordinary import make_home

pytestmark = [pytest.mark.campaign, pytest.mark.machine, pytest.mark.slow]

RATE = 10
CONCURRENCY = 12 * RATE
"""Enough for all requests within the load's timeout, because the independent client never waits."""
SCHEDULER_LEASE = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-scheduler"
NEAR_SECONDS = 0.5
TOLERANCE_SECONDS = 1.0
"""The two clients use different connections, and so recover at slightly different times."""
SIGNAL = """
import json, os, signal, subprocess, sys, time
command = [sys.executable, "-m", "k8slite.cli.main", "status", "-o", "json"]
command += ["--name", os.environ["K8SLITE_CLUSTER"]]
rows = json.loads(subprocess.run(command, capture_output=True).stdout)["components"].values()
(pid,) = (row["pid"] for row in rows if row["status"].get("role") == "leader")
for word in sys.argv[1:]:
    time.sleep(float(word)) if word[0].isdigit() else os.kill(pid, signal.Signals[word])
"""


def signalled(*words):
    """A step that signals the leader behind k8slite's back, with pauses in seconds."""
    return {"run": f"{sys.executable} signal_leader.py {' '.join(words)}"}


def fault(kind, target="raft-leader", **options):
    return {kind: {"target": target, "for": "6s", **options}}


WAYS = {
    "kill": [fault("kill")],
    "pause": [fault("pause")],
    "restart": [{"restart": "raft-leader"}],
    "partition": [fault("partition")],
    "one-way partition": [fault("partition", peers="raft-followers", direction="to")],
    "kill its control plane": [fault("kill", "control-plane-leader")],
    "pause its followers": [fault("pause", "raft-followers")],
    "SIGSTOP, no fault": [signalled("SIGSTOP", "6", "SIGCONT")],
    "SIGKILL, no fault": [signalled("SIGKILL")],
    "SIGSTOP, then SIGKILL, no fault": [signalled("SIGSTOP", "0.7", "SIGKILL")],
}
DEPOSED = {"a follower rejoins": [fault("partition", "raft-follower")]}
"""Without pre-votes, as in etcd 3.4, a follower that was cut off deposes the leader."""


@contextlib.contextmanager
def independent_client(running):
    """Create ConfigMaps with urllib at a steady rate. Yields the times of the acknowledgements."""
    acknowledged = []
    stopped = threading.Event()
    threads = []

    def write(name):
        with contextlib.suppress(OSError):
            running.write(name)
            acknowledged.append(time.time())

    def keep_writing():
        for number in itertools.count(time.monotonic_ns()):
            threads.append(threading.Thread(target=write, args=(f"gap-{number}",)))
            threads[-1].start()
            if stopped.wait(1 / RATE):
                return

    writer = threading.Thread(target=keep_writing)
    writer.start()
    try:
        yield acknowledged
    finally:
        stopped.set()
        writer.join()
        for thread in threads:
            thread.join()


def lose_leader(running, steps, directory):
    """Return the run's journal, and the independent client's gaps in the journal's time."""
    (directory / "signal_leader.py").write_text(SIGNAL)
    rest = [{"wait": "6s"}, {"wait": {"until": "healthy", "timeout": "2m"}}]
    spec = {
        "load": [{"api": {"rate": 2 * RATE, "concurrency": CONCURRENCY}}],  # it also reads
        "steps": [{"wait": "1s"}, *steps, *rest],
        "expect": [{"failover": {"max": "60s"}}],
    }
    file = directory / "scenario.yaml"
    file.write_text(json.dumps({**HEADER, "spec": spec}))
    with independent_client(running) as acknowledged:
        _, printed = running.run("chaos", "run", str(file), "--report", str(directory))
    assert (directory / "journal.jsonl").exists(), printed
    journal = read_journal(directory / "journal.jsonl")
    origin = datetime.fromisoformat(journal.run.started).timestamp()
    return journal, list(itertools.pairwise(sorted(t - origin for t in acknowledged)))


def starved_seconds(journal, failover):
    """A runner that waits for a CPU sees the end of a failover late, by at most this time."""
    noticed = failover.start + (failover.detection or 0)
    end = failover.start + failover.total
    samples = (each for each in journal.of(ProcessorTime) if each.group == "runner")
    during = (each for each in samples if each.t < end and each.end > noticed)
    return sum(each.longest for each in during if each.starved)


def compare(running, way, tmp_path):
    journal, gaps = lose_leader(running, (WAYS | DEPOSED)[way], tmp_path)
    verdict = judge(journal)
    failovers = [failover for failover in verdict.failovers if failover.role == "raft"]
    if way in DEPOSED and not failovers:
        pytest.skip("this etcd has pre-votes")
    assert failovers
    compared = []
    for failover in failovers:
        end = failover.start + failover.total
        near = (b - a for a, b in gaps if a < end + NEAR_SECONDS and b > failover.start)
        compared.append((failover, gap := max(near)))
        print(f"\n{running.name} | {way} | failover {failover.total:.2f}s | gap {gap:.2f}s")
    assert verdict.check("failover").result == "pass", verdict.check("failover").text
    assert not understated_failovers(journal, verdict.failovers)
    for failover, gap in compared:
        doubt = failover.uncertainty + starved_seconds(journal, failover)
        assert failover.total - doubt - TOLERANCE_SECONDS < gap
        # If a winner is deposed before its first write, a second failover begins inside the gap.
        longest = max(other.total for other, same in compared if same == gap)
        assert gap < longest + TOLERANCE_SECONDS


@contextlib.contextmanager
def polling_lease(running):
    """Read the scheduler's Lease with urllib. Yields each holder's renewal times, in order."""
    renewals = {}
    stopped = threading.Event()

    def poll():
        while not stopped.wait(1 / RATE):
            with contextlib.suppress(OSError):
                spec = running.get(SCHEDULER_LEASE)["spec"]
                renewed = datetime.fromisoformat(spec["renewTime"]).timestamp()
                renewals.setdefault(spec.get("holderIdentity"), []).append(renewed)

    poller = threading.Thread(target=poll)
    poller.start()
    try:
        yield renewals
    finally:
        stopped.set()
        poller.join()


def compare_lease(running, way, tmp_path):
    pid = running.row(running.leader("scheduler"))["pid"]
    steps = {
        "pause": [{"pause": {"target": "scheduler-leader", "for": "20s"}}],
        "SIGSTOP, no fault": [{"run": f"sh -c 'kill -STOP {pid}; sleep 20; kill -CONT {pid}'"}],
    }
    with polling_lease(running) as renewals:
        journal, _ = lose_leader(running, steps[way], tmp_path)
    (failover,) = (f for f in judge(journal).failovers if f.role.endswith("scheduler"))
    old, new = renewals.values()
    gap = new[0] - old[-1]
    print(f"\nLease | {way} | failover {failover.total:.2f}s | gap {gap:.2f}s")
    # A fault that stops the holder dates the failover, up to one interval after its last renewal.
    interval = max(later - earlier for earlier, later in itertools.pairwise(new))
    assert gap - interval - TOLERANCE_SECONDS < failover.total
    assert failover.total - starved_seconds(journal, failover) < gap + TOLERANCE_SECONDS


def started(name, flag):
    home = make_home(0)
    try:
        with cluster(home / "clusters", name) as running:
            running.must("up", "--detach", flag, "--nodes", "0")
            yield running
    finally:
        shutil.rmtree(home)


@pytest.fixture(scope="class")
def raftkv():
    yield from started("raftkv", "--realistic")


@pytest.fixture(scope="class")
def etcd():
    yield from started("etcd", "--upstream")


@pytest.mark.root
class TestRaftkv:
    @pytest.mark.parametrize("way", WAYS)
    def test_a_failover_matches_the_gap_of_an_independent_client(self, raftkv, way, tmp_path):
        compare(raftkv, way, tmp_path)

    @pytest.mark.parametrize("way", ["pause", "SIGSTOP, no fault"])
    def test_a_lease_failover_matches_the_gap_between_renewals(self, raftkv, way, tmp_path):
        compare_lease(raftkv, way, tmp_path)


@real_programs
class TestEtcd:
    @pytest.mark.parametrize("way", WAYS | DEPOSED)
    def test_a_failover_matches_the_gap_of_an_independent_client(self, etcd, way, tmp_path):
        compare(etcd, way, tmp_path)
