"""Checks that a fault which was meant to interrupt something really did. Pure.

A task may wait for most of its duration, so its span says little. Its work is what the cluster was
seen to do for it: the store's membership changes, or the replacement of pods. A kill or a pause
interrupts that work only if it begins during it. Afterwards, its target is merely down.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Any, ClassVar, Final, NamedTuple

from attrs import evolve

from k8slite.cluster.health.reasons import listed
from k8slite.cluster.store.members import number_of
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.windows import Interval
from k8slite.lab.journal import FaultSpan, Journal, Readiness, Step
from k8slite.lab.journal.cluster_records import QuorumForced
from k8slite.lab.journal.component_records import MembershipProposed, MomentEnded, MomentHeld
from k8slite.lab.journal.fault_records import FaultReleased, StepStarted, TaskWorked
from k8slite.lab.journal.traits import Trait
from k8slite.lab.journal.verdict import Cause, Check, Measurement, Subject, seconds
from k8slite.lab.targets.notation import CONTROL_ROLES, Named, parse_target, parts_of
from k8slite.lab.targets.tasks import (
    ADD,
    DELETE_PODS,
    DRAIN,
    FORCE_QUORUM,
    KUBERNETES_TASKS,
    REMOVE,
    REPLACE,
)

MEMBERSHIP_TASKS: Final = (ADD, REMOVE, REPLACE)
POD_TASKS: Final = (*KUBERNETES_TASKS, DRAIN, DELETE_PODS)
NOTES_MAX: Final = 3
SUDDEN: Final = Trait.STOPS | Trait.SHUTS_DOWN | Trait.CRASHES | Trait.ENDS_CONTAINERS
"""The faults whose onset is the test, as opposed to conditions such as a slow network."""


class Task(NamedTuple):
    """A maintenance task, or the command of a `run` step."""

    text: str
    start: float
    end: float
    work: tuple[Interval, ...]
    """The periods in which it was seen to work, in order."""
    is_background: bool = False
    is_command: bool = False
    must_overlap: bool = False
    built_in: str = ""
    """Its name, if it is one of k8slite's own tasks."""
    subjects: frozenset[str] = frozenset()
    """The components and pods that it was told to remove or replace."""


class Encounter(NamedTuple):
    """A fault, and a task that it was meant to interrupt."""

    fault: FaultSpan
    task: Task
    overlaps: bool

    @property
    def text(self) -> str:
        span = self.fault
        work = self.task.work
        fault = f"`{span.fault.text}`"
        task = f"`{self.task.text}`"
        if self.overlaps:
            return (
                f"{fault} interrupted {task}" if span.has(SUDDEN) else f"{task} ran under {fault}"
            )
        if not work:
            why = "the task changed no member of the store"
        elif span.start > work[-1].stop:
            why = "the task's work was done before the fault began"
        elif met := next((part for part in work if _meets(span, part)), None):
            down = listed(span.fault.targets or ["its target"])
            early = seconds(met.start - span.start)
            why = f"the task only ran with {down} down, as the fault began {early} before its work"
        elif span.end < work[0].start:
            why = "the task's work began only after the fault had ended"
        else:
            why = "the fault came between two membership changes"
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
            if any(each.fault.has(SUDDEN) for each in own):
                # A condition that was there before the task cannot stand in for a kill that missed.
                own = [e for e in own if e.fault.has(SUDDEN) or e.fault.start > task.start]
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
        meant = [fault for fault in active if not _is_reason_for(journal, task, fault)]
        if task.is_background and all(fault.start < task.start for fault in meant):
            later = [fault for fault in faults if fault.start > task.end][:1]
            meant += [fault for fault in later if _follows_directly(journal, tasks, task, fault)]
        found += [Encounter(fault, task, _overlaps(journal, fault, task)) for fault in meant]
    return found


def _is_reason_for(journal: Journal, task: Task, fault: FaultSpan) -> bool:
    """Whether a task inspects or repairs what an earlier fault has done, and all of it."""
    if fault.start >= task.start:
        return False
    if task.is_command or task.built_in == FORCE_QUORUM:
        return True
    releases = (each for each in journal.of(FaultReleased) if each.id == fault.fault.id)
    has_repaired = any(each.is_last and task.start <= each.t <= task.end for each in releases)
    targets = fault.fault.targets
    if task.built_in == DELETE_PODS and fault.has(Trait.STOPS):  # as Kubernetes evicts them
        stopped = {each.name for each in journal.of(Readiness) if each.place in targets}
        has_repaired |= bool(task.subjects) and stopped.issuperset(task.subjects)
    return has_repaired or (bool(targets) and task.subjects.issuperset(targets))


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
    if not fault.has(SUDDEN):
        return any(_meets(fault, part) for part in task.work)
    held = _hold_during(journal, fault) if _moment_of(fault) else None
    if held and task.work and (task.is_command or task.built_in in MEMBERSHIP_TASKS):
        # The hold has kept the change from completing, however long ago it was proposed.
        return task.start <= held.t and fault.start <= task.end
    return any(part.start <= fault.start <= part.stop for part in task.work)


def _meets(fault: FaultSpan, work: Interval) -> bool:
    return fault.start <= work.stop and work.start <= fault.end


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
        changes = _proposals(journal, step.t, step.end)
        own = [c for c in changes if not any(span.start <= c.t <= span.end for span in spans)]
        if own or step.t in background:
            work = _membership_changes(own) or (Interval(step.t, step.end),)
            tasks.append(Task(step.text, step.t, step.end, work, step.t in background, True))
    return tasks


def _maintenance(journal: Journal, span: FaultSpan) -> Task:
    built_in = "" if span.has(Trait.MAY_END_CONTAINERS) else span.fault.task
    options = _options_of(span)
    subjects = span.fault.targets if built_in == DELETE_PODS else ()
    if built_in in MEMBERSHIP_TASKS:
        subjects = tuple(_components_in(options.get("target")))
    return Task(
        span.fault.text,
        span.start,
        span.end,
        _work_of(journal, span, built_in),
        is_background=bool(options.get("background")),
        must_overlap=bool(options.get("mustOverlap")),
        built_in=built_in,
        subjects=frozenset(subjects),
    )


def _work_of(journal: Journal, span: FaultSpan, built_in: str) -> tuple[Interval, ...]:
    if built_in in MEMBERSHIP_TASKS:
        return _membership_changes(_proposals(journal, span.start, span.end))
    if built_in in POD_TASKS:
        return (Interval(next(_pod_replacements(journal, span), span.start), span.end),)
    if built_in == FORCE_QUORUM:
        forced = (each.t for each in journal.of(QuorumForced) if span.start <= each.t <= span.end)
        return tuple(Interval(t, span.end) for t in forced)
    worked = (Interval(w.t, w.end) for w in journal.of(TaskWorked) if w.id == span.fault.id)
    return tuple(worked) or (Interval(span.start, span.end),)


def _components_in(target: object) -> Iterator[str]:
    for part in parts_of(parse_target(target) if target else None):
        if isinstance(part, Named) and part.role in ("raftkv", "control-plane"):
            yield from (f"{role}-{part.number}" for role in CONTROL_ROLES)


def _proposals(journal: Journal, start: float, end: float) -> list[MembershipProposed]:
    return [each for each in journal.of(MembershipProposed) if start <= each.t <= end]


def _membership_changes(proposals: Sequence[MembershipProposed]) -> tuple[Interval, ...]:
    """Group proposals into additions, removals and replacements of one member each."""
    changes = [Interval(first.t, first.t) for first in proposals[:1]]
    for last, proposal in pairwise(proposals):
        is_complete = last.change == "promote" and proposal.change != "promote"
        if is_complete or number_of(last.id) != number_of(proposal.id):
            changes.append(Interval(proposal.t, proposal.t))
        else:
            changes[-1] = Interval(changes[-1].start, proposal.t)
    return tuple(changes)


def _pod_replacements(journal: Journal, span: FaultSpan) -> Iterator[float]:
    """Yield the times during a task at which one of its pods was deleted, or a new pod appeared."""
    known = set()
    own = span.fault.aims
    for pod in (each for each in journal.of(Readiness) if each.kind == "pod"):
        is_leaving = pod.name in own and (pod.state == "gone" or pod.reason == "Terminating")
        if span.start <= pod.t <= span.end and (is_leaving or pod.name not in known):
            yield pod.t
        known.add(pod.name)
