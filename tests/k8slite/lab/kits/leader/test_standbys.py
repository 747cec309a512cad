"""Standbys must go on competing and must not work, and a leader's work must resume in time."""

import random

import pytest

from k8slite.lab.journal import AppState, End, Health, Journal, Note, Phase, Readiness
from k8slite.lab.journal.leadership.work import work_of
from k8slite.lab.journal.service_records import PodTerminating
from k8slite.lab.journal.work_records import LeaseRead, PodProcess, WorkWatched
from k8slite.lab.kits.leader.checks import ApplicationLeader
from k8slite.lab.kits.leader.limits import WorkGap
from k8slite.lab.kits.leader.standbys import unless_outsider_led
from k8slite.lab.kits.leader.work import LeaderWork, why_unsettled
from tests.k8slite.lab.kits.leader import test_late_work as late
from tests.k8slite.lab.kits.leader.test_late_work import A, B, C, fault, holding, work

OUTAGE = fault("kill", "apiserver-1", 20, 25)
"""With a 10-second Lease, a standby then gets 20 seconds, and 5 more for its backoff."""


def polls(pod, start, stop, lease="x/lock"):
    return [LeaseRead(t, t, pod, lease) for t in range(start, stop + 1, 2)]


def story(*groups, end=80):
    """A leads throughout, beside its standby B."""
    records = [WorkWatched(0, "ctl", "x/lock", 10), Phase(0, "steps"), Note(end, "")]
    records += [PodProcess(0, A, "started"), PodProcess(0, B, "started")]
    records += [AppState(0, "ctl", (A, B), [A]), *holding(A, 0, end), *work(A, 0, end)]
    return Journal([*records, *(record for group in groups for record in group)])


def outcome(journal):
    (check,) = LeaderWork().check(journal)
    causes = [found.cause for found in check.violation.diagnoses] if check.violation else []
    return " ".join(causes) or check.result.value


@pytest.mark.parametrize(
    ("records", "result"),
    [
        ([], "standbyQuit"),
        (polls(B, 26, 80), "pass"),
        (polls(B, 48, 80), "pass"),
        (polls(B, 52, 80), "standbyQuit"),
        (polls(B, 26, 40), "standbyQuit"),
        (polls(B, 26, 80, "x/other"), "standbyQuit"),
        ([PodTerminating(30, B)], "pass"),
        ([PodProcess(30, B, "stopped")], "pass"),
        ([PodProcess(60, B, "stopped")], "standbyQuit"),
        ([PodProcess(30, B, "frozen")], "pass"),
        ([AppState(30, "ctl", (A,), [A])], "pass"),
        ([Health(21, ["down"]), Health(75)], "pass"),
        ([PodProcess(60, B, "started"), *polls(B, 62, 80)], "pass"),
        ([PodProcess(30, B, "started"), *polls(B, 76, 80)], "pass"),
        ([PodProcess(30, B, "started")], "inconclusive"),
        (polls(B, 26, 66), "inconclusive"),
    ],
)
def test_a_standby_must_ask_for_the_lease_again_after_a_fault(records, result):
    assert outcome(story(OUTAGE, polls(B, 0, 20), records)) == result


def test_a_former_leader_that_stops_competing_fails_although_its_successor_works():
    others = [*late.SUCCESSOR, *polls(B, 0, 20), *polls(C, 0, 110), *holding(B, 81, 110)]
    others += work(B, 80, 110)
    assert late.outcome(others) == "leftElection"
    assert late.outcome(others, polls(A, 42, 110)) == "pass"


@pytest.mark.parametrize("reads", [[], [0], [0, 0.5, 1], [0, 12, 26]])
def test_a_standby_that_may_watch_the_lease_is_not_accused_but_named(reads):
    seen = [LeaseRead(0, 0, A, "x/lock"), *(LeaseRead(t, t, B, "x/") for t in reads)]
    journal = story(OUTAGE, seen)
    (check,) = LeaderWork().check(journal)
    assert check.result == "pass"
    assert "unknown whether ctl-b would take over" in check.notes[0]
    assert why_unsettled(work_of(journal)["ctl"]) == ""


@pytest.mark.parametrize(
    ("last", "end", "waits"),
    [(20, 26, True), (26, 27, True), (28, 29, False), (28, 36, True), (20, 51, False)],
    ids=["silent", "a stale request", "back", "silent again", "it has failed"],
)
def test_the_runner_waits_until_each_standby_can_be_judged(last, end, waits):
    journal = story(OUTAGE, polls(B, 0, 20), polls(B, 26, last), end=end)
    assert bool(why_unsettled(work_of(journal)["ctl"])) == waits


@pytest.mark.parametrize(
    ("last", "words"), [(70, ""), (20, "while the cluster is unhealthy (down)")]
)
def test_a_standby_is_not_blamed_for_an_unhealthy_cluster(last, words):
    journal = story(OUTAGE, polls(B, 0, 20), polls(B, 26, last), [Health(21, ["down"])], end=71)
    assert why_unsettled(work_of(journal)["ctl"]).removeprefix("ctl-b cannot be judged ") == words


@pytest.mark.parametrize("seed", range(20))
def test_a_standby_with_jitter_and_exponential_backoff_passes_until_it_quits(seed):
    rng = random.Random(seed)
    stop = 20 + rng.uniform(1, 25)
    retry = rng.uniform(0.3, 2)
    reads = []
    t, failures = 0.0, 0
    while t < 120:
        failures = failures + 1 if 20 <= t < stop else 0
        reads += [] if failures else [LeaseRead(t, t, B, "x/lock")]
        t += retry * (2**failures if failures else rng.uniform(1, 2.2))
    outage = fault("kill", "apiserver-1", 20, stop)
    assert outcome(story(outage, reads, end=120)) == "pass"
    assert outcome(story(outage, [r for r in reads if r.t < 20], end=120)) == "standbyQuit"


@pytest.mark.parametrize(("successor", "result"), [([], "fail"), (holding(C, 42), "inconclusive")])
def test_a_successor_outside_the_selector_is_not_taken_for_a_missing_leader(successor, result):
    records = [
        WorkWatched(0, "ctl", "x/lock", 10),
        AppState(0, "ctl", (A,), [A]),
        *holding(A, 0, 20),
    ]
    records += [*OUTAGE, AppState(30, "ctl", (A,)), Phase(30, "recovery"), End(80)]
    journal = Journal([*records, *successor])
    (check,) = ApplicationLeader().check(journal)
    assert unless_outsider_led(check, journal).result == result


ONE_WRITE = work(C, 50, 51)


@pytest.mark.parametrize(
    ("records", "result"),
    [
        ([], "workWithoutLease"),
        ([PodProcess(45, C, "started")], "pass"),
        ([PodProcess(30, C, "started")], "workWithoutLease"),
        ([PodProcess(30, C, "started"), Readiness(48, "pod", C, "ready")], "pass"),
        ([PodProcess(30, C, "started"), *polls(B, 0, 0), *polls(C, 48, 48)], "pass"),
        ([PodProcess(30, C, "started"), *polls(C, 32, 80)], "workWithoutLease"),
        ([PodTerminating(50, C)], "worksAtShutdown"),
        ([PodProcess(45, C, "started"), PodTerminating(51, C)], "worksAtShutdown"),
        ([PodTerminating(40, C), PodProcess(45, C, "started")], "pass"),
    ],
)
def test_a_write_counts_as_start_up_only_while_the_process_is_starting(records, result):
    assert late.outcome(late.SUCCESSOR, ONE_WRITE, records) == result


def test_a_write_at_shutdown_is_no_standbys_routine_if_otherwise_only_leaders_make_it():
    goodbye = [PodTerminating(50, C), *work(C, 50, 51, "secrets")]
    assert late.outcome(late.SUCCESSOR, goodbye) == "pass"
    assert late.outcome(late.SUCCESSOR, goodbye, work(B, 23, 24, "secrets")) == "worksAtShutdown"
    both = [PodTerminating(70, B), *work(B, 70, 71, "secrets")]
    assert late.outcome(late.SUCCESSOR, goodbye, both) == "pass"


def warming_up(until):
    return [AppState(22, "ctl", late.PODS, [B]), *holding(B, 22), *work(B, until)]


@pytest.mark.parametrize(
    ("records", "gap", "causes"),
    [
        (warming_up(22), 13, ["longLease"]),
        (warming_up(62), 53, ["slowWarmUp"]),
        ([*warming_up(62), *work(A, 25, 60)], 53, ["slowWarmUp"]),
        ([*warming_up(62), *(w._replace(status=409) for w in work(B, 22, 62))], 53, ["slowWarmUp"]),
    ],
    ids=["election", "warm-up", "late work does not count", "failed writes do not count"],
)
def test_the_time_without_work_is_measured_and_can_be_limited(records, gap, causes):
    measured = {found.name: found.value for found in late.checked(records).measurements}
    assert measured["time without work"] == gap
    journal = late.journal_of(records)
    assert WorkGap(of="ctl", longest=gap + 1).check(journal).result == "pass"
    failed = WorkGap(of="ctl", longest=gap - 1).check(journal)
    assert [found.cause for found in failed.violation.diagnoses] == causes


def test_a_leader_that_may_have_nothing_to_do_has_no_time_without_work():
    records = [WorkWatched(0, "ctl", "x/lock", 10), Phase(0, "steps"), *OUTAGE]
    records += [AppState(0, "ctl", (A,), [A]), *holding(A, 0), *work(A, 3, 4), *work(A, 70, 71)]
    limit = WorkGap(of="ctl", longest=5)
    assert limit.check(Journal(records)).result == "inconclusive"
    busy = WorkWatched(1, "ctl", "x/lock", 10, busy=True)
    assert limit.check(Journal([*records, busy])).result == "fail"
