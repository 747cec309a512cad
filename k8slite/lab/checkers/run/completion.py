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
    needs_cluster = False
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
        cause = None if doubt else Cause.STOPPED
        doubt = "; ".join(dict.fromkeys(filter(None, [doubt, *_commands_without_result(journal)])))
        claim = "all steps ran, and the journal is complete"
        check = self.conclude(claim, failed, doubt=doubt, cause=cause)
        notes = [record.text for record in journal.of(TaskAdapted)]
        return evolve(check, notes=notes, caveat="; ".join(dict.fromkeys(_unfinished(journal))))


def _commands_without_result(journal: Journal) -> Iterator[str]:
    """Describe the user's commands that were cut short. Each may be a test that had failed."""
    for step in journal.of(Step):
        if step.cause == Cause.STOPPED and step.kind == "run":
            yield (
                f"the background step `{step.text}` was stopped before it had a result: put it "
                "in a `parallel` step, or make an endless command exit with 0 on SIGTERM"
            )
    ended = Counter(step.text for step in journal.of(Step))
    if journal.completed and not any(step.error for step in journal.of(Step)):
        for text in Counter(each.text for each in journal.of(StepStarted)) - ended:
            yield (
                f"the step `{text}` was cancelled before it had a result: "
                "let it end before a step skips the rest"
            )


def _unfinished(journal: Journal) -> Iterator[str]:
    """Describe the waits and tasks that have not succeeded, and that the scenario tolerates."""
    for step in journal.of(Step):
        if step.cause == Cause.STOPPED and step.kind != "run":
            yield f"the steps after `{step.text}` were skipped"
    errors = {each.id: each.error for each in journal.of(TaskFailed)}
    for span in journal.faults:
        if span.fault.id in errors:
            yield f"`{span.fault.text}` failed ({errors[span.fault.id][:100]})"


def _failure(step: Step) -> Violation:
    first, *rest = step.error.strip().splitlines() or [""]
    text = f"the step `{step.text}` failed: {first}"
    return Violation(step.end, text, rest[-20:], cause=cause_of(step))
