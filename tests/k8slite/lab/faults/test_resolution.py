"""What targets stand for in a snapshot, and the state of links and disks that follows."""

import itertools
import math
import random

import attrs
import pytest

from k8slite.lab.faults.effects import DiskState, LinkState
from k8slite.lab.faults.states import clock_offset, disk_state, link_state
from k8slite.lab.faults.values import resolve
from k8slite.lab.faults.vocabulary import make_fault
from k8slite.lab.targets.notation import CONTROL_ROLES
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.resolution import NoTarget, NotNow, Process, Snapshot

LEADER = "raftkv-2"


def cluster(planes=3, changes=None):
    """The second of each role leads. Odd numbers are in zone a."""
    processes = [
        Process(f"{role}-{n}", role, "", f"local-{'ba'[n % 2]}", True, n == 2, term=5)
        for role in CONTROL_ROLES
        for n in range(1, planes + 1)
    ] + [
        Process(f"{role}-{n}", role, f"node-{n}", f"local-{'ba'[n % 2]}")
        for role in ("kubelet", "proxy")
        for n in (1, 2, 10)
    ]
    processes = [attrs.evolve(p, **(changes or {}).get(p.name, {})) for p in processes]
    pods = [PodInfo("shop", name, "node-1", {"app": "op"}) for name in ("op-1", "op-10", "op")]
    holders = {
        "shop/op": "op-1_5f3a",
        "shop/free": "",
        "shop/far": "laptop_1",
        "kube-system/kube-scheduler": "scheduler-3",
        "kube-node-lease/node-10": "node-10",
    }
    return Snapshot(tuple(processes), holders, tuple(pods))


def aim(kind, target=None, snapshot=None, seed=0, **options):
    fault = make_fault(kind, target=target, **options)
    return resolve(fault, snapshot or cluster(), random.Random(seed))


@pytest.mark.parametrize(
    ("target", "names"),
    [
        ("raft-leader", "raftkv-2"),
        ("raft-followers", "raftkv-1 raftkv-3"),
        ("raft-minority", "raftkv-2"),
        ("raft-majority", "raftkv-1 raftkv-3"),
        ("control-plane-leader", "raftkv-2 apiserver-2 scheduler-2 controller-manager-2"),
        ("node-1,kubelet-2", "node-1 kubelet-2"),
        ("zone:b", "raftkv-2 apiserver-2 scheduler-2 controller-manager-2 node-2 node-10"),
        ("lease:kube-system/kube-scheduler", "scheduler-3"),
        ("lease:kube-node-lease/node-10", "kubelet-10"),
        ("lease:shop/op", "shop/op-1"),
        ("pods:shop/app=op", "shop/op shop/op-1 shop/op-10"),
    ],
)
def test_what_a_target_stands_for(target, names):
    assert aim("pause", target).hit.names == tuple(names.split())


def test_the_choice_for_a_role_is_recorded_and_follows_from_the_seed():
    choices = [aim("kill", "raft-follower", seed=seed).choices for seed in range(20)]
    assert choices == [aim("kill", "raft-follower", seed=seed).choices for seed in range(20)]
    assert set(choices) == {(("raft-follower", (name,)),) for name in ("raftkv-1", "raftkv-3")}


def test_a_draw_skips_the_dead_and_those_already_drawn():
    for seed in range(20):
        one_dead = cluster(changes={"raftkv-1": {"running": False}})
        assert aim("kill", "raft-follower", one_dead, seed).hit.names == ("raftkv-3",)
        both = aim("partition", "raft-follower", peers="raft-follower", seed=seed)
        assert {*both.hit.names, *both.peers.names} == {"raftkv-1", "raftkv-3"}


@pytest.mark.parametrize("direction", ["both", "to", "from"])
@pytest.mark.parametrize(
    ("target", "peers", "near", "far"),
    [
        ("raft-all", "raft-all", "123", "123"),
        ("raft-all", "raft-leader", "123", "2"),
        ("raft-all", "raft-followers", "123", "13"),
        ("raftkv-1,raftkv-2", "raftkv-2,raftkv-3", "12", "23"),
    ],
)
def test_ends_that_share_hosts_affect_each_link_between_them_once(
    target, peers, near, far, direction
):
    resolved = aim("delay", target, peers=peers, direction=direction)
    out = {(f"raftkv-{a}", f"raftkv-{b}") for a in near for b in far if a != b}
    back = {(b, a) for a, b in out}
    links = [link for f in resolved.flows for link in itertools.product(f.sources, f.destinations)]
    assert sorted(links) == sorted({"both": out | back, "to": out, "from": back}[direction])


def test_a_deposed_leader_that_does_not_know_it_is_not_the_leader():
    snapshot = cluster(changes={"raftkv-3": {"leading": True, "term": 6}})
    assert aim("kill", "raft-leader", snapshot).hit.names == ("raftkv-3",)


@pytest.mark.parametrize(
    ("kind", "target", "options", "words"),
    [
        ("kill", "node-7", {}, "there is no target 'node-7'; there are raft-leader"),
        ("kill", "zone:c", {}, "there are local-a, local-b"),
        ("partition", "kubelet-1", {}, "use node-1 instead"),
        ("partition", "raftkv-1", {"peers": "raftkv-1"}, "and itself"),
        ("partition", None, {"shape": "ring"}, "at least 4 members"),
        ("partition", None, {"groups": ["raft-leader", "raftkv-2"]}, "in two groups"),
        ("slow-disk", "node-1", {}, "no disk of its own"),
    ],
)
def test_what_can_never_be_hit_is_refused_for_good(kind, target, options, words):
    with pytest.raises(NoTarget, match=words) as raised:
        aim(kind, target, **options)
    assert not isinstance(raised.value, NotNow)


def test_a_lease_leads_to_a_pod_only_for_faults_that_can_hit_pods(monkeypatch):
    resolved = aim("skew", "lease:shop/op", by=1)
    assert resolved.hit.pods == ("shop/op-1",)
    monkeypatch.setattr(type(resolved.fault), "on_pods", False)
    with pytest.raises(NoTarget, match="is the pod shop/op-1"):
        aim("skew", "lease:shop/op", by=1)


@pytest.mark.parametrize(
    "target", ["raft-leader", "lease:shop/free", "lease:shop/far", "lease:shop/no", "pod:shop/no"]
)
def test_what_may_still_come_is_worth_waiting_for(target):
    with pytest.raises(NotNow):
        aim("kill", target, cluster(changes={LEADER: {"leading": False}}))


def reach(resolved, size):
    """The members that each member reaches, including itself."""
    members = [f"raftkv-{n}" for n in range(1, size + 1)]
    is_open = {
        pair: not link_state([resolved], *pair).loss for pair in itertools.product(members, members)
    }
    assert all(is_open[a, b] == is_open[b, a] for a, b in is_open)
    return {a: frozenset(b for b in members if is_open[a, b]) for a in members}


@pytest.mark.parametrize("size", range(3, 10))
def test_shapes_of_partitions(size):
    for seed in range(5):
        seen = reach(aim("partition", None, cluster(size), seed, shape="majority"), size)
        assert sorted(map(len, set(seen.values()))) == [(size - 1) // 2, size // 2 + 1]
        assert len(seen[LEADER]) <= size // 2

        bridged = aim("partition", None, cluster(size), seed, shape="bridge")
        seen = reach(bridged, size)
        (bridge,) = dict(bridged.choices)["bridge"]
        assert [name for name in seen if len(seen[name]) == size] == [bridge]
        one, other = {seen[name] for name in seen if name != bridge}
        assert one & other == {bridge}

        if size > 3:
            seen = reach(aim("partition", None, cluster(size), seed, shape="ring"), size)
            assert len(set(seen.values())) == size
            assert all(size // 2 < len(each) < size for each in seen.values())


def test_the_parts_of_a_target_still_reach_each_other():
    active = [aim("partition", "control-plane-1", direction="to")]
    assert link_state(active, "apiserver-1", "raftkv-1") == LinkState()
    assert link_state(active, "apiserver-1", "raftkv-2") == LinkState(loss=1.0)
    assert link_state(active, "raftkv-2", "apiserver-1") == LinkState()
    assert link_state(active, "apiserver-1", "a-host-added-later").loss == 1


def test_faults_combine_in_any_order():
    active = [
        aim("delay", "raftkv-1", by=0.25, jitter=0.125),
        aim("delay", "raftkv-2", peers="raftkv-1", by=0.5),
        aim("drop", "raftkv-1", percent=50),
        aim("drop", "raft-leader", percent=50),
        aim("bandwidth", "raftkv-1", rate=100),
        aim("slow-disk", "control-plane-1", by=0.25),
        aim("slow-disk", "raft-all", by=0.5),
        aim("fill", "zone:a"),
        aim("skew", "node-1", by=-5),
        aim("skew", "kubelet-1", by=2),
    ]
    for seed in range(10):
        random.Random(seed).shuffle(active)
        assert link_state(active, "raftkv-1", "raftkv-2") == LinkState(0.75, 0.75, 0.125, 100)
        assert link_state(active, "raftkv-3", "raftkv-2") == LinkState(0.5, 0, 0, math.inf)
        assert disk_state(active, "raftkv-1") == DiskState(delay=0.75, full=True)
        assert disk_state(active, "apiserver-1") == DiskState()
        assert (clock_offset(active, "kubelet-1"), clock_offset(active, "proxy-1")) == (-3, -5)
