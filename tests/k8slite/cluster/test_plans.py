"""The plans of `scale`, `restart` and `repair`, and the ids of members."""

import attrs
import pytest

from k8slite.cluster.changes import steps
from k8slite.cluster.changes.membership import numbers_for, plan_membership
from k8slite.cluster.changes.node_plan import plan_nodes
from k8slite.cluster.changes.plans import plan_repair, plan_restart
from k8slite.cluster.changes.steps import Step
from k8slite.cluster.changes.view import Node, Process, View
from k8slite.cluster.store.members import Members

LOST = {"state": "crashed", "status": {}, "damage": "DataLost: no log"}
PAUSED = {"state": "paused", "status": {}, "held": True}
KILLED = {"state": "killed", "status": {}, "held": True}
AWAY = {"state": "killed", "status": {}}


def plan_control_planes(view: View, wanted: int) -> Step | None:
    """Plan the next step towards `wanted` control planes: see `membership.py`."""
    return plan_membership(view, numbers_for(view, wanted))


def store(size, leader=1, voters=None, **changed):
    """A store whose members follow `leader`. `changed`: other fields of member m1, m2, ..."""
    ids = list(range(1, size + 1))
    members = []
    for id_ in ids:
        status = {
            "role": "leader" if id_ == leader else "follower",
            "leader": leader,
            "term": 2,
            "members": voters or ids,
            "learners": [],
            "raft_commit": 9,
            "raft_applied": 9,
        }
        fields = {"status": status, **changed.get(f"m{id_}", {})}
        members.append(Process(role="raftkv", number=id_, id=id_, **fields))
    return View(control_planes=size, node_count=0, processes=tuple(members))


@pytest.mark.parametrize(
    ("view", "wanted", "step"),
    [
        (store(3), 3, type(None)),
        (store(3), 5, steps.Resize),
        (store(4, voters=[1, 2, 3]), 5, steps.Wait),
        (store(3, leader=3), 1, steps.MoveLeader),
        (store(3), 1, steps.RemoveMember),
        (store(3, voters=[1, 2]), 1, steps.Resize),
        (store(3, m3=LOST), 2, steps.RemoveMember),
        (store(3, m2=PAUSED), 2, steps.Refuse),
        (store(3, m2=AWAY), 2, steps.Wait),
        (store(4, m2=AWAY), 3, steps.RemoveMember),
        (store(3, m2=AWAY), 4, steps.Resize),
        (store(3, m2=KILLED), 4, steps.Resize),
        (store(4, m2=KILLED), 4, type(None)),
        (store(3, voters=[1, 3], m2=KILLED), 2, steps.SetControlPlanes),
        (store(3, leader=0, m2=KILLED, m3=KILLED), 4, steps.Refuse),
        (store(3, leader=0, m2=AWAY, m3=KILLED), 4, steps.Wait),
        (store(2, voters=[1, 2, 3]), 2, steps.RemoveMember),
        (store(3, voters=[1, 2], m3={**LOST, "damage": "MemberRemoved"}), 3, steps.ReplaceMember),
    ],
)
def test_scaling_goes_on_from_any_state(view, wanted, step):
    assert type(plan_control_planes(view, wanted)) is step


def test_a_restart_keeps_the_majority_and_takes_the_leader_last():
    everyone = ["raftkv-1", "raftkv-2", "raftkv-3"]
    done = []
    while step := plan_restart(store(3), everyone, done):
        done.append(step.component)
    assert done == ["raftkv-2", "raftkv-3", "raftkv-1"]
    assert isinstance(plan_restart(store(3, m3=PAUSED), ["raftkv-2"], []), steps.Refuse)
    assert isinstance(plan_restart(store(5, m3=PAUSED), ["raftkv-2"], []), steps.Restart)
    crashed = {"state": "crashed", "status": {}}
    assert plan_restart(store(3, m3=crashed), everyone, []).component == "raftkv-3"


@pytest.mark.parametrize(
    ("withheld", "step"), [([1], steps.Wait), ([], steps.Restart), ([1, 2], steps.Restart)]
)
def test_a_restart_spares_the_load_balancers_only_api_server(withheld, step):
    view = store(2)
    servers = (Process(role="apiserver", number=n, is_withheld=n in withheld) for n in (1, 2))
    view = attrs.evolve(view, processes=(*view.processes, *servers))
    assert type(plan_restart(view, ["apiserver-1", "apiserver-2"], ["apiserver-1"])) is step


def test_a_restart_does_not_start_a_member_that_a_fault_holds_down():
    for fault in (PAUSED, KILLED):
        assert "chaos heal" in plan_restart(store(3, m3=fault), ["raftkv-3"], []).words
    assert isinstance(plan_restart(store(3, m3=AWAY), ["raftkv-3"], []), steps.Wait)


@pytest.mark.parametrize(
    ("view", "plain", "forced"),
    [
        (store(3), type(None), type(None)),
        (store(3, m2=LOST), steps.RemoveMember, steps.RemoveMember),
        (store(3, voters=[1, 3], m2=LOST), steps.ReplaceMember, steps.ReplaceMember),
        (store(3, leader=0, m2=LOST), steps.Wait, steps.Wait),
        (store(3, m2=AWAY, m3={"isolated": True}), steps.Wait, steps.Wait),
        (store(3, m2=LOST, m3=LOST), steps.Refuse, steps.ForceQuorum),
        (store(3, m2={**LOST, **KILLED}), type(None), type(None)),
        (store(3, leader=0, m2=KILLED, m3=PAUSED), steps.Refuse, steps.ForceQuorum),
        (store(3, leader=0, m1=LOST, m2=KILLED, m3=PAUSED), steps.Refuse, steps.Refuse),
        (store(3, leader=0, m1=LOST, m2=LOST, m3=LOST), steps.Refuse, steps.Refuse),
        (attrs.evolve(store(3, leader=0), forcing=True), steps.Refuse, steps.ForceQuorum),
    ],
)
def test_a_quorum_is_forced_only_on_request_and_without_a_majority(view, plain, forced):
    assert type(plan_repair(view, force=False)) is plain
    assert type(plan_repair(view, force=True)) is forced


def test_an_interrupted_drain_is_finished_or_undone():
    nodes = {"node-1": Node(name="node-1"), "node-2": Node(name="node-2", draining=True)}
    pod = steps.Pod("default", "p", "u", "node-2")
    view = View(control_planes=1, node_count=2, processes=(), nodes=nodes, pods=(pod,))
    assert plan_nodes(view, 1).pods == (pod,)
    assert isinstance(plan_nodes(view, 2), steps.Uncordon)
    assert isinstance(plan_nodes(attrs.evolve(view, pods=()), 1), steps.Resize)
    assert isinstance(plan_nodes(attrs.evolve(view, node_count=1), 2), steps.DeleteNodes)


def test_scaling_waits_for_a_network_only_if_an_add_on_serves_another_node():
    waiting = Node(name="node-2", ready="False", tainted=True, waits_for_network=True)
    nodes = {"node-1": attrs.evolve(waiting, name="node-1"), "node-2": waiting}
    view = View(control_planes=1, node_count=2, processes=(), nodes=nodes)
    assert not isinstance(plan_nodes(view, 2), steps.Wait)
    served = attrs.evolve(view, nodes={**nodes, "node-1": Node(name="node-1")})
    assert isinstance(plan_nodes(served, 2), steps.Wait)


def test_no_id_is_used_twice():
    members = Members(founders=[1, 2], ids=[1, 2], started=[1, 2])
    members = members.renewed(2).renewed(3).renewed(2)
    assert members == Members(founders=[1, 2], ids=[1, 22, 3], started=[1])


@pytest.mark.parametrize(
    ("member", "step"),
    [({}, steps.Wait), (PAUSED, type(None)), (KILLED, type(None)), (AWAY, type(None))],
)
def test_a_repair_waits_only_for_api_servers_whose_members_can_answer(member, step):
    view = store(3, m2=member)
    starting = Process(role="apiserver", number=2, state="starting")
    view = attrs.evolve(view, processes=(*view.processes, starting))
    assert type(plan_repair(view, force=False)) is step


@pytest.mark.parametrize(("count", "step"), [(2, type(None)), (3, steps.Wait)])
def test_a_repair_ends_only_when_the_load_balancer_has_an_api_server(count, step):
    view = store(3)
    servers = (Process(role="apiserver", number=n, is_withheld=n <= count) for n in (1, 2, 3))
    view = attrs.evolve(view, processes=(*view.processes, *servers))
    assert type(plan_repair(view, force=False)) is step
