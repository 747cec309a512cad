"""A handover loses no work and no traffic, and a slow start is no failure."""

import pytest

from k8slite.lab.journal import AppState, FaultStarted, LoadStarted, Op, Readiness
from k8slite.lab.journal.leadership.work import work_of
from k8slite.lab.journal.service_records import ObjectSettings, PodSettings
from k8slite.lab.journal.work_records import (
    LeaderService,
    LeaseRead,
    PodProcess,
    PodWrite,
    WorkItem,
    WorkWatched,
)
from k8slite.lab.kits.leader.causes import why_no_leader
from k8slite.lab.kits.leader.work import still_starting
from tests.k8slite.lab.kits.leader.test_late_work import (
    END,
    SUCCESSOR,
    A,
    B,
    checked,
    holding,
    journal_of,
    notes,
    outcome,
)

BEFORE, GAP, AFTER = range(10), range(11, 22), range(23, 70)


def created(times, name="job", has_dependents=False):
    return [WorkItem(END, "ctl", "widgets", f"x/{name}-{t}", t, has_dependents) for t in times]


def handled(times, verb="patch"):
    """A handles what was created before the fault at once, and B the rest after its election."""
    moments = {t: t + 0.1 if t in BEFORE else max(t, 22) + 0.1 for t in times}
    return [
        PodWrite(at, at, A if t in BEFORE else B, verb, "widgets/status", f"x/job-{t}")
        for t, at in moments.items()
    ]


EVERY = [*BEFORE, *GAP, *AFTER]
OTHERS = [*BEFORE, *AFTER]


@pytest.mark.parametrize(
    ("records", "result"),
    [
        ([*created(EVERY), *handled(EVERY)], "pass"),
        ([*created(EVERY), *handled(OTHERS)], "missesWork"),
        ([*created(EVERY), *handled(set(EVERY) - {15})], "missesWork"),
        ([*created(GAP), *handled(OTHERS, "delete")], "missesWork"),
        ([*created(GAP), *created(OTHERS, has_dependents=True)], "missesWork"),
        (created(EVERY, has_dependents=True), "pass"),
        (created(EVERY), "pass"),
        ([*created(EVERY), *handled(OTHERS[::2])], "pass"),
        ([*created(EVERY), *handled(EVERY), *created(GAP, "report")], "pass"),
    ],
    ids=[
        "all handled",
        "gap skipped",
        "one skipped",
        "handled by deletion",
        "handled by dependents",
        "all have dependents",
        "never handled",
        "only a sample is handled",
        "other objects",
    ],
)
def test_work_from_a_time_without_a_leader_is_handled_as_other_work_is(records, result):
    assert outcome(SUCCESSOR, records) == result


@pytest.mark.parametrize("status", [409, 500])
def test_an_object_whose_only_write_failed_was_not_handled(status):
    failed = [write._replace(status=status) for write in handled(GAP)]
    assert outcome(SUCCESSOR, [*created(EVERY), *handled(OTHERS), *failed]) == "missesWork"


def test_lost_work_is_counted():
    text = checked(SUCCESSOR, created(EVERY), handled(OTHERS)).text
    assert text.startswith("11 objects that were created while nobody led were never handled")


@pytest.mark.parametrize(
    ("by_label", "pods", "records", "result"),
    [
        (True, [B], [], "pass"),
        (True, [A, B], [], "staleLabel"),
        (True, [A], [], "staleLabel"),
        (False, [A, B], [], "staleReadiness"),
        (False, [A, B], [Readiness(3, "pod", B, "ready")], "pass"),
        (False, [A, B], [Readiness(45, "pod", A, "ready")], "staleReadiness"),
    ],
)
def test_the_leaders_service_keeps_no_former_leader(by_label, pods, records, result):
    service = LeaderService(END - 1, "ctl", "x/webhook", by_label, pods)
    assert outcome(SUCCESSOR, [service], records) == result


def test_a_new_leader_must_take_the_label_that_its_service_selects():
    service = LeaderService(END - 1, "ctl", "x/webhook", by_label=True)
    assert outcome(SUCCESSOR, [service._replace(selects_none=True)]) == "missingLabel"
    check = checked(SUCCESSOR, [service])
    assert (check.result, "had no ready pod at the end" in check.text) == ("inconclusive", True)


def test_a_leader_that_starts_watching_late_is_not_excused_by_what_else_it_skipped():
    successor = [AppState(22, "ctl", (A, B), [B]), *holding(B, 22)]
    assert outcome(successor, created(EVERY), handled([*BEFORE, *range(35, 70)])) == "missesWork"


@pytest.mark.parametrize(("times", "is_noted"), [(EVERY, False), (OTHERS[::2], True), ([], True)])
def test_a_pass_says_if_lost_work_could_not_have_been_seen(times, is_noted):
    busy = [WorkWatched(1, "ctl", "x/lock", 10, busy=True)]
    said = notes(SUCCESSOR, busy, created(EVERY), handled(times))
    assert ("lost work was not checked" in said) == is_noted


def test_failed_work_commands_are_counted():
    ops = [Op(t, t, t, "work", "request", "fail" if t < 3 else "ok") for t in range(10)]
    busy = [WorkWatched(1, "ctl", "x/lock", 10, busy=True), LoadStarted(0, "work", "command")]
    measured = {found.name: found.value for found in checked(SUCCESSOR, busy, ops).measurements}
    assert (measured["failed commands"], measured["commands"]) == (3, 10)


@pytest.mark.parametrize(
    ("reads", "cause"),
    [([], "standbyIdle"), ([(1, A)], "slowStart"), ([(1, A), (7, B)], "standbyIdle")],
    ids=["reads are not audited", "it has not asked", "it has asked"],
)
def test_a_process_is_blamed_only_once_it_has_joined_the_election(reads, cause):
    records = [AppState(5, "ctl", (B,)), PodProcess(5, B, "started")]
    journal = journal_of(records, [LeaseRead(t, t, pod, "x/lock") for t, pod in reads])
    assert [found.cause for found in why_no_leader(journal, "ctl", 20, 60)] == [cause]
    assert still_starting(work_of(journal)["ctl"]) == ([B] if cause == "slowStart" else [])


@pytest.mark.parametrize(
    ("pods", "cause", "fields"),
    [
        ((A,), "noStandby", ["replicas", "topologySpreadConstraints"]),
        ((A, B), "sameNode", ["topologySpreadConstraints"]),
    ],
)
def test_a_controller_that_loses_its_only_node_gets_a_patch(pods, cause, fields):
    spec = {"replicas": len(pods), "selector": {"matchLabels": {"app": "ctl"}}}
    records = [
        AppState(5, "ctl", pods),
        *(Readiness(5, "pod", pod, "ready", place="node-1") for pod in pods),
        PodSettings(0, A, "ReplicaSet", owner_name="ctl-5d4c8b7f6"),
        ObjectSettings(END, "apps/v1", "Deployment", "x/ctl", spec),
        FaultStarted(19, 7, "kill", "kill node-1", ["node-1"]),
    ]
    (found,) = why_no_leader(journal_of(records), "ctl", 20, 60)
    assert found.key == (cause, "x/ctl")
    assert [change.path[-1] for change in found.changes] == fields
