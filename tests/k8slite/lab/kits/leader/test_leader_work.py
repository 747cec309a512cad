"""Verdicts about what the pods of a Lease-elected controller did."""

import pytest

from k8slite.lab.journal import (
    AppState,
    FaultEnded,
    FaultEvidence,
    FaultStarted,
    LeaseHeld,
    Readiness,
    Step,
)
from k8slite.lab.journal.fault_records import TaskFailed
from k8slite.lab.journal.service_records import ContainerRestarted, PodTerminating
from k8slite.lab.journal.work_records import (
    LEASES,
    InFlight,
    PodProcess,
    PodWrite,
    WorkLogged,
    WorkWatched,
)
from tests.k8slite.lab.journals import RECORDS, judged

A, B = PODS = ("default/ctl-a", "default/ctl-b")
LEASE = "default/lock"
END = max(record.t for record in RECORDS)
NO_OVERLAP = [{"twoLeaders": {"of": "ctl", "max": "0s"}}]
QUICK = [{"failover": {"of": "ctl", "max": "2s"}}]


def times(start, stop=END, every=0.5):
    return [start + n * every for n in range(int((stop - start) / every) + 1)]


def writes(pod, moments, name="default/state", resource="configmaps", status=200):
    return [
        PodWrite(t, t, pod, "update", resource, name.format(n), status)
        for n, t in enumerate(moments)
    ]


def renewals(pod, *span):
    return writes(pod, times(*span), LEASE, LEASES)


def state(t, *leaders, **fields):
    return AppState(t, "ctl", PODS, leaders, **fields)


def fault(kind, target=A, start=4.1, end=8):
    return [
        FaultStarted(start, 9, kind, kind, [target]),
        FaultEvidence(end, 9, ""),
        FaultEnded(end, 9),
    ]


def verdict_on(*records, busy=False, expect=()):
    """Judge a run in which A holds a 3-second Lease until 4 s."""
    first = [WorkWatched(0, "ctl", LEASE, 3, busy), LeaseHeld(0, LEASE, "x", 1), state(0, A)]
    first += [*renewals(A, 0, 4), *(PodProcess(0, pod, "started") for pod in PODS)]
    faults = FaultStarted | FaultEvidence | FaultEnded
    return judged(*first, *records, drop=lambda record: isinstance(record, faults), expect=expect)


def causes(verdict, name="work/ctl"):
    violation = verdict.check(name).violation
    return [diagnosis.cause for diagnosis in violation.diagnoses] if violation else []


TAKEOVER = [state(7), state(7.5, B), LeaseHeld(7.5, LEASE, "y", 2), *renewals(B, 7.5)]
BEFORE = writes(A, times(0, 4))
WORKING = [*TAKEOVER, *BEFORE, *writes(B, times(7.6))]
FROZEN = [*fault("pause"), PodProcess(4.2, A, "frozen"), PodProcess(8.1, A, "resumed")]
CUT_OFF = fault("partition")
RESTARTED = PodProcess(9, A, "started")


@pytest.mark.parametrize(
    ("records", "cause"),
    [
        ([*FROZEN, *writes(A, times(8, 11.5))], "keepsWorking"),
        ([*FROZEN, *writes(A, times(8), status=409)], "keepsWorking"),
        ([*FROZEN, *writes(A, times(8), "default/ctl-a-{}")], "keepsWorking"),
        ([*CUT_OFF, *writes(A, [8.5, 9])], "stopsLate"),
        ([*CUT_OFF, InFlight(7.6, A, 3), *writes(A, [8.5, 9, 9.5])], "stopsLate"),
        (
            [*CUT_OFF, InFlight(7.6, A, 9), *(WorkLogged(t, "ctl", A) for t in (7.6, 7.9))],
            "stopsLate",
        ),
        ([*CUT_OFF, RESTARTED, *writes(A, times(9.5))], "workWithoutLease"),
        ([*CUT_OFF, *(WorkLogged(t, "ctl", B) for t in times(0, 4))], "workWithoutLease"),
        ([*CUT_OFF, *renewals(A, 9.2)], "sharedIdentity"),
        ([*CUT_OFF, *renewals(A, 4.5, 6.5)], "earlyTakeover"),
    ],
)
def test_a_second_worker_fails_with_its_cause(records, cause):
    verdict = verdict_on(*WORKING, *records)
    assert (verdict.result, causes(verdict)) == ("fail", [cause])
    assert verdict.check("leases").result == "pass"


@pytest.mark.parametrize(
    "records",
    [
        pytest.param(writes(A, [14, 14.01, 14.02]), id="one connection delivers late"),
        pytest.param([InFlight(7.6, A, 4), *writes(A, [9, 11, 14])], id="three connections do"),
        pytest.param(writes(A, times(8), resource="events.events.k8s.io"), id="Events"),
        pytest.param(
            writes(A, times(8), resource="tokenreviews.authentication.k8s.io"), id="reviews"
        ),
        pytest.param(writes(A, times(8), "default/ctl-a-status"), id="its own object"),
        pytest.param(writes(A, times(8), status=403), id="denied writes"),
        pytest.param([RESTARTED, *writes(A, times(9.5, 10.5))], id="start-up"),
        pytest.param(
            [*writes(B, [1], "default/peer-1f3"), *writes(A, times(0), "default/peer-9c2")],
            id="what a standby wrote before",
        ),
        pytest.param(
            [*writes(B, [6], "default/rare"), *writes(A, [3, 9, 15], "default/rare")],
            id="what a standby writes rarely",
        ),
    ],
)
def test_a_standby_may_write(records):
    verdict = verdict_on(*WORKING, *CUT_OFF, *records, expect=NO_OVERLAP)
    assert verdict.result == "pass", verdict.headline


def test_writes_after_a_freeze_are_counted_and_fail_only_beyond_a_limit():
    records = [*WORKING, *FROZEN, *writes(A, times(8, 10))]
    verdict = verdict_on(*records)
    assert (verdict.result, "(5 API writes)" in verdict.headline) == ("pass", True)
    assert causes(verdict_on(*records, expect=NO_OVERLAP), "twoLeaders") == ["noticesLate"]


def test_a_skewed_leader_cannot_be_expected_to_stop_in_time():
    assert verdict_on(*WORKING, *fault("skew"), *writes(A, [8.5, 9])).result == "pass"


def test_late_work_that_the_end_of_the_run_cuts_short_is_no_pass():
    late = [
        PodProcess(4.2, A, "frozen"),
        PodProcess(END - 2, A, "resumed"),
        *writes(A, times(END - 2)),
    ]
    assert verdict_on(*WORKING, *CUT_OFF, *late).check("work/ctl").result == "inconclusive"


def test_without_work_only_the_election_is_checked():
    verdict = verdict_on(*TAKEOVER, *CUT_OFF)
    assert (verdict.result, "only its election was checked" in verdict.headline) == ("pass", True)
    assert verdict_on(*TAKEOVER, *CUT_OFF, expect=NO_OVERLAP).result == "inconclusive"
    assert verdict_on(*TAKEOVER, *CUT_OFF, busy=True).result == "inconclusive"


@pytest.mark.parametrize(
    ("work", "busy", "found"),
    [
        (BEFORE, False, ["idleLeader"]),
        (writes(A, [3]), True, ["idleLeader"]),
        ([*BEFORE, *writes(A, times(8, 12))], True, ["idleLeader"]),
        (writes(A, [0.2, 0.5, 0.8, 3.9]), False, []),
        (writes(A, times(0, 2)), False, []),
        ([*BEFORE, Step(0, 4, "run kubectl", kind="run")], False, []),
        ([*BEFORE, *writes(A, times(12))], True, []),
        ([*BEFORE, *writes(A, times(12), status=409)], True, ["idleLeader"]),
        ([*BEFORE, *writes(A, times(12), status=500)], True, ["idleLeader"]),
    ],
)
def test_an_idle_leader_fails_only_if_it_must_have_had_work(work, busy, found):
    verdict = verdict_on(*fault("kill", "apiserver-1"), *renewals(A, 4.5), *work, busy=busy)
    assert causes(verdict) == found


@pytest.mark.parametrize(("exited", "is_reported"), [(6.5, False), (4.3, True)])
def test_exiting_is_right_once_the_renewals_have_failed(exited, is_reported):
    restart = [PodProcess(exited, A, "stopped"), RESTARTED, ContainerRestarted(9.2, A, "c", 1)]
    assert (
        "exited with code 1" in verdict_on(*WORKING, *CUT_OFF, *restart).headline
    ) == is_reported


def test_a_failover_is_listed_once_and_can_be_limited_by_either_name():
    expect = [{"failover": {"of": LEASE, "max": "2s"}}]
    verdict = verdict_on(*WORKING, *CUT_OFF, expect=expect)
    assert [round(f.total, 1) for f in verdict.failovers if f.role in ("ctl", LEASE)] == [3.4]
    assert causes(verdict, "failover") == ["longLease"]


def test_a_lease_that_was_not_released_is_named():
    records = [*WORKING, *fault("maintenance"), PodTerminating(4.1, A), state(4.3)]
    assert "without releasing the Lease" in verdict_on(*records).headline
    assert causes(verdict_on(*records, expect=QUICK), "failover") == ["leaseNotReleased"]


@pytest.mark.parametrize(
    ("node_of_b", "cause"), [("node-1", "sameNode"), ("node-2", "standbyIdle")]
)
def test_a_missing_takeover_is_blamed_on_a_standby_only_if_it_ran(node_of_b, cause):
    places = [
        Readiness(0, "pod", A, "ready", "", "node-1"),
        Readiness(0, "pod", B, "ready", "", node_of_b),
    ]
    verdict = verdict_on(*places, *fault("kill", "node-1", end=15), state(4.3), expect=QUICK)
    assert causes(verdict, "failover") == [cause]


@pytest.mark.parametrize(("ready", "found"), [([A], ["readyOnlyAsLeader"]), (PODS, [])])
def test_a_rollout_is_stuck_if_only_leaders_get_ready(ready, found):
    task = FaultStarted(1, 9, "maintenance", "maintenance rolling-restart", [A])
    task = task._replace(step={"maintenance": {"task": "rolling-restart"}})
    records = [task, FaultEnded(16, 9), TaskFailed(16, 9, "it did not end"), *renewals(A, 4.5)]
    assert (
        causes(verdict_on(*records, *(Readiness(0, "pod", pod, "ready") for pod in ready))) == found
    )


def test_takeovers_that_the_watch_has_missed_are_no_shared_identity():
    unseen = [*renewals(B, 7.5, 8), *renewals(A, 11.5)]
    assert causes(verdict_on(*fault("kill", "apiserver-1"), *unseen)) == []
