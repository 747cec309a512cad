"""`leaderSurvives` tells at which fault, or at which latency, a leader gave up."""

import pytest

from k8slite.lab.journal import AppState, FaultEnded, FaultStarted, Journal, Note, Phase
from k8slite.lab.journal.verdict import Result
from k8slite.lab.journal.work_records import (
    LEASES,
    LeaseUpdated,
    PodProcess,
    PodWrite,
    WorkWatched,
)
from k8slite.lab.kits.leader.limits import LeaderSurvives

A = "x/ctl-a"
END = 70
STEPS = {1: (7, 10), 2: (10, 20), 3: (20, 30), 5: (30, 40)}
"""When each latency is in force. The Lease lasts 10 seconds."""


def journal_of(until=END, *, more=(), is_slowed=True):
    """The leader renews a second after each answer, and makes its last attempt before `until`."""
    records = [WorkWatched(0, "ctl", "x/lock", 10), Phase(0, "steps"), Note(END, "")]
    records += [AppState(0, "ctl", [A], [A]), PodProcess(0, A, "started"), *more]
    for by, (start, end) in STEPS.items():
        step = {"stall-leases": {"target": f"pod:{A}", "by": f"{by}s"}}
        records.append(FaultStarted(start, by, "stall-leases", f"slow {by}", [A], f"by-{by}", step))
        records.append(FaultEnded(end, by))
    t = 0.5
    while t < until:
        latencies = (by for by, (start, end) in STEPS.items() if start <= t < end and is_slowed)
        end = t + next(latencies, 0)
        records.append(PodWrite(t, end, A, "update", LEASES, "x/lock"))
        records.append(LeaseUpdated(t, end, "x/lock", "a", 10, pod=A))
        t = end + 1
    return Journal(records)


def checked(journal, **options):
    return LeaderSurvives(of="ctl", faults=["by-1", "by-2"], **options).check(journal)


def latencies(check):
    measured = {found.name: found.value for found in check.measurements}
    return measured["latency survived"], measured.get("latency not survived")


@pytest.mark.parametrize(
    ("exited", "result", "survived", "fatal"),
    [(8, "fail", 0, 1), (19, "fail", 1, 2), (22, "pass", 2, 3), (37, "pass", 3, 5)],
)
def test_a_leader_that_exits_has_survived_only_the_earlier_steps(exited, result, survived, fatal):
    check = checked(journal_of(exited, more=[PodProcess(exited, A, "stopped")]))
    assert (check.result, latencies(check)) == (result, (survived, fatal))


def test_a_leader_that_outlasts_every_step_has_no_fatal_latency():
    check = checked(journal_of())
    assert (check.result, latencies(check)) == (Result.PASS, (5, None))


def test_a_restart_that_renews_before_the_expiry_is_a_loss_too():
    check = checked(journal_of(more=[PodProcess(14, A, "started")]))
    assert check.result is Result.FAIL
    assert "gave up leading when Lease writes took 2s" in check.text
    assert "--leader-elect-renew-deadline" in check.violation.diagnoses[0].fix


def test_a_leader_that_silently_stops_renewing_gave_up_then_and_not_at_the_expiry():
    assert checked(journal_of(14)).result is Result.FAIL


def test_a_fault_that_slowed_no_renewal_proves_nothing():
    assert checked(journal_of(is_slowed=False)).result is Result.INCONCLUSIVE


def test_a_loss_is_only_noted_unless_survival_is_required():
    check = checked(journal_of(14), required=False)
    assert (check.result, "gave up leading" in check.caveat) == (Result.PASS, True)


@pytest.mark.parametrize(
    ("pause", "result"),
    [
        (range(12, 41), "fail"),
        (range(32, 45), "pass"),
        (range(12, 17), "pass"),
        (range(12, END), "pass"),
    ],
    ids=["early", "at a high latency", "waits for a renewal", "its work is finished"],
)
def test_a_leader_that_suspends_its_work_has_given_up_although_it_renews(pause, result):
    work = [PodWrite(t, t, A, "patch", "widgets", "x/w") for t in range(END) if t not in pause]
    assert checked(journal_of(more=work)).result == result


def test_a_latency_is_required_only_up_to_a_share_of_the_observed_lease():
    journal = journal_of(14)
    assert checked(journal, max_latency=0.2).result is Result.FAIL
    assert checked(journal, max_latency=0.1).result is Result.PASS


def test_a_default_duration_is_not_shown_as_the_leases_own():
    check = checked(journal_of(14, more=[WorkWatched(1, "ctl", "x/lock")]))
    assert "an assumed Lease of 15s" in check.text
    assert "suit this Lease" not in check.violation.diagnoses[0].fix
