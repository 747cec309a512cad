"""The shipped drills aim at the right members for any number and numbering of control planes."""

import random

import pytest

from k8slite.grammar.fields import Invalid
from k8slite.lab.checkers.control_plane.leases import Leases
from k8slite.lab.faults.values import resolve
from k8slite.lab.journal import Journal, Readiness
from k8slite.lab.runner.cluster_tasks import by_name
from k8slite.lab.scenario.files import read_scenario
from k8slite.lab.scenario.references import check_targets
from k8slite.lab.scenario.steps import Inject, Maintenance
from k8slite.lab.targets.notation import CONTROL_ROLES, parts_of
from k8slite.lab.targets.resolution import Process, Snapshot

DRILLS = (
    "kill-during-catch-up",
    "kill-during-membership-change",
    "kill-during-snapshot",
    "recover-quorum",
    "replace-control-plane",
)


def snapshot(numbers, leader, dead=()):
    names = [(f"{role}-{n}", role, n) for role in CONTROL_ROLES for n in numbers]
    processes = (
        Process(name, role, running=name not in dead, leading=n == leader)
        for name, role, n in names
    )
    return Snapshot(tuple(processes))


def steps_of(drill, kind):
    return [step for step in read_scenario(drill).steps if isinstance(step, kind)]


def planes(step, hit):
    return {part.number for part in parts_of(by_name(step.target, hit))}


def clusters():
    for seed in range(200):
        rng = random.Random(seed)
        yield rng, set(rng.sample(range(1, 10), rng.randint(3, 9)))


def test_the_only_survivor_of_a_lost_quorum_is_the_member_that_lags():
    lag, rest = steps_of("recover-quorum", Inject)
    force, replace = steps_of("recover-quorum", Maintenance)
    for rng, numbers in clusters():
        leader = rng.choice(sorted(numbers))
        lagging = resolve(lag.fault, snapshot(numbers, leader), rng).hit.components
        dead = resolve(rest.fault, snapshot(numbers, leader, lagging), rng).hit.components
        hit = {lag.name: lagging, rest.name: dead}
        (survivor,) = planes(force, hit)
        assert lagging == (f"raftkv-{survivor}",)
        assert survivor != leader
        assert planes(replace, hit) == numbers - {survivor}


def test_the_second_loss_leaves_a_majority_only_with_a_new_member():
    first, second = steps_of("replace-control-plane", Inject)
    (replace,) = steps_of("replace-control-plane", Maintenance)
    for rng, numbers in clusters():
        dead = resolve(first.fault, snapshot(numbers, min(numbers)), rng).hit.components
        old = numbers - planes(replace, {first.name: dead})
        lost = resolve(second.fault, snapshot(numbers, max(old)), rng).hit.components
        left = {number for number in numbers if f"raftkv-{number}" not in lost}
        assert 2 * len(left & old) <= len(numbers) < 2 * len(left)


@pytest.mark.parametrize("drill", DRILLS)
def test_a_drill_refuses_a_cluster_that_survives_no_failure(drill):
    check_targets(read_scenario(drill), snapshot([2, 5, 7], leader=5))
    with pytest.raises(Invalid, match="at least 3 control planes, but the cluster has 2"):
        check_targets(read_scenario(drill), snapshot([2, 5], leader=5))


@pytest.mark.parametrize(
    ("components", "result"),
    [
        (["raftkv-1", "apiserver-1"], "skipped"),
        (["apiserver-1", "scheduler-1"], "inconclusive"),
        ([], "inconclusive"),
    ],
)
def test_leases_are_expected_unless_the_cluster_is_seen_to_have_no_candidate(components, result):
    journal = Journal(Readiness(0.0, "component", name, "ready") for name in components)
    assert Leases().check(journal).result == result
