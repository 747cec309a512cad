"""The drills that kill the store's leader at a held moment, on real clusters."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import raftkv
from tests.k8slite.cluster.real import cluster
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.machine]

EVIDENCE = {
    "kill-during-membership-change": ["only in the leader's log", "uncommitted, but stored by"],
    "kill-during-catch-up": ["the learner raftkv-4 had"],
    "kill-during-snapshot": ["of a snapshot had been sent to raftkv-4"],
}
BUGS = {
    # The leader confirms a membership change before it is committed.
    "kill-during-membership-change": (
        "server/member_changes.py",
        "self._pending.add(index, Batch(term, [proposal]))",
        "proposal.session.reply(proposal.request_id, (machine.revision,))",
    ),
    # Only the leader that added a learner promotes it.
    "kill-during-catch-up": (
        "server/member_changes.py",
        "if not self._roster.future_voters(self._node, machine.members):",
        "if not (self._promotion_probe or self._asked):",
        "self._promotion_deadline = 0.0",
        "self._promotion_deadline = self._asked = 0.0",
        "deadline = trio.current_time() + self._seconds",
        "deadline = self._asked = trio.current_time() + self._seconds",
    ),
    # After a broken transfer, a member believes that the snapshot is still arriving.
    "kill-during-snapshot": (
        "server/arrivals.py",
        "        self._count += 1\n",
        "        if self._count:\n            raise trio.BrokenResourceError\n"
        "        self._count += 1\n",
        "            self._deliver(message, arrival)\n",
        "            self._count = 0\n            self._deliver(message, arrival)\n",
    ),
}


def chaos_run(directory, *words, **environment):
    command = [sys.executable, "-P", "-m", "k8slite.cli.main", "chaos", "run", *words, "-o", "json"]
    environment = {**os.environ, "K8SLITE_HOME": str(directory / "home"), **environment}
    done = subprocess.run(
        command, cwd=directory, env=environment, capture_output=True, text=True, check=False
    )
    assert done.stdout, done.stderr
    verdict = json.loads(done.stdout)
    return verdict, {check["name"]: check for check in verdict["checks"]}


def scenario_file(directory, steps, **options):
    spec = {"cluster": {"nodes": 0, "fast": True, **options}, "steps": steps}
    document = {"apiVersion": "k8slite.io/v1", "kind": "Scenario", "spec": spec}
    (directory / "own.yaml").write_text(json.dumps(document))
    return "own.yaml"


@pytest.mark.long
@pytest.mark.parametrize("drill", EVIDENCE)
def test_a_drill_passes_with_evidence_of_its_moment(drill, tmp_path):
    verdict, checks = chaos_run(tmp_path, drill, "--fast")
    assert verdict["result"] == "pass", verdict["reason"]
    for words in (*EVIDENCE[drill], "interrupted `maintenance add-control-plane`"):
        assert words in checks["overlap"]["text"]


@pytest.mark.campaign
@pytest.mark.parametrize("drill", BUGS)
def test_a_drill_finds_a_bug_that_shows_only_at_its_moment(drill, tmp_path):
    name, *edits = BUGS[drill]
    copy = shutil.copytree(Path(raftkv.__file__).parent, tmp_path / "planted" / "raftkv")
    source = (copy / name).read_text()
    for old, new in zip(edits[::2], edits[1::2], strict=True):
        assert source.count(old) == 1
        source = source.replace(old, new)
    (copy / name).write_text(source)
    planted = {"PYTHONPATH": str(copy.parent)}

    verdict, checks = chaos_run(tmp_path, drill, "--fast", "--set", "timeout=20s", **planted)
    assert (verdict["result"], checks["overlap"]["result"]) == ("fail", "pass")
    assert "`maintenance add-control-plane` failed" in verdict["reason"]

    task = {"maintenance": {"task": "add-control-plane", "mustFinish": True}}
    steps = [task, {"kill": {"target": "raft-leader", "for": "1s"}}, {"wait": "1s"}]
    verdict, _ = chaos_run(tmp_path, scenario_file(tmp_path, steps), **planted)
    assert verdict["result"] == "pass", verdict["reason"]


@pytest.mark.campaign
def test_a_moment_that_never_comes_makes_the_run_inconclusive(tmp_path):
    steps = [{"kill": {"target": "raft-leader", "at": "learner-catch-up"}}, {"wait": "1s"}, "heal"]
    verdict, _ = chaos_run(tmp_path, scenario_file(tmp_path, steps))
    assert verdict["result"] == "inconclusive"
    assert "learner-catch-up was not reached" in verdict["reason"]


@pytest.mark.campaign
def test_a_paused_leader_is_replaced_only_after_the_election_timeout(tmp_path):
    steps = [{"pause": "raft-leader"}, {"wait": {"until": {"failover": "raft"}}}]
    verdict, _ = chaos_run(tmp_path, scenario_file(tmp_path, steps, electionTimeout="4s"))
    assert verdict["result"] == "pass", verdict["reason"]
    # An idle leader's last heartbeat may be 40% of the timeout old. A busy machine only adds time.
    assert verdict["failovers"][0]["total"] > 2


@pytest.mark.campaign
def test_a_command_can_aim_at_a_learner_that_does_not_exist_yet(tmp_path):
    with cluster(tmp_path, "drill") as drill:
        drill.must("up", "--detach", "--api-only", "--fast")
        said = drill.must("chaos", "kill", "raftkv-4", "--at", "snapshot-transfer", "--for", "inf")
        assert "waits for that moment" in said
        with drill.popen("scale", "--control-planes", "4") as scaling:
            try:
                eventually(lambda: "had been sent to raftkv-4" in drill.must("chaos", "list"))
                assert drill.row("raftkv-4")["state"] == "killed"
                drill.must("chaos", "heal")
                eventually(lambda: len(drill.row("raftkv-1")["status"]["members"]) == 4)
            finally:
                scaling.terminate()
