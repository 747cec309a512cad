"""Control planes are removed and replaced by name, dead or alive, and only with a majority."""

import json
import math
import random
from collections import Counter

import pytest
import trio
import trio.testing
import yaml

from k8slite.cluster.changes import steps
from k8slite.cluster.changes.runner import NotChanged, Runner
from k8slite.cluster.changes.targets import NoTarget, control_plane_of
from k8slite.cluster.changes.view import Process, View
from k8slite.cluster.options.description import document_of, options_from
from k8slite.cluster.settings.spec import ClusterSpec, InvalidSpec, components
from k8slite.cluster.store.members import Members
from k8slite.grammar.fields import Invalid
from k8slite.lab.worlds.fixtures.cluster import CommandError
from k8slite.lab.worlds.processes.fixture import open_processes
from tests.k8slite.cluster.real import cluster
from tests.k8slite.cluster.test_operating import voters, writes
from tests.waiting import eventually


class Model:
    """A store that obeys Raft's rules. It fails the test at a step that would end its quorum."""

    def __init__(self, numbers, dead):
        self.ids = {number: number for number in numbers}
        self.voters = set(numbers)
        self.dead = set(dead)
        self.leader = min(self.voters - self.dead, default=0) if self.has_quorum() else 0
        self.next_generation = 10

    def has_quorum(self):
        return 2 * len(self.voters - self.dead) > len(self.voters)

    async def observe(self, *, nodes):
        await trio.lowlevel.checkpoint()
        processes = []
        for number, id_ in sorted(self.ids.items()):
            status = {
                "role": "leader" if id_ == self.leader else "follower",
                "leader": self.leader,
                "term": 1,
                "members": sorted(self.voters),
                "learners": [],
                "raft_commit": 1,
                "raft_applied": 1,
            }
            state = {"state": "killed", "held": True} if id_ in self.dead else {"status": status}
            processes.append(Process(role="raftkv", number=number, id=id_, **state))
        return View(control_planes=len(self.ids), node_count=0, processes=tuple(processes))

    def start(self, number):
        self.ids[number] = self.next_generation + number
        self.next_generation += 10
        self.voters.add(self.ids[number])

    def keep(self, numbers):
        assert len(set(numbers) ^ set(self.ids)) == 1
        for number in set(numbers) - set(self.ids):
            self.start(number)
        for number in set(self.ids) - set(numbers):
            assert self.ids.pop(number) not in self.voters, "a voter was stopped for good"

    async def carry_out(self, step):
        assert self.has_quorum()
        match step:
            case steps.MoveLeader():
                assert step.to in self.voters - self.dead
                self.leader = step.to
            case steps.RemoveMember():
                assert step.id != self.leader
                self.voters.remove(step.id)
            case steps.ReplaceControlPlane():
                assert self.ids[step.number] not in self.voters
                self.start(step.number)
            case steps.SetControlPlanes():
                self.keep(step.numbers)
            case steps.Resize():
                spec = ClusterSpec().with_planes(self.ids)
                self.keep(spec.with_plane_count(step.control_planes).plane_numbers)
        assert self.has_quorum(), f"{step.words} ended the quorum"


async def change(seed):
    """Make a random change to a random store, and return what became of it."""
    rng = random.Random(seed)
    numbers = sorted(rng.sample(range(1, 10), rng.randint(1, 7)))
    dead = {number for number in numbers if rng.random() < 0.25}
    model = Model(numbers, dead)
    runner = Runner(model, 60, lambda words: None)
    verb = rng.choice(("remove", "replace", "scale"))
    chosen, count = rng.choice(numbers), rng.randint(1, 9)
    rest = set(numbers) - {chosen}
    is_safe = model.has_quorum() and (verb == "scale" or 2 * len(rest - dead) > len(rest))
    operations = {
        "remove": lambda: runner.remove_control_planes([chosen]),
        "replace": lambda: runner.replace_control_plane(chosen),
        "scale": lambda: runner.scale_control_planes(count),
    }
    if not is_safe:
        with pytest.raises(NotChanged, match=r"no majority|lose its quorum|only voter"):
            await operations[verb]()
        assert not runner.done
        return verb, "refused"
    await operations[verb]()
    assert model.voters == set(model.ids.values())
    if verb == "scale":
        assert len(model.ids) == count
        assert len(dead & model.voters) == max(0, len(dead) - max(0, len(numbers) - count))
    else:
        assert model.voters & set(numbers) == rest
        assert (chosen in model.ids) == (verb == "replace")
    return verb, "beside a dead member" if dead & model.voters else "done"


def test_a_change_succeeds_exactly_if_a_majority_works_before_and_after_it():
    async def change_all():
        return Counter([await change(seed) for seed in range(600)])

    outcomes = trio.run(change_all, clock=trio.testing.MockClock(autojump_threshold=0))
    assert len(outcomes) == 9, outcomes


async def test_a_control_plane_is_named_by_itself_its_member_or_its_leadership():
    view = await Model([2, 5], dead=[]).observe(nodes=False)
    names = ("control-plane-5", "raftkv-5", "raft-leader")
    assert [control_plane_of(view, name) for name in names] == [5, 5, 2]
    with pytest.raises(NoTarget, match="there are control-plane-2, control-plane-5"):
        control_plane_of(view, "control-plane-1")


def test_gaps_are_stored_described_and_filled_first():
    spec = ClusterSpec(api_only=True, nodes=0).with_planes([2, 5])
    assert [each.name for each in components(spec)] == [
        *("raftkv-2", "raftkv-5", "apiserver-2", "apiserver-5")
    ]
    assert ClusterSpec.from_json(json.loads(json.dumps(spec.to_json()))) == spec
    document = document_of(spec)
    assert document["spec"]["skipControlPlanes"] == [1, 3, 4]
    assert options_from(document)["skip_control_planes"] == spec.skip_control_planes
    assert spec.with_plane_count(4).plane_numbers == [1, 2, 3, 5]
    assert spec.with_plane_count(1).plane_numbers == [2]
    assert Members(founders=[2], ids=[1, 2]).renewed(5).ids == (1, 2, 3, 4, 5)


@pytest.mark.parametrize("skipped", ["0", "10", "a", "1,", "-1", "1 2", "1,2,3,4,5,6,7"])
def test_numbers_that_cannot_be_skipped_are_refused(skipped):
    with pytest.raises(InvalidSpec, match="--skip-control-planes"):
        ClusterSpec(skip_control_planes=skipped)


@pytest.mark.parametrize("skipped", [[0], ["x"], [1.5], [True], {"1": 2}, "²"])
def test_a_config_file_with_bad_numbers_to_skip_is_refused(skipped):
    document = document_of(ClusterSpec())
    with pytest.raises(Invalid, match="skipControlPlanes"):
        options_from({**document, "spec": {"skipControlPlanes": skipped}})


@pytest.fixture
def made(tmp_path):
    with cluster(tmp_path, "drill") as new:
        new.must("up", "--detach", "--api-only", "--fast")
        yield new


def states(made):
    rows = made.status()["components"].items()
    return {name: row["state"] for name, row in rows if row["role"] == "raftkv"}


@pytest.mark.long
@pytest.mark.machine
def test_a_dead_control_plane_is_removed_and_its_gap_is_kept(made):
    with writes(made, "removal"):
        made.must("chaos", "kill", "control-plane-1", "--for", "inf")
        code, output = made.run("remove", "control-plane-2")
        assert (code, "lose its quorum" in output, "raftkv-1 is killed" in output) == (
            1,
            True,
            True,
        )
        assert made.run("restart", "raftkv-1")[0] == 1
        made.must("scale", "--control-planes", "4")
        assert (voters(made), states(made)["raftkv-1"]) == ([1, 2, 3, 4], "killed")
        made.must("remove", "control-plane-1")
        made.must("replace", "control-plane-3")
    assert voters(made) == [2, 4, 13]
    assert not made.status()["faults"]
    backup = str(made.home / "backup")
    made.must("backup", backup)
    description = made.home / "cluster.yaml"
    description.write_text(made.must("describe"))
    made.must("stop")
    assert yaml.safe_load(description.read_text())["spec"]["skipControlPlanes"] == [1]
    made.must("up", "--detach", "--config", str(description))
    assert voters(made) == [2, 4, 13]
    made.must("stop")
    with cluster(made.home, "copy") as copy:
        copy.must("restore", backup)
        assert voters(copy) == [2, 3, 4]
        assert copy.get("/api/v1/namespaces/default/configmaps")["items"]


@pytest.mark.long
@pytest.mark.machine
def test_a_forced_quorum_leaves_dead_members_down_and_they_return_empty(made):
    made.write("seen")
    assert eventually(lambda: made.revision("raftkv-3") == made.revision(made.leader("raftkv")))
    made.must("chaos", "kill", "raftkv-3", "--for", "inf")
    eventually(lambda: made.write("unseen") or True)
    # Had they kept their data, these two could revive the old store when they come back.
    made.must("chaos", "kill", "raftkv-2", "--for", "inf", "--no-wait")
    made.must("chaos", "pause", "raftkv-1", "--for", "inf")
    code, output = made.run("repair", "--force-new-quorum")
    assert (code, "No member with usable data is up" in output) == (1, True), output
    made.must("chaos", "heal", "raftkv-3")
    output = made.must("repair", "--force-new-quorum")
    assert "with the data of raftkv-3" in output
    assert "are lost" in output
    assert states(made) == {"raftkv-1": "paused", "raftkv-2": "killed", "raftkv-3": "running"}
    assert eventually(lambda: made.has("seen"))
    assert not made.has("unseen")
    made.must("chaos", "heal")
    made.must("wait")
    assert voters(made) == [3, 11, 12]
    assert not made.has("unseen")


@pytest.mark.campaign
@pytest.mark.machine
def test_python_scales_removes_replaces_and_repairs(tmp_path, monkeypatch):
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path))
    with open_processes(api_only=True, control_planes=1, fast=True) as k8slite:
        k8slite.scale(control_planes=3)
        k8slite.kill("control-plane-2", seconds=math.inf)
        with pytest.raises(CommandError, match="lose its quorum"):
            k8slite.remove_control_plane("control-plane-3")
        k8slite.replace_control_plane("control-plane-2")
        k8slite.remove_control_plane("control-plane-1")
        assert k8slite.spec.plane_numbers == [2, 3]
        k8slite.wait_healthy()
        k8slite.kill("raftkv-3", seconds=math.inf)
        assert k8slite.repair(force_new_quorum=True)["forced"]["survivor"] == "raftkv-2"
