"""A fault that misses the work of its task gives no plain pass."""

import pytest

from k8slite.lab.journal import FaultEnded, FaultEvidence, FaultStarted, Readiness, Run, Step
from k8slite.lab.journal.cluster_records import QuorumForced
from k8slite.lab.journal.component_records import MembershipProposed, MomentEnded, MomentHeld
from k8slite.lab.journal.fault_records import FaultReleased, StepStarted, TaskWorked
from k8slite.lab.journal.traits import FaultTraits
from tests.k8slite.lab.journals import judged

SAMPLE_FAULTS = (FaultStarted, FaultEvidence, FaultEnded)


def span(id_, kind, text, start, end, options, targets=()):
    started = FaultStarted(start, id_, kind, text, targets, step={kind: options})
    return [started, FaultEvidence(end, id_, "seen"), FaultEnded(end, id_)]


def kill(start, end, id_=101, **options):
    return span(id_, "kill", "kill it", start, end, options, ["raftkv-1"])


def delay(start, end, *targets):
    return span(103, "delay", "delay it", start, end, {}, targets or ["raftkv-1", "raftkv-2"])


def task(start, end, name="add-control-plane", id_=-101, **options):
    options = {"task": name, "background": True, **options}
    records = span(id_, "maintenance", name, start, end, options, ["default/old"])
    return [FaultTraits(start, id_), *records]


def changes(*times):
    return [MembershipProposed(t, "raftkv-2", "add", 4) for t in times]


def command(start, end, background=True):
    return [StepStarted(start, "run x", background), Step(start, end, "run x", kind="run")]


def outcome(records, checkers=("overlap",)):
    """Judge the sample with these faults. Returns the result of the check and its notes."""
    verdict = judged(
        *records, Run(-1.0, checkers=checkers), drop=lambda each: isinstance(each, SAMPLE_FAULTS)
    )
    check = next((each for each in verdict.checks if each.name == "overlap"), None)
    if check is None:
        return None
    assert set(check.notes) <= set(verdict.caveats)
    return check.result, " ".join(check.notes)


OLD = Readiness(0.0, "pod", "default/old", "ready")
TOO_EARLY, TOO_LATE = "began only after the fault had ended", "done before the fault began"
WAS_DOWN = "only ran with raftkv-1 down"
MISSES = {
    "the member is down by then": ([*task(2, 9), *kill(3, 8), *changes(5, 6)], WAS_DOWN),
    "the member is down all along": ([*kill(1, 9), *task(2, 8), *changes(5, 6)], WAS_DOWN),
    "one change is complete, and the next has not begun": (
        [
            *task(2, 9),
            *kill(5, 6),
            MembershipProposed(4, "raftkv-2", "promote", 4),
            MembershipProposed(7, "raftkv-2", "remove", 4),
        ],
        "between two membership changes",
    ),
    "a backup has not read yet": (
        [*task(2, 9, "backup"), *kill(3, 8), TaskWorked(4, 5, -101)],
        WAS_DOWN,
    ),
    "a quorum is not forced yet": (
        [*task(2, 9, "force-new-quorum"), *kill(3, 8), QuorumForced(4, "raftkv-2", 1, 1, 2)],
        WAS_DOWN,
    ),
    "the task waits for the fault": ([*task(2, 9), *kill(3, 6), *changes(7, 8)], TOO_EARLY),
    "the fault came first": ([*kill(1, 6), *task(2, 9, background=False), *changes(7)], TOO_EARLY),
    "the task only waits by then": ([*task(2, 9), *changes(3, 4), *kill(5, 6)], TOO_LATE),
    "the task is over": ([*task(2, 4), *changes(3), *kill(5, 6)], TOO_LATE),
    "no change": ([*task(2, 9), *kill(3, 6)], "changed no member"),
    "one of two faults": ([*task(2, 9), *kill(3, 4), *kill(6, 8, 102), *changes(7)], TOO_EARLY),
    "one of two tasks": (
        [*kill(1, 6), *task(2, 4), *task(4.5, 9, id_=-102), *changes(3, 7)],
        TOO_EARLY,
    ),
    "a command waits": ([*command(2, 9), *kill(3, 6), *changes(7)], TOO_EARLY),
    "a command is over": ([*command(2, 3), *kill(4, 6)], TOO_LATE),
    "a rollout waits": (
        [OLD, *task(2, 9, "rolling-restart"), *kill(3, 6), OLD._replace(t=7, name="default/new")],
        TOO_EARLY,
    ),
}


@pytest.mark.parametrize(("records", "why"), MISSES.values(), ids=MISSES)
def test_a_miss_is_noted_except_in_journals_of_earlier_releases(records, why):
    assert why in outcome(records)[1]
    assert outcome(records, checkers=()) is None


@pytest.mark.parametrize(
    "records",
    [
        [*task(2, 9), *delay(3, 8), *changes(5, 6)],
        [*delay(1, 9), *task(2, 8, "replace-control-plane", target="raftkv-1"), *changes(5)],
        [*task(2, 9, "backup"), *kill(4.5, 8), TaskWorked(4, 5, -101)],
        [*task(2, 9), *kill(5, 5), *changes(4, 6)],
        [*task(2, 9, "backup"), *kill(3, 4)],
        [OLD, *task(2, 9, "drain"), *kill(5, 6), OLD._replace(t=4, reason="Terminating")],
        [*command(2, 9), *kill(3, 4)],
    ],
)
def test_a_fault_during_the_work_passes_without_a_note(records):
    assert outcome(records) == ("pass", "")


@pytest.mark.parametrize(
    "records",
    [
        [*task(2, 4, background=False), *changes(3), *kill(5, 6)],
        [*task(2, 4), *changes(3), Step(2, 4.1, "wait", kind="wait"), *kill(5, 6)],
        [*kill(1, 2), *task(3, 5), *changes(4)],
        [*kill(1, 4), *task(2, 6, "replace-control-plane", target="control-plane-1"), *changes(5)],
        [*kill(1, 4), *command(2, 6, background=False), *changes(5)],
        [
            *kill(1, 5),
            *task(2, 6, "remove-control-plane"),
            *changes(4),
            FaultReleased(5, 101, (), True),
        ],
        [*kill(1, 9), *task(2, 6, "force-new-quorum"), QuorumForced(4, "raftkv-2", 1, 1, 2)],
    ],
)
def test_faults_and_tasks_that_are_meant_to_follow_each_other_are_not_judged(records):
    assert outcome(records) is None


@pytest.mark.parametrize(
    ("records", "result"),
    [
        (kill(7.5, 9), "pass"),
        (span(101, "pause", "pause it", 7.5, 9, {}), "pass"),
        (delay(1, 9), "pass"),
        ([*kill(1, 9), *delay(7.5, 9)], "pass"),
        (kill(3, 6), "inconclusive"),
        (kill(3, 9), "inconclusive"),
        (span(101, "pause", "pause it", 3, 9, {}), "inconclusive"),
        (span(101, "power-loss", "power-loss", 1, 9, {}), "inconclusive"),
        ([*delay(1, 9), *kill(3, 9)], "inconclusive"),
        ([], "inconclusive"),
    ],
)
def test_a_task_that_must_overlap_makes_a_miss_inconclusive(records, result):
    assert outcome([*task(2, 9, mustOverlap=True), *changes(7, 8), *records])[0] == result


HELD = MomentHeld(4.5, "raftkv-1", 101, "it was uncommitted")


@pytest.mark.parametrize(
    ("reports", "result"),
    [
        ([HELD], "pass"),
        ([HELD, MomentEnded(5.1, "raftkv-1", 101)], "pass"),
        ([HELD, MomentEnded(4.9, "raftkv-1", 101)], "inconclusive"),
        ([HELD._replace(id=7)], "inconclusive"),
        ([], "inconclusive"),
    ],
)
def test_the_leader_must_report_that_it_held_the_moment_at_the_fault(reports, result):
    aimed = kill(5, 6, at={"moment": "membership-proposed"})
    records = [*task(2, 9, "remove-control-plane", mustOverlap=True), *changes(4), *aimed]
    assert outcome([*records, *reports])[0] == result


@pytest.mark.parametrize(("is_last", "scope"), [(True, ""), (False, " for some hosts")])
def test_the_verdict_names_a_fault_that_a_task_ended_early(is_last, scope):
    released = FaultReleased(5, 103, ["raftkv-2"], is_last)
    records = [*delay(1, 9), *task(2, 8, "replace-control-plane"), released]
    verdict = judged(*records, drop=lambda each: isinstance(each, SAMPLE_FAULTS))
    assert (
        f"`delay it` ended early{scope}, at 5.00s: `replace-control-plane` removed or restarted "
        "raftkv-2"
    ) in verdict.caveats


@pytest.mark.parametrize(("node", "is_noted"), [("node-1", False), ("node-2", True)])
def test_deleting_the_pods_of_a_dead_node_is_no_missed_overlap(node, is_noted):
    death = span(101, "power-loss", "cut the power", 1, 9, {}, [node])
    records = [OLD._replace(place="node-1"), *death, *task(2, 8, "delete-pods")]
    assert (outcome(records) is not None) == is_noted
