"""A lack of CPU time excuses only the part of a failure that it can have caused."""

import itertools
import random
from collections import Counter

import pytest

from k8slite.lab.checkers.starvation import unless_starved, was_starved
from k8slite.lab.journal import Health, Journal, LoadStarted, Note, Op, Phase, ProcessorTime, Step
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.fault_records import NeverServed
from k8slite.lab.journal.verdict import Cause, Check, Measurement, Result, Subject, Violation

STEPS, RECOVERY, END = 20, 80, 100
ALWAYS = range(END)


def journal_of(starved, *records, ran=0.5, waited=2.0, groups=("cluster",)):
    """In the `starved` seconds, processes wait for a CPU."""
    samples = [
        ProcessorTime(t, t + 1, group, ran, waited if t in starved else 0.0, 0.9)
        for t in range(END)
        for group in groups
    ]
    phases = [Phase(STEPS, "steps"), Phase(RECOVERY, "recovery"), Note(END, "")]
    return Journal([*samples, *phases, *records])


def failed(t, *measurements, diagnoses=(), requests=(), **fields):
    violation = Violation(t, "late", diagnoses=diagnoses, requests=requests)
    return Check("a", Result.FAIL, "late", measurements, violation, **{"timed": True, **fields})


def is_excused(check, journal):
    result = unless_starved(check, journal)
    assert result == check or (result.result, result.cause) == (Result.INCONCLUSIVE, Cause.STARVED)
    return result != check


def random_seconds(rng):
    start = rng.randrange(END)
    return set(ALWAYS) & set(range(start - rng.randrange(30), start + rng.randrange(30)))


def test_a_long_wait_is_excused_only_by_the_waiting_for_a_cpu_within_it():
    seen = Counter()
    for seed in range(400):
        rng = random.Random(seed)
        starved, waited = random_seconds(rng), rng.choice([2.0, 20.0])
        start, limit = rng.randrange(20, 60), rng.choice([0.25, 2, 5])
        value = limit + rng.choice([1, 3, 8, 30])
        lost = waited * sum(start - 1 < t < start + value for t in starved)
        slowdown = 1 + waited / 0.5
        limits = (value <= limit + lost, value <= max(limit, 1) * slowdown)
        check = failed(start + limit, Measurement("gap", value, "seconds", limit))
        assert is_excused(check, journal_of(starved, waited=waited)) == all(limits), seed
        seen[limits] += 1
    assert len(seen) == 4


def test_only_as_many_errors_are_excused_as_requests_fell_into_starvation():
    seen = Counter()
    for seed in range(300):
        rng = random.Random(seed)
        starved, t = random_seconds(rng), rng.randrange(STEPS, RECOVERY)
        excess, at_least = rng.choice([0.03, 0.13, 0.33]), rng.random() < 0.5
        missed = Measurement(
            "errors", 0.5 + (-excess if at_least else excess), "share", 0.5, at_least
        )
        journal = journal_of(starved, groups=rng.choice([["runner"], ["cluster", "runner"]]))
        expected = sum(second >= t - 10 for second in starved) >= excess * (END - STEPS)
        assert is_excused(failed(t, missed), journal) == expected, seed
        seen[expected] += 1
    assert min(seen[True], seen[False]) > 50


def test_every_missed_limit_needs_its_own_excuse():
    slight, gross = (Measurement("gap", value, "seconds", 1) for value in (2, 50))
    kept, count = Measurement("gap", 50, "seconds", 60), Measurement("errors", 9, "count", 0)
    for measurements in itertools.permutations([slight, gross, kept, count], 3):
        assert is_excused(failed(30, *measurements), journal_of(ALWAYS)) == (
            gross not in measurements
        )


@pytest.mark.parametrize(("name", "expected"), [("p99", True), ("max", False)])
def test_only_a_percentile_is_excused_by_starvation_after_its_first_slow_request(name, expected):
    check = failed(30, Measurement(name, 2, "seconds", 1))
    assert is_excused(check, journal_of(range(50, 80))) == expected
    assert not is_excused(check, journal_of(range(50, 53)))


@pytest.mark.parametrize("fields", [{"timed": False}, {"cause": Cause.BROKEN}])
def test_a_failure_that_is_not_about_time_is_never_excused(fields):
    for measurements in ([], [Measurement("gap", 2, "seconds", 1)]):
        assert is_excused(failed(30, *measurements), journal_of(ALWAYS))
        assert not is_excused(failed(30, *measurements, **fields), journal_of(ALWAYS))


@pytest.mark.parametrize("unit", ["share", "seconds"])
@pytest.mark.parametrize("depends_on_speed", [False, True])
@pytest.mark.parametrize("explained", [1, 2, 3, 10])
def test_errors_with_a_cause_of_their_own_fail_if_they_alone_exceed_the_limit(
    explained, depends_on_speed, unit
):
    # The requests of one cause count together, whichever workloads they reached.
    counts = [("a", 1, "web"), ("b", explained - 1, "web"), ("b", 1, "db")]
    causes = [Diagnosis(cause, "", "", depends_on_speed, *rest) for cause, *rest in counts]
    check = failed(30, Measurement("a", 0.5, unit, 0.125), diagnoses=causes, requests=[None] * 10)
    fails = unit == "share" and not depends_on_speed and explained >= 3
    assert is_excused(check, journal_of(ALWAYS)) != fails


@pytest.mark.parametrize("subject", [Subject.APPLICATION, Subject.CONTROL_PLANE])
@pytest.mark.parametrize("is_healthy", [False, True])
@pytest.mark.parametrize(
    ("t", "records", "was_long"),
    [
        (50, [], False),
        (RECOVERY, [], True),
        (50, [NeverServed(21, 50)], False),
        (50, [NeverServed(20, 50)], True),
        (50, [Step(1, 49, "wait", "late", Cause.TIMEOUT)], False),
    ],
)
def test_an_application_that_had_long_enough_on_a_healthy_cluster_fails(
    t, records, was_long, is_healthy, subject
):
    health = [Health(0, ["down"] * is_healthy), Health(40, ["down"] * (not is_healthy))]
    check = failed(t, subject=subject, cause=Cause.TIMEOUT)
    fails = was_long and is_healthy and subject is Subject.APPLICATION
    assert is_excused(check, journal_of(ALWAYS, *health, *records)) != fails
    assert not is_excused(
        check, journal_of([*range(t - 10), *range(t - 1, END)], *health, *records)
    )


@pytest.mark.parametrize("free_seconds", [0, 29, 30, 50])
def test_a_wait_step_fails_only_if_it_had_long_enough_with_a_free_cpu(free_seconds):
    # Its condition can be about speed itself, such as that no latency alert fires.
    wait = Step(10, 70, "wait", "late", Cause.TIMEOUT)
    journal = journal_of(range(10 + free_seconds, END), Health(0), wait)
    check = failed(70, subject=Subject.APPLICATION, cause=Cause.TIMEOUT)
    assert is_excused(check, journal) == (free_seconds < 30)


@pytest.mark.parametrize("kind", ["http", "api"])
@pytest.mark.parametrize("late", [[], ["fail"], ["fail", "unknown"], ["fail", "ok"]])
@pytest.mark.parametrize("problems", [[], ["down"]])
def test_an_application_that_never_answers_again_is_not_excused(problems, late, kind):
    outcomes = enumerate(["ok", *late], RECOVERY + 1)
    ops = [Op(t, t, t, "a", "request", outcome) for t, outcome in outcomes]
    records = [LoadStarted(0, "a", kind), Health(0), Health(RECOVERY + 2, problems), *ops]
    is_dead = kind == "http" and bool(late) and "ok" not in late and not problems
    check = failed(30, Measurement("gap", 2, "seconds", 1))
    assert is_excused(check, journal_of(ALWAYS, *records)) != is_dead


@pytest.mark.parametrize("seconds", [10, 11])
@pytest.mark.parametrize("cause", [None, Cause.BAD_CLIENT])
@pytest.mark.parametrize("name", ["baseline", "load", "set"])
def test_starvation_is_blamed_for_a_missing_baseline_unless_the_client_is_wrong(
    name, cause, seconds
):
    journal = journal_of(range(seconds))
    assert was_starved(journal) == (seconds > 10)
    check = Check(name, Result.INCONCLUSIVE, "no answer", cause=cause)
    assert is_excused(check, journal) == (seconds > 10 and name != "set" and not cause)


@pytest.mark.parametrize("has_begun", [False, True])
@pytest.mark.parametrize("cause", [Cause.BROKEN, Cause.TIMEOUT])
def test_starvation_is_not_blamed_for_a_setup_that_is_broken(cause, has_begun):
    records = [*journal_of(ALWAYS).of(ProcessorTime), Step(0, END, "not ready", "error", cause)]
    journal = Journal(records + [Phase(STEPS, "steps")] * has_begun)
    check = Check("baseline", Result.INCONCLUSIVE, "no answer")
    assert is_excused(check, journal) == (has_begun or cause is Cause.TIMEOUT)
