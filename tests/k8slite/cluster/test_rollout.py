"""New store settings reach one control plane at a time."""

import attrs
import pytest
import trio

from k8slite.cluster.changes.configuring import unchangeable, with_changeable
from k8slite.cluster.changes.rollout import former_options
from k8slite.cluster.changes.runner import NotChanged, Runner
from k8slite.cluster.changes.view import Process, View
from k8slite.cluster.processes.supervised import SupervisedProcess, request_of
from k8slite.cluster.settings.spec import ROLES, ClusterSpec, Component, InvalidSpec
from k8slite.cluster.state.layout import Layout
from tests.k8slite.cluster.test_upstream import UPSTREAM

OLD = ClusterSpec(**UPSTREAM, nodes=1)
NEW = attrs.evolve(OLD, election_timeout="3s")


@pytest.mark.parametrize(
    ("old", "changes", "roles"),
    [
        (OLD, {"election_timeout": "3s"}, ("raftkv",)),
        (ClusterSpec(), {"quota_backend_bytes": 2**25}, ("raftkv",)),
        (ClusterSpec(), {"election_timeout": "10s"}, ("raftkv",)),
        (ClusterSpec(fast=True), {"election_timeout": "10s"}, ROLES),  # its Leases grow too
        (ClusterSpec(), {"publish": "127.0.0.1:8080:30080"}, ()),
    ],
)
def test_only_components_that_read_a_changed_option_are_restarted(old, changes, roles):
    new = attrs.evolve(old, **changes)
    assert unchangeable(old, new) == []
    assert with_changeable(old, new) == new
    assert tuple(role for role in ROLES if former_options(role, old, new)) == roles


def test_a_crashed_component_restarts_with_its_former_timers(tmp_path):
    child = SupervisedProcess(Component("raftkv", 1))
    child.former_options = former_options("raftkv", OLD, NEW)
    assert request_of(child, NEW, None, Layout(tmp_path)).spec == OLD


def test_a_second_change_is_compared_with_what_the_component_still_runs():
    former = former_options("raftkv", OLD, NEW)
    running = attrs.evolve(NEW, **former)
    assert former_options("raftkv", running, NEW) == former
    assert former_options("raftkv", running, OLD) == {}


def test_an_upgrade_restarts_only_the_components_whose_program_changes():
    new = attrs.evolve(OLD, upstream_dir="/new")
    assert unchangeable(OLD, new) == []
    assert former_options("raftkv", OLD, new) == {}
    assert former_options("scheduler", OLD, new, is_upgraded=True)["upstream_dir"] == ""


@pytest.mark.parametrize("options", [{"store": "memory", "control_planes": 1}, {}])
def test_a_quota_needs_an_own_store_and_room_for_a_new_cluster(options):
    with pytest.raises(InvalidSpec, match="--quota-backend-bytes"):
        ClusterSpec(**options, quota_backend_bytes=2**25 if options else 1000)


class Model:
    """Three control planes and a node, all outdated. Member 1 leads."""

    def __init__(self):
        self.names = [f"{role}-{n}" for role in ("apiserver", "raftkv") for n in (1, 2, 3)]
        self.names.append("kubelet-1")
        self.restarted = []
        self.dead = set()

    async def observe(self, *, nodes):
        await trio.lowlevel.checkpoint()
        processes = tuple(map(self.process, self.names))
        return View(control_planes=3, node_count=1, processes=processes)

    def process(self, name):
        role, _, number = name.rpartition("-")
        status = {"leader": 1, "term": 1, "members": [1, 2, 3], "learners": []}
        status |= {"raft_commit": 1, "raft_applied": 1, "role": "leader" * (name == "raftkv-1")}
        state = {"state": "killed", "held": True} if name in self.dead else {"status": status}
        own = {"id": int(number), "is_outdated": name not in self.restarted}
        return Process(role=role, number=int(number), **state, **own)

    async def carry_out(self, step):
        self.restarted.append(step.component)

    async def follow(self):
        await Runner(self, 60, lambda words: None).follow(NEW, NEW, None)


async def test_each_control_plane_is_finished_before_the_next_and_the_leader_is_last():
    model = Model()
    await model.follow()
    planes = [f"{role}-{n}" for n in (2, 3, 1) for role in ("raftkv", "apiserver")]
    assert model.restarted == [*planes, "kubelet-1"]


async def test_a_rollout_stops_before_it_ends_the_quorum_and_can_be_continued():
    model = Model()
    model.dead = {"raftkv-3"}
    with pytest.raises(NotChanged, match="raftkv-3 is killed"):
        await model.follow()
    assert model.restarted == []
    model.dead = set()
    await model.follow()
    assert sorted(model.restarted) == sorted(model.names)
