"""The search names the true cause of model services, and says only what its runs have shown."""

import random

import attrs
import pytest

from k8slite.lab.journal.verdict import Result
from k8slite.lab.tools.search import candidates
from k8slite.lab.tools.search.findings import finding_words
from k8slite.lab.tools.search.planned_fault import PlannedFault, Seen
from k8slite.lab.tools.search.schedule import Schedule
from k8slite.lab.tools.search.shrinker import Failure, Shrinker, miss_chance
from k8slite.lab.tools.search.space import Group, Space
from k8slite.lab.tools.search.trials import NOT_RECOVERED, ViolationKind
from tests.k8slite.lab.tools.search import services
from tests.k8slite.lab.tools.search.models import trial, trials

pytestmark = pytest.mark.simulated

SEEDS = 30


def fault(id_, kind, role, **more):
    return PlannedFault(id=id_, kind=kind, group="db", role=role, hold=1.0, gap=3.0, **more)


@pytest.mark.long
@pytest.mark.sampled(2)
@pytest.mark.slow
@pytest.mark.parametrize("name", services.BUGS)
def test_no_finding_names_an_innocent_fault_or_omits_a_needed_one(name):
    grades = services.grades(name, SEEDS)
    if name == "no bug":
        assert grades == {"nothing found": SEEDS}
        return
    assert grades["right"] >= 0.75 * SEEDS, grades
    if services.BUGS[name].chance == 1:
        assert set(grades) <= {"right", "nothing found"}
    assert not grades["omits a needed fault"]
    assert grades["names an innocent fault"] <= 0.05 * SEEDS


def test_the_model_notices_a_shrinker_whose_controls_are_shorter(monkeypatch):
    monkeypatch.setattr(candidates, "load_seconds", lambda run: 0.0)
    assert services.grades("duration", 3)["names an innocent fault"]


def test_a_bug_of_one_pod_is_told_by_its_name():
    failures = [services.search(services.BUGS["one pod"], seed) for seed in range(6)]
    sentences = {finding_words("db", each, False) for each in failures if each}
    assert sentences == {"db loses writes if db-2 is killed. This failed 5 of 5 runs"}


def test_the_chance_of_a_miss_is_as_stated():
    rng, cleared = random.Random(0), []
    for rate in (rng.random() for _ in range(60_000)):
        if all(rng.random() < rate for _ in range(5)):
            cleared.append(all(rng.random() > rate for _ in range(2)))
    assert sum(cleared) / len(cleared) == pytest.approx(miss_chance(5, 5, 2), rel=0.15)


def test_the_run_that_was_picked_counts_for_nothing():
    first = trial(Schedule(1, (fault(1, "kill", "leader"),)), True)
    assert finding_words("db", Failure(first, first), False).endswith(
        "This failed once and was not rerun. No run has confirmed that the fault is the cause"
    )


def test_a_sentence_names_the_right_pod_and_only_elections_that_were_seen():
    first, pause = fault(1, "kill", "leader", patience=9), fault(2, "pause", "follower")
    again = Schedule(1, (first, pause, fault(3, "kill", "leader", same_as=1)))
    assert again.words().endswith("and then the pod of the first fault is killed")
    twice = Schedule(1, (first, fault(2, "pause", "leader")))
    for second, who in (("db-0", "the leader"), ("db-1", "the new leader")):
        seen = [Seen(0, 1, True, members=("db-0",)), Seen(3, 4, True, members=(second,))]
        assert twice.words((), seen).endswith(f"and then {who} is paused")


def test_only_the_kinds_that_were_asked_for_are_drawn():
    ran = trials(0, 8, Space((Group("raft", ("lose-disk",), 3, has_leader=True),)))
    assert [[f.kind for f in each.schedule.faults] for each in ran] == [["lose-disk"]] * 8


@pytest.mark.parametrize("slow_seconds", [0, 40])
def test_short_waits_guide_the_shrinking_and_only_a_whole_one_proves(slow_seconds):
    """A kill after a pause is fatal. A kill alone may make the recovery slow."""

    def run(schedule):
        kinds = [each.kind for each in schedule.faults if each.kind != "delay"]
        needs = {("pause", "kill"): 1e9, ("kill",): slow_seconds}.get(tuple(kinds), 0)
        done = trial(
            schedule, needs > (schedule.short_wait or 120), kind=ViolationKind(NOT_RECOVERED), at=99
        )
        if done.kinds and schedule.short_wait:
            return attrs.evolve(done, result=Result.INCONCLUSIVE)
        return attrs.evolve(done, recovery_seconds=needs)

    kinds = enumerate(["delay", "pause", "delay", "kill"], 1)
    first = run(Schedule(1, tuple(fault(*each, "leader") for each in kinds)))
    failure, shrinker = Failure(first, first), Shrinker(1e6, short_wait=6)
    while schedule := shrinker.next(failure, [], 1):
        failure = shrinker.after(failure, run(schedule))
        assert "pause" in [each.kind for each in failure.proven().best.schedule.faults]
    assert [each.kind for each in failure.proven().best.schedule.faults] == ["pause", "kill"]
    assert sum(each.result is Result.FAIL for each in failure.attempts) == 1
    assert finding_words("db", failure, False).endswith("(4 with a shorter recoveryTimeout)")


def test_a_loss_is_shrunk_although_its_fault_can_also_keep_the_program_down():
    """A kill damages the log, and fatally so in the first seconds. Each recovery takes 20 s."""

    def run(schedule):
        is_damaged = "kill" in [each.kind for each in schedule.faults]
        is_early = is_damaged and schedule.faults[0].kind == "kill" and schedule.lead < 3
        if 0 < schedule.short_wait < 20 or is_early:
            down = trial(schedule, True, kind=ViolationKind(NOT_RECOVERED))
            return attrs.evolve(down, result=Result.INCONCLUSIVE) if schedule.short_wait else down
        return attrs.evolve(trial(schedule, is_damaged), recovery_seconds=20)

    kinds = enumerate(["delay", "pause", "kill", "delay"], 1)
    first = run(Schedule(1, tuple(fault(*each, "leader") for each in kinds)))
    failure, shrinker = Failure(first, first), Shrinker(1e6, short_wait=6)
    while schedule := shrinker.next(failure, [], 1):
        assert schedule.short_wait
        failure = shrinker.after(failure, run(schedule))
    assert finding_words("db", failure, False).startswith(
        "db loses writes if the leader is killed."
    )
