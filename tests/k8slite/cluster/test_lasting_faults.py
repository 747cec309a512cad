"""Membership changes end no fault on other machines, and repairs do not cross a partition."""

from contextlib import asynccontextmanager

import attrs
import pytest
import trio

from k8slite.cluster.changes import steps
from k8slite.cluster.changes.plans import plan_repair
from k8slite.cluster.changes.survivors import within_reach
from k8slite.cluster.changes.targets import split_targets
from k8slite.cluster.changes.view import view_of
from k8slite.cluster.control_socket.requests import Observation
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import CONTROL_ROLES, ClusterSpec
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.supervision.supervisor import Supervisor
from k8slite.lab.faults.injection import Injection
from k8slite.lab.faults.vocabulary import parse_step
from k8slite.lab.injection.processes.injector import FaultInjector

pytestmark = pytest.mark.usefixtures("autojump_clock")


@asynccontextmanager
async def faulty(directory, planes, *faults):
    """A supervisor with these faults. It starts no process, but computes their settings."""
    async with trio.open_nursery() as nursery:
        spec = ClusterSpec(control_planes=planes, nodes=0, zones=3)
        place = Place(port=6443, slot=0, first_port=20000)
        made = Supervisor(Layout(directory), spec, place, nursery, [])
        made.faults = FaultInjector(made, nursery)
        for fault in faults:
            await made.faults.begin(parse_step(fault), seed=0)
        yield made
        nursery.cancel_scope.cancel()


def plane(number):
    return [f"{role}-{number}" for role in CONTROL_ROLES]


def effects_apart_from(made, hosts):
    """The links, disks and clocks of all other components, as they have been told."""
    told = {name: child.settings for name, child in made.children.items() if name not in hosts}
    return {
        name: (
            {peer: link for peer, link in settings.links.items() if peer not in hosts},
            settings.sync_delay,
            settings.clock_offset,
        )
        for name, settings in told.items()
        if settings
    }


@pytest.mark.parametrize("removed", [1, 3, 5])
@pytest.mark.parametrize(
    "fault",
    [
        {"partition": "control-plane-4,control-plane-5"},
        {"partition": {"groups": ["raftkv-1,raftkv-2", "raftkv-3,raftkv-4", "raftkv-5"]}},
        {"partition": {"target": "raftkv-2", "peers": "raft-all", "direction": "from"}},
        {"partition": {"shape": "ring"}},
        {"delay": "raft-all"},
        {"delay": {"target": "raft-all", "peers": "raft-all"}},
        {"drop": "zone:a"},
        {"slow-disk": "raft-all"},
        {"skew": {"target": "control-plane-all", "by": "1h"}},
    ],
    ids=str,
)
async def test_removing_a_machine_changes_no_fault_on_the_others(tmp_path, fault, removed):
    async with faulty(tmp_path, 5, fault) as made:
        before = effects_apart_from(made, plane(removed))
        await made.faults.heal(plane(removed))
        (active,) = made.faults.active()
        assert before
        assert effects_apart_from(made, plane(removed)) == before
        named = {*active.injection.targets, *(entry["host"] for entry in made.faults.listed())}
        named.update(host for flow in active.resolved.flows for host in flow.destinations)
        assert named.isdisjoint(plane(removed))
        assert not any(release.is_last for release in active.injection.releases)


@pytest.mark.parametrize(
    "fault",
    [{"partition": "control-plane-3"}, {"delay": {"target": "raftkv-1", "peers": "raftkv-3"}}],
    ids=str,
)
async def test_a_fault_that_has_nothing_left_to_affect_records_its_early_end(tmp_path, fault):
    async with faulty(tmp_path, 3, fault) as made:
        await made.faults.heal(plane(2))
        assert not made.faults.find(1).injection.releases
        await made.faults.heal(plane(3))
        injection = Injection.from_json(made.faults.find(1).injection.to_json())
    (release,) = injection.releases
    assert (injection.active, release.is_last, "raftkv-3" in release.hosts) == (False, True, True)


async def view_under(directory, planes, *faults, voters=None):
    """The view of a store whose members all run, and have not had a leader for a minute."""
    numbers = tuple(range(1, planes + 1))
    status = {"members": voters or numbers, "raft_commit": 9}
    row = {"role": "raftkv", "state": "running", "status": status, "last_words": ""}
    async with faulty(directory, planes, *faults) as made:
        rows = {f"raftkv-{number}": row for number in numbers}
        listed = tuple(made.faults.listed())
        view = view_of(Observation(made.spec.to_json(), rows, numbers, False, faults=listed), {})
    return attrs.evolve(view, leaderless_seconds=60)


def numbers_of(members):
    return [member.number for member in members]


@pytest.mark.parametrize(
    ("fault", "side"),
    [
        ({"partition": "control-plane-1,control-plane-2"}, [3, 4]),
        ({"partition": {"groups": ["zone:a", "zone:b", "zone:c"]}}, [1, 4]),
        ({"drop": {"target": "raftkv-3,raftkv-4", "percent": 100, "direction": "to"}}, [3, 4]),
    ],
    ids=str,
)
async def test_a_split_store_is_forced_only_from_a_named_survivor(tmp_path, fault, side):
    view = await view_under(tmp_path, 4, fault)
    assert within_reach(view) == []
    refusal = plan_repair(view, force=True)
    assert (type(refusal), "--survivor" in refusal.words) == (steps.Refuse, True)
    assert numbers_of(within_reach(view, 4)) == side
    assert plan_repair(view, force=True, survivor=4).survivor == 4


@pytest.mark.parametrize(("kind", "words"), [("hang-disk", "hangs"), ("fill", "is full")])
async def test_a_member_with_a_broken_disk_is_no_survivor(tmp_path, kind, words):
    view = await view_under(tmp_path, 3, {kind: "raftkv-1,raftkv-3"})
    assert numbers_of(within_reach(view)) == [2]
    assert type(plan_repair(view, force=True)) is steps.ForceQuorum
    refusal = plan_repair(view, force=True, survivor=3)
    assert f"must be up, but the disk of raftkv-3 {words}" in refusal.words


async def test_members_are_out_of_reach_if_they_are_cut_off_from_the_majority(tmp_path):
    split = {"partition": "control-plane-1,control-plane-2"}
    assert numbers_of(within_reach(await view_under(tmp_path, 5, split))) == [3, 4, 5]
    forced = await view_under(tmp_path, 5, split, voters=[1])
    assert numbers_of(within_reach(forced)) == [1, 2]


def test_targets_are_separated_as_in_chaos_commands():
    assert split_targets(["a,b", "c", "d, e+f"]) == list("abcdef")
