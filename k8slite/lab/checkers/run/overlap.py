"""Checks that a fault which was meant to interrupt something really did. Pure.

A task may wait for most of its duration, so its span says little. Its work is what the cluster was
seen to do for it: the store's membership changes, or the replacement of pods.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, ClassVar, Final, NamedTuple

from attrs import evolve

from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.windows import Interval
from k8slite.lab.journal import FaultSpan, Journal, Readiness, Step
from k8slite.lab.journal.component_records import MembershipProposed, MomentEnded, MomentHeld
from k8slite.lab.journal.fault_records import StepStarted
from k8slite.lab.journal.traits import Trait
from k8slite.lab.journal.verdict import Cause, Check, Measurement, Subject
from k8slite.lab.targets.notation import Named, parse_target, parts_of
from k8slite.lab.targets.tasks import (
    ADD,
    DELETE_PODS,
    DRAIN,
    KUBERNETES_TASKS,
    REMOVE,
    REPLACE,
)

MEMBERSHIP_TASKS: Final = (ADD, REMOVE, REPLACE)
POD_TASKS: Final = (*KUBERNETES_TASKS, DRAIN, DELETE_PODS)
NOTES_MAX: Final = 3


class Task(NamedTuple):
    """A maintenance task, or the command of a `run` step."""

    text: str
    start: float
    end: float
    work: Interval | None
    """From its first to its last observed work, or None if it did none."""
    is_background: bool = False
    is_command: bool = False
    must_overlap: bool = False
    members: frozenset[str] = frozenset()
    """The store members that it was told to remove or replace."""


class Encounter(NamedTuple):
    """A fault, and a task that it was meant to interrupt."""

    fault: FaultSpan
    task: Task
    overlaps: bool

    @property
    def text(self) -> str:
        fault, task = f"`{self.fault.fault.text}`", f"`{self.task.text}`"
        if self.overlaps:
            return f"{fault} interrupted {task}"
        if self.task.work is None:
            why = "the task changed no member of the store"
        elif self.fault.end < self.task.work[0]:
            why = "the task's work began only after the fault had ended"
        else:
            why = "the task's work was done before the fault began"
        return f"{fault} did not interrupt {task}: {why}"


class Overlap(Checker):
    kind = "overlap"
    subject = Subject.RUN
    always = True
    yields: ClassVar = True  # A plugin's checker of the same name takes precedence.

    def check(self, journal: Journal) -> list[Check]:
        if self.kind not in journal.run.checkers:
            return []  # An earlier release wrote the journal, without the records of the work.
        found = encounters(journal)
        aimed = [span for span in _faults(journal) if _moment_of(span)]
        required = [task for task in _tasks(journal) if task.must_overlap]
        if not (found or aimed or required):
            return []
        doubts = [
            f"nothing shows that the store was still at {_moment_of(span)} when `{span.text}` began"
            for span in aimed
            if _hold_during(journal, span) is None
        ]
        for task in required:
            own = [each for each in found if each.task == task]
            if not any(each.overlaps for each in own):
                doubts.append(own[0].text if own else f"no fault interrupted `{task.text}`")
        hits = [each.text for each in found if each.overlaps]
        holds = [held.text for span in aimed if (held := _hold_during(journal, span))]
        claim = "; ".join(dict.fromkeys([*hits, *holds]))
        notes = [text for text in dict.fromkeys(_misses(found)) if text not in doubts]
        if not (claim or doubts):
            return [evolve(self.skip("no fault interrupted a task"), notes=notes[:NOTES_MAX])]
        interrupted = Measurement("tasks interrupted", len({e.task for e in found if e.overlaps}))
        measured = [interrupted, *([Measurement("moments held", len(holds))] if aimed else [])]
        check = self.conclude(claim, (), measured, next(iter(doubts), ""), cause=Cause.UNTESTED)
        return [evolve(check, notes=notes[:NOTES_MAX])]


def encounters(journal: Journal) -> list[Encounter]:
    """Pair each task with the faults that were meant to interrupt it, and say whether they did."""
    tasks = _tasks(journal)
    faults = _faults(journal)
    found = []
    for task in tasks:
        active = (fault for fault in faults if fault.start <= task.end and fault.end >= task.start)
        meant = [fault for fault in active if not _is_reason_for(task, fault)]
        if task.is_background and all(fault.start < task.start for fault in meant):
            later = [fault for fault in faults if fault.start > task.end][:1]
            meant += [fault for fault in later if _follows_directly(journal, tasks, task, fault)]
        found += [Encounter(fault, task, _overlaps(journal, fault, task)) for fault in meant]
    return found


def _is_reason_for(task: Task, fault: FaultSpan) -> bool:
    """Whether a task inspects or repairs what an earlier fault has done."""
    return fault.start < task.start and (task.is_command or bool(task.members & fault.fault.aims))


def _misses(found: list[Encounter]) -> Iterator[str]:
    """Describe the faults that interrupted no task, and the tasks that no fault interrupted."""
    faults = {each.fault.fault.id for each in found if each.overlaps}
    tasks = {each.task for each in found if each.overlaps}
    return (e.text for e in found if e.fault.fault.id not in faults or e.task not in tasks)


def _follows_directly(journal: Journal, tasks: list[Task], task: Task, fault: FaultSpan) -> bool:
    """Whether the scenario neither waited for a task's end nor began another before a fault."""
    waits = (step for step in journal.of(Step) if step.kind == "wait")
    has_waited = any(task.end <= step.end <= fault.start for step in waits)
    return not (has_waited or any(task.start < other.start <= fault.start for other in tasks))


def _overlaps(journal: Journal, fault: FaultSpan, task: Task) -> bool:
    if task.work is None:
        return False
    first, last = task.work
    if _moment_of(fault) and _hold_during(journal, fault):
        last = task.end  # The hold has kept the last membership change from completing.
    return fault.start <= last and first <= fault.end


def _faults(journal: Journal) -> list[FaultSpan]:
    """The faults that took effect. Another check reports the others."""
    faults = (span for span in journal.faults if not span.fault.is_maintenance)
    return [span for span in faults if any(each.effective for each in span.evidence)]


def _options_of(span: FaultSpan) -> Mapping[str, Any]:
    options = span.fault.step.get(span.fault.kind)
    return options if isinstance(options, Mapping) else {}


def _moment_of(span: FaultSpan) -> str:
    at = _options_of(span).get("at")
    return str(at.get("moment", "")) if isinstance(at, Mapping) else ""


def _hold_during(journal: Journal, span: FaultSpan) -> MomentHeld | None:
    """Find a member's own report that it was holding the fault's moment when the fault began."""
    ends = [each for each in journal.of(MomentEnded) if each.id == span.fault.id]
    for held in journal.of(MomentHeld):
        is_over = any(e.member == held.member and held.t <= e.t < span.start for e in ends)
        if held.id == span.fault.id and held.t <= span.end and not is_over:
            return held
    return None


def _tasks(journal: Journal) -> list[Task]:
    spans = [span for span in journal.faults if span.fault.is_maintenance]
    tasks = [_maintenance(journal, span) for span in spans]
    background = {each.t for each in journal.of(StepStarted) if each.background}
    for step in (step for step in journal.of(Step) if step.kind == "run"):
        changes = _membership_changes(journal, step.t, step.end)
        own = [t for t in changes if not any(span.start <= t <= span.end for span in spans)]
        if own or step.t in background:
            work = Interval(own[0], own[-1]) if own else Interval(step.t, step.end)
            tasks.append(Task(step.text, step.t, step.end, work, step.t in background, True))
    return tasks


def _maintenance(journal: Journal, span: FaultSpan) -> Task:
    work: Interval | None = Interval(span.start, span.end)
    built_in = "" if span.has(Trait.MAY_END_CONTAINERS) else span.fault.task
    if built_in in MEMBERSHIP_TASKS:
        changes = _membership_changes(journal, span.start, span.end)
        work = Interval(changes[0], changes[-1]) if changes else None
    elif built_in in POD_TASKS:
        work = Interval(next(_pod_replacements(journal, span), span.start), span.end)
    options = _options_of(span)
    target = options.get("target") if built_in in MEMBERSHIP_TASKS else None
    return Task(
        span.fault.text,
        span.start,
        span.end,
        work,
        is_background=bool(options.get("background")),
        must_overlap=bool(options.get("mustOverlap")),
        members=frozenset(_members_in(target)),
    )


def _members_in(target: object) -> Iterator[str]:
    for part in parts_of(parse_target(target) if target else None):
        if isinstance(part, Named) and part.role in ("raftkv", "control-plane"):
            yield f"raftkv-{part.number}"


def _membership_changes(journal: Journal, start: float, end: float) -> list[float]:
    return [each.t for each in journal.of(MembershipProposed) if start <= each.t <= end]


def _pod_replacements(journal: Journal, span: FaultSpan) -> Iterator[float]:
    """Yield the times during a task at which one of its pods was deleted, or a new pod appeared."""
    known = set()
    own = span.fault.aims
    for pod in (each for each in journal.of(Readiness) if each.kind == "pod"):
        is_leaving = pod.name in own and (pod.state == "gone" or pod.reason == "Terminating")
        if span.start <= pod.t <= span.end and (is_leaving or pod.name not in known):
            yield pod.t
        known.add(pod.name)
