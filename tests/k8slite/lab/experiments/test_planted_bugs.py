"""Each check that always runs is tripped by a bug in a component, through `k8slite chaos run`."""

import json
import math

import pytest
import trio

from k8slite.apiserver.registry.verbs import commits, reads
from k8slite.apiserver.store.raftkv import RaftkvStore
from k8slite.cli.main import main
from k8slite.client import leader
from k8slite.client.fence import Fenced
from netsim.life import CURRENT_LIFE
from raftkv.mvcc.store import Store
from raftkv.mvcc.watchers import WatchHub
from raftkv.raft import candidate
from raftkv.raft.log import RaftLog
from raftkv.raft.quorum import Ballot

pytestmark = [pytest.mark.slow, pytest.mark.simulated]

WEB = {
    "apiVersion": "apps/v1",
    "kind": "Deployment",
    "metadata": {"name": "web"},
    "spec": {
        "selector": {"matchLabels": {"app": "web"}},
        "template": {
            "metadata": {"labels": {"app": "web"}},
            "spec": {"containers": [{"name": "web", "image": "web"}]},
        },
    },
}


@pytest.fixture
def chaos_run(tmp_path, capsys, monkeypatch):
    """Runs these steps in a simulation with the planted bug, and gives the exit code and the
    verdict. The same scenario must pass without the bug, or its failure would prove nothing."""
    (tmp_path / "web.yaml").write_text(json.dumps(WEB))

    def run(*steps, load="api", has_bug=True, **more):
        spec = {
            "cluster": {"nodes": 1, "fast": True},
            "load": [{load: {"rate": 20}}],
            "steps": [*steps],
            "recoveryTimeout": "8s",
        }
        header = {"apiVersion": "k8slite.io/v1", "kind": "Scenario", "metadata": {"name": "bug"}}
        (tmp_path / "bug.yaml").write_text(json.dumps({**header, "spec": spec | more}))
        outcome = simulate()
        if has_bug:
            monkeypatch.undo()
            code, verdict = simulate()
            assert code == 0, verdict["reason"]
        return outcome

    def simulate():
        code = main(["chaos", "run", str(tmp_path / "bug.yaml"), "--simulate", "-o", "json"])
        return code, json.loads(capsys.readouterr().out)

    return run


def violation(outcome, name):
    code, verdict = outcome
    (check,) = (each for each in verdict["checks"] if each["name"] == name)
    assert (code, check["result"]) == (1, "fail"), verdict["reason"]
    return check["violation"]


def here():
    return CURRENT_LIFE.get().machine.name


@pytest.mark.long
def test_overlapping_faults_on_every_leader_pass(chaos_run):
    code, verdict = chaos_run(
        {"partition": {"target": "apiserver-2", "peers": "raft-all", "for": "1s"}},
        {"partition": {"target": "controller-manager-leader", "for": "inf"}},
        {"kill": {"target": "scheduler-leader", "for": "inf"}},
        {"partition": {"groups": ["raft-1", "raft-2", "raft-3"], "for": "2s"}},
        {"wait": "6s"},
        {"apply": "web.yaml"},
        {"wait": "4s"},
        expect=[{"object": {"ref": "deployment/web", "condition": "Available"}}],
        recoveryTimeout="1m",
        has_bug=False,
    )
    assert code == 0, verdict["reason"]
    assert {check["result"] for check in verdict["checks"]} == {"pass"}
    roles = {each["role"].rpartition("/")[2] for each in verdict["failovers"]}
    assert roles == {"raft", "kube-scheduler", "kube-controller-manager"}


@pytest.mark.long
def test_a_write_that_is_acknowledged_after_a_timeout_is_lost(chaos_run, monkeypatch):
    commit = RaftkvStore.commit

    async def hope_for_the_best(self, writes, given=()):
        if b"/key-" not in writes[0].key:
            return await commit(self, writes, given)
        with trio.move_on_after(0.2):
            return await commit(self, writes, given)
        return writes[0].expected + 1

    monkeypatch.setattr(RaftkvStore, "commit", hope_for_the_best)
    cut = {"partition": {"target": "raft-leader", "peers": "raft-all", "for": "2s"}}
    found = violation(chaos_run(cut, {"wait": "2s"}), "writes")
    assert "is lost" in found["text"]
    assert "partition raft-leader" in found["faults"][0]
    assert found["logs"]


@pytest.mark.long
def test_a_read_from_an_outdated_cache_is_not_linearizable(chaos_run, monkeypatch):
    find = reads.find
    monkeypatch.setattr(reads, "find", lambda call, version=None: find(call, version=0))
    slow = {"delay": {"target": "apiserver-2", "peers": "raft-all", "by": "200ms", "for": "3s"}}
    assert "stale" in violation(chaos_run(slow, {"wait": "3s"}), "linearizable")["text"]


@pytest.mark.long
def test_a_dropped_event_makes_a_watch_incomplete(chaos_run, monkeypatch):
    notify = WatchHub.notify

    def forget(hub, events):
        told = notify(hub, events)
        ours = any(b"key-" in event[1][0] and event[1][1].startswith(b"v") for event in events)
        return {} if ours and hub.revision % 7 == 0 else told

    monkeypatch.setattr(WatchHub, "notify", forget)
    assert (
        "missed revision" in violation(chaos_run({"wait": "1s"}, load="store"), "watches")["text"]
    )


@pytest.mark.long
def test_a_candidate_that_needs_no_votes_gives_a_term_two_leaders(chaos_run, monkeypatch):
    count = candidate.count_votes

    def count_badly(voters, votes):
        return count(voters, votes) if here().endswith("-1") else Ballot.WON

    monkeypatch.setattr(candidate, "count_votes", count_badly)
    apart = {"partition": {"groups": ["raft-1", "raft-2", "raft-3"], "for": "2s"}}
    assert "two leaders" in violation(chaos_run(apart, {"wait": "2s"}), "leaders")["text"]


@pytest.mark.long
def test_a_member_that_stores_other_bytes_has_another_checksum(chaos_run, monkeypatch):
    put_together = Store.put_together

    def flip(self, puts):
        for key, (value, before) in puts.items():
            wrong = here().endswith("-3") and b"/key-0" in key
            puts[key] = value + b" " * wrong, before
        return put_together(self, puts)

    monkeypatch.setattr(Store, "put_together", flip)
    assert "hold different data" in violation(chaos_run({"wait": "1s"}), "checksums")["text"]


@pytest.mark.long
def test_a_former_leader_that_is_not_fenced_acts_beside_the_new_one(chaos_run, monkeypatch):
    async def no_conditions(call):
        return ()

    async def renew_for_ever(elector):
        while elector.state.leading:
            await elector._try()
            await trio.sleep(0.5)
        await trio.sleep(math.inf)

    monkeypatch.setattr(commits, "claimed", no_conditions)
    monkeypatch.setattr(Fenced, "_write", lambda self, call, *a, **k: call(*a, **k))
    monkeypatch.setattr(leader._Elector, "renew_until_lost", renew_for_ever)
    outcome = chaos_run(
        {"pause": {"target": "controller-manager-leader", "for": "6.5s"}},
        {"wait": "7s"},
        {"pause": {"target": "controller-manager-leader", "for": "500ms"}},
        {"apply": "web.yaml"},
        {"wait": "1s"},
    )
    assert "wrote as the holder" in violation(outcome, "leases")["text"]


@pytest.mark.long
def test_a_candidate_that_does_not_wait_takes_a_valid_lease(chaos_run, monkeypatch):
    decide = leader.decide

    def impatient(state, identity, lease, now, *_):
        return decide(state, identity, lease, now + lease["spec"]["leaseDurationSeconds"] - 0.4)

    monkeypatch.setattr(leader, "decide", lambda *a: impatient(*a) if a[2] else decide(*a))
    outcome = chaos_run({"kill": {"target": "scheduler-leader", "for": "2s"}}, {"wait": "2s"})
    assert "before it expired" in violation(outcome, "leases")["text"]


@pytest.mark.long
def test_candidates_that_never_take_over_leave_the_cluster_unhealthy(chaos_run, monkeypatch):
    decide, take, wait = leader.decide, leader.Decision.TAKE, leader.Decision.WAIT
    monkeypatch.setattr(leader, "decide", lambda *a: wait if decide(*a) is take else decide(*a))
    kill = {"kill": {"target": "scheduler-leader", "for": "1s"}}
    outcome = chaos_run(kill, {"wait": "1s"})
    assert "no scheduler leads" in violation(outcome, "healthy")["text"]


@pytest.mark.long
def test_a_member_that_never_catches_up_leaves_the_cluster_unhealthy(chaos_run, monkeypatch):
    commit_to, first_logs = RaftLog.commit_to, {}

    def stall_after_a_restart(log, index):
        if first_logs.setdefault(here(), log) is log:
            commit_to(log, index)

    monkeypatch.setattr(RaftLog, "commit_to", stall_after_a_restart)
    outcome = chaos_run({"kill": {"target": "raft-follower", "for": "1s"}}, {"wait": "1s"})
    assert "has not caught up" in violation(outcome, "healthy")["text"]
