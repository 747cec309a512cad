"""Checks that the steps succeeded, the run finished, and its journal is complete."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from attrs import evolve

from k8slite.lab.checkers.checker import Checker
from k8slite.lab.journal import Journal, Step
from k8slite.lab.journal.causes import cause_of
from k8slite.lab.journal.fault_records import EndedEarly, StepStarted, TaskAdapted, TaskFailed
from k8slite.lab.journal.verdict import Cause, Check, Result, Subject, Violation


class Completion(Checker):
    kind = "run"
    subject = Subject.RUN
    always = True
    safety = True

    def check(self, journal: Journal) -> Check:
        end = journal.end
        begin = journal.phase("steps")
        failed = [
            _failure(step)
            for step in journal.of(Step)
            if step.error and begin is not None and step.t >= begin
        ]
        if end is not None and end.reason == "error" and not failed:
            return self.result(Result.ERROR, end.detail or "the run ended with an error")
        doubt = ""
        if journal.holes:
            first = journal.holes[0]
            more = len(journal.holes) - 1
            others = f", and {more} more" if more else ""
            doubt = f"line {first.line} of the journal is damaged ({first.problem}){others}"
        elif end is None:
            doubt = f"the journal is cut short at {journal.duration:.1f}s"
        elif end.reason == "interrupted":
            doubt = f"the run was interrupted at {end.t:.1f}s" + (
                f": {end.detail}" if end.detail else ""
            )
        elif journal.of(EndedEarly):
            doubt = f"the run ended early at {end.t:.1f}s, because a check seemed to have failed"
        check = self.conclude("all steps ran, and the journal is complete", failed, doubt=doubt)
        notes = [record.text for record in journal.of(TaskAdapted)]
        return evolve(check, notes=notes, caveat="; ".join(dict.fromkeys(_unfinished(journal))))


def _unfinished(journal: Journal) -> Iterator[str]:
    """Describe the steps that have not succeeded, and yet do not fail the run."""
    for step in journal.of(Step):
        if step.cause == Cause.STOPPED and step.kind == "run":
            yield f"the background step `{step.text}` was stopped before it had a result"
        elif step.cause == Cause.STOPPED:
            yield f"the steps after `{step.text}` were skipped"
    ended = Counter(step.text for step in journal.of(Step))
    if journal.completed and not any(step.error for step in journal.of(Step)):
        for text in Counter(each.text for each in journal.of(StepStarted)) - ended:
            yield f"the step `{text}` was cancelled before it had a result"
    errors = {each.id: each.error for each in journal.of(TaskFailed)}
    for span in journal.faults:
        if span.fault.id in errors:
            yield f"`{span.fault.text}` failed ({errors[span.fault.id][:100]})"


def _failure(step: Step) -> Violation:
    first, *rest = step.error.strip().splitlines() or [""]
    text = f"the step `{step.text}` failed: {first}"
    return Violation(step.end, text, rest[-20:], cause=cause_of(step))
