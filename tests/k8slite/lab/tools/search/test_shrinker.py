"""Shrinking finds the faults that matter, also when a failure comes only now and then."""

import functools
import random

import attrs
import pytest

from k8slite.lab.journal.verdict import Result
from k8slite.lab.tools.search.findings import finding_words
from k8slite.lab.tools.search.planned_fault import PlannedFault
from k8slite.lab.tools.search.schedule import Schedule
from k8slite.lab.tools.search.shrinker import tries_needed
from k8slite.lab.tools.search.trials import NOT_RECOVERED, ViolationKind
from tests.k8slite.lab.tools.search import models
from tests.k8slite.lab.tools.search.models import in_order, trial, trials

pytestmark = pytest.mark.simulated

NEEDS = ((["pause", "partition"], ["follower", "followers", "majority"]), (["kill"], ["leader"]))


@functools.cache
def failing():
    whole = [each.schedule for seed in range(20) for each in trials(seed, 7)[4:]]
    long = [each.without([fault.id for fault in each.faults[14:]]) for each in whole]
    return [schedule for schedule in long if in_order(schedule, *NEEDS)]


@pytest.fixture(params=[1, 3], ids=["alone", "three at once"])
def shrunk(request):
    def shrink(schedule, fails, seconds=1e6):
        first = trial(schedule, True)
        return models.shrunk(first, lambda each: trial(each, fails(each)), seconds, request.param)

    return shrink


@pytest.mark.long
@pytest.mark.sampled(1)
@pytest.mark.parametrize("chance", [1.0, 0.5])
def test_only_the_faults_that_matter_are_left(chance, shrunk):
    rng, sizes = random.Random(0), []
    for schedule in failing():
        failure = shrunk(schedule, lambda s: in_order(s, *NEEDS) and rng.random() < chance)
        assert in_order(failure.best.schedule, *NEEDS)
        assert failure.is_minimal or failure.rate()[0] < 2
        assert failure.rate()[1] >= 5
        sizes.append(len(failure.best.schedule.faults))
    assert len(sizes) >= 5
    assert sizes.count(2) >= len(sizes) * (1 if chance == 1 else 0.7)


def test_targets_are_narrowed_and_times_shortened(shrunk):
    wide = PlannedFault(id=1, kind="pause", group="db", role="all", hold=16, gap=17)
    failure = shrunk(Schedule(2, (wide,)), lambda s: any(each.hold > 3 for each in s.faults))
    (fault,) = failure.best.schedule.faults
    assert fault.role == "leader"
    assert 3 < fault.hold < 6
    assert failure.rate() == (5, 5)


@pytest.mark.long
def test_another_kind_of_violation_does_not_count():
    first = trial(failing()[0], True)

    def run(schedule):
        return trial(
            schedule,
            True,
            kind=first.kinds[0] if in_order(schedule, *NEEDS) else ViolationKind("x"),
        )

    assert in_order(models.shrunk(first, run).best.schedule, *NEEDS)


def test_a_loss_in_a_shorter_schedule_replaces_a_failure_to_recover():
    first = trial(failing()[0], True, kind=ViolationKind(NOT_RECOVERED))
    failure = models.shrunk(first, lambda each: trial(each, in_order(each, *NEEDS)))
    assert finding_words("db", failure, False).startswith("db loses writes if ")
    assert (len(failure.best.schedule.faults), failure.rate()) == (2, (5, 5))


def test_a_failure_that_never_comes_again_is_kept_and_called_so(shrunk):
    failure = shrunk(failing()[0], lambda schedule: False, 900)
    assert failure.best == failure.first
    assert "failed once but not in 5 reruns, so check its journal" in finding_words(
        "db", failure, False
    )


def test_the_limit_holds_and_leaves_time_to_measure_the_rate(shrunk):
    for schedule in failing():
        failure = shrunk(schedule, lambda s: in_order(s, *NEEDS), 300)
        assert sum(each.elapsed for each in failure.attempts[:-3]) <= 300
        assert failure.rate()[1] >= 2


@pytest.mark.long
def test_a_run_that_shows_nothing_does_not_clear_a_schedule():
    seen = set()

    def run(schedule):
        is_new = schedule not in seen
        seen.add(schedule)
        done = trial(schedule, in_order(schedule, *NEEDS) and not is_new)
        return attrs.evolve(done, result=Result.INCONCLUSIVE) if is_new else done

    failure = models.shrunk(trial(failing()[0], True), run)
    assert (len(failure.best.schedule.faults), failure.rate()) == (2, (5, 5))


def test_rare_failures_need_more_passes():
    assert [tries_needed(failed, 10) for failed in (10, 5, 1)] == [2, 6, 12]
