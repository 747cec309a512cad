"""The states of a store that need an operator are named, and changes do not wait for them."""

import pytest

from k8slite.cluster.changes import steps
from k8slite.cluster.changes.membership import plan_membership, plan_replacement
from k8slite.cluster.changes.plans import plan_repair, plan_restart
from k8slite.cluster.changes.rollout import plan_rollout
from k8slite.cluster.changes.survivors import behind_partition, why_not_restore
from k8slite.cluster.changes.view import view_of
from k8slite.cluster.control_socket.requests import Observation
from k8slite.cluster.health.verdict import judge
from k8slite.lab.injection.entries import FaultEntry
from tests.k8slite.cluster.test_health import halt, inject, observed

MIB = 2**20


def member(status, number, **changes):
    status["components"][f"raftkv-{number}"]["status"] |= changes
    return status


def view(status, outdated=()):
    rows = status["components"]
    for row in rows.values():
        row["status"] = {"learners": [], **row["status"]} if row["status"] else {}
    ids = tuple(range(1, status["spec"]["control_planes"] + 1))
    faults = tuple(status["faults"])
    return view_of(Observation(status["spec"], rows, ids, False, (), (), faults, outdated), {})


def alone(status, number, **identity):
    return member(status, number, role="leader", leader=number, members=[number], **identity)


def missed_restore(count, missed, **identity):
    status = observed(control_planes=count)
    restored = [number for number in range(1, count + 1) if number not in missed]
    for number in restored:
        member(status, number, members=restored, **identity)
    return status


@pytest.mark.parametrize(
    "status",
    [
        alone(alone(alone(observed(), 1, cluster_id="a"), 2, cluster_id="b"), 3, cluster_id="c"),
        alone(observed(), 3, lineage=7),
        alone(observed(), 3),  # --force-new-cluster keeps the cluster ID
        member(member(observed(), 1, role="candidate", cluster_id="a"), 2, cluster_id="b"),
    ],
)
def test_a_split_store_is_unavailable_until_the_user_chooses_a_survivor(status):
    verdict = judge(status)
    assert verdict.health == "unavailable"
    assert "separate stores" in verdict.reasons[0]
    seen = view(status)
    refusals = plan_repair(seen, force=False), plan_repair(seen, force=True)
    for step in (*refusals, plan_membership(seen, [1, 2])):
        assert step == steps.Refuse(verdict.reasons[0])
    assert isinstance(plan_repair(seen, force=True, survivor=3), steps.ForceQuorum)


def test_members_that_have_missed_a_restore_are_replaced_one_by_one():
    status = missed_restore(5, [4, 5], lineage=7)
    member(status, 5, role="leader", term=9)
    verdict = judge(status)
    assert verdict.health == "degraded"
    assert "`k8slite replace control-plane-4`" in verdict.reasons[0]
    assert "replace control-plane-4" in plan_repair(view(status), force=False).words
    assert isinstance(plan_replacement(view(status), 4, started=[]), steps.ReplaceControlPlane)
    member(status, 4, lineage=7)
    for number in (1, 2, 3, 4):
        member(status, number, members=[1, 2, 3, 4])
    assert plan_replacement(view(status), 4, started=[4]) is None


@pytest.mark.parametrize(
    "status",
    [
        member(observed(), 3, role="leader", term=1, leader=3),  # deposed
        member(observed(), 3, members=[], raft_commit=0, lineage=7),  # joining
        halt(missed_restore(3, [3], lineage=7), "starting", "raftkv-2"),
    ],
)
def test_members_that_will_agree_by_themselves_are_no_split(status):
    assert "split" not in " ".join(judge(status).reasons)


@pytest.mark.parametrize(
    ("sizes", "state"),
    [
        ((1, 1, 1), "alarm is still armed"),
        ((15, 1, 1), "reached its quota"),
        ((1, 1, 17), "reached its quota"),  # one member was not defragmented
    ],
)
def test_the_quota_is_blamed_for_an_alarm_only_while_a_member_is_full(sizes, state):
    status = observed(name="lab")
    for number, size in enumerate(sizes, 1):
        member(status, number, no_space=True, db_size=size * MIB, quota=16 * MIB)
    (reason,) = judge(status).reasons
    assert state in reason
    assert "`k8slite store exec --name lab -- etcdctl alarm disarm`" in reason
    assert view(status).alarm == reason


@pytest.mark.parametrize("name", ["raftkv-3", "apiserver-3"])
@pytest.mark.parametrize("state", ["crashed", "starting", "running"])
def test_a_crash_loop_after_an_upgrade_stops_the_rollout_and_is_rolled_back_first(name, state):
    status = halt(observed(), state, name, words="panic")
    status["components"][name] |= {"crash_loop": "panic", "upgraded_from": "/old one"}
    reason = judge(status).reasons[0]
    assert reason.startswith(f"{name} keeps crashing since its upgrade (panic)")
    assert reason.endswith("`k8slite up --detach --upstream-dir '/old one'`")
    step = plan_restart(view(status), [name, "raftkv-2"], [name])
    assert step == steps.Refuse(f"cannot go on: {reason}")
    assert plan_rollout(view(status, ("raftkv-1", "raftkv-2", name)), []).component == name


def test_a_restore_stays_on_the_side_of_the_majority_and_needs_one_side():
    def cut(name):
        return FaultEntry(host=name, loss=1.0)

    status = inject(observed(), cut("raftkv-1"))
    assert [process.name for process in behind_partition(view(status))] == ["raftkv-1"]
    assert why_not_restore(view(status)) == ""
    assert "does not reach through" in why_not_restore(view(inject(status, cut("raftkv-2"))))
