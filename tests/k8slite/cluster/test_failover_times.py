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

import pytest

from k8slite.lab.checkers import judge
from k8slite.lab.journal import read_journal
from tests.k8slite.cluster.real import cluster
from tests.k8slite.cluster.test_upstream import HEADER, real_programs
from tests.k8slite.lab.client_gaps import understated_failovers
from tests.ordinary import make_home

pytestmark = [pytest.mark.campaign, pytest.mark.machine, pytest.mark.slow]

RATE = 20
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
            acknowledged.append(time.monotonic())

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
    """Return the run's journal, and the longest gap of the independent client."""
    directory.mkdir()
    (directory / "signal_leader.py").write_text(SIGNAL)
    rest = [{"wait": "7s"}, {"wait": {"until": "healthy", "timeout": "2m"}}]
    spec = {
        "load": [{"api": {"rate": RATE}}],
        "steps": [{"wait": "1s"}, *steps, *rest],
        "expect": [{"failover": {"max": "60s"}}],
    }
    file = directory / "scenario.yaml"
    file.write_text(json.dumps({**HEADER, "spec": spec}))
    with independent_client(running) as acknowledged:
        _, printed = running.run("chaos", "run", str(file), "--report", str(directory))
    assert (directory / "journal.jsonl").exists(), printed
    with (directory / "journal.jsonl").open("rb") as lines:
        journal = read_journal(lines)
    return journal, max(b - a for a, b in itertools.pairwise(sorted(acknowledged)))


def compare(flag, ways, tmp_path):
    home = make_home(0)
    mistakes = []
    try:
        with cluster(home / "clusters", "failovers") as running:
            running.must("up", "--detach", flag, "--nodes", "0")
            for number, (way, steps) in enumerate(ways.items()):
                journal, gap = lose_leader(running, steps, tmp_path / str(number))
                verdict = judge(journal)
                totals = [f.total for f in verdict.failovers if f.role == "raft"]
                longest = max(totals, default=0.0)
                print(f"{flag} {way:32} failover {longest:5.2f}s  gap {gap:5.2f}s", flush=True)
                mistakes += understated_failovers(journal, verdict.failovers)
                if way in DEPOSED and not totals:
                    continue
                if verdict.check("failover").result != "pass":
                    mistakes.append(f"{way}: {verdict.check('failover').text}")
                if abs(longest - gap) > TOLERANCE_SECONDS:
                    mistakes.append(f"{way}: the failover took {longest}s, and the gap {gap}s")
    finally:
        shutil.rmtree(home)
    assert not mistakes


@pytest.mark.root
def test_failovers_of_raftkv_match_the_gaps_of_an_independent_client(tmp_path):
    compare("--realistic", WAYS, tmp_path)


@real_programs
def test_failovers_of_etcd_match_the_gaps_of_an_independent_client(tmp_path):
    compare("--upstream", WAYS | DEPOSED, tmp_path)
