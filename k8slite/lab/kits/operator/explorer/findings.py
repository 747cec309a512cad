"""Evaluates each plan's journal, groups the failures into bugs, and reports them (pure)."""

from __future__ import annotations

import io
import shlex
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final, Literal

import attrs

from k8slite.lab import journal as j
from k8slite.lab.faults.api_requests import ApiRequest
from k8slite.lab.journal.verdict import Result, Verdict
from k8slite.lab.kits.operator.explorer.subject import KINDS_OF_PLANS, OperatorPlan
from k8slite.lab.kits.operator.oracles import NOT_REACHED, ORACLES, Oracles, Violated, audit
from k8slite.lab.report.results import show_verdict

TRIGGERED_SHARE_MIN: Final = 0.9
OTHERS_SHOWN: Final = 3
REQUESTS_SHOWN: Final = 6
NOT_FIRED: Final = "the request that fires its fault was not made"
NEEDS_WEBHOOK: Final = "the step needs a webhook of the operator, which the fault has stopped"
HAS_EXITED: Final = "the operator exited in some plans where that is allowed, and was restarted"


@attrs.frozen
class PlanResult:
    """The result of one plan. `skipped` means its perturbation cannot affect this operator."""

    plan: OperatorPlan
    result: Literal["pass", "fail", "untriggered", "skipped"]
    seconds: float
    reason: str = ""
    violated: Violated | None = None
    requests: Sequence[str] = ()
    output: Sequence[str] = ()
    """The last requests and lines of output of the operator, if it has failed."""
    note: str = ""
    """Lines on what the user should know, though it is no bug."""
    checked: frozenset[str] = frozenset()
    """The oracles that were applied after the fault."""
    journal: bytes = attrs.field(default=b"", repr=False)


@attrs.frozen
class Bug:
    """A violation of an oracle, with all plans that have shown it."""

    oracle: str
    sentence: str
    diff: Sequence[str]
    outcomes: Sequence[PlanResult] = ()
    """The plans that showed it, the described one first; none if it needs no fault."""
    file: Path | None = None
    """The file that repeats it."""
    journal: bytes = attrs.field(default=b"", repr=False)
    """The journal of the run that is described."""

    @property
    def repeat(self) -> str:
        """The command that repeats the bug; "" if it has no file."""
        return shlex.join(["k8slite", "chaos", "run", str(self.file)]) if self.file else ""

    @property
    def evidence(self) -> list[str]:
        """The difference in objects, and what the operator did last."""
        lines = list(self.diff)
        for first in self.outcomes[:1]:
            for title, part in (("requests", first.requests), ("output", first.output)):
                lines += [f"  its last {title}:", *(f"    {each}" for each in part)] if part else []
        if others := self.outcomes[1:]:
            lines.append(f"  also found by {len(others)} more:")
            lines += (f"    {each.plan.text}" for each in others[:OTHERS_SHOWN])
        return lines

    def __str__(self) -> str:
        lines = [f"{self.oracle}: {self.sentence}", *self.evidence]
        lines += [f"  repeat: {self.repeat}"] if self.file else []
        return "\n".join("".join(c if c.isprintable() else " " for c in line) for line in lines)


@attrs.frozen
class Exploration:
    """The result of `explore_operator`."""

    verdict: Verdict
    bugs: Sequence[Bug]
    outcomes: Sequence[PlanResult]
    notes: Sequence[str] = ()
    report: Path | None = None

    def check(self) -> None:
        """Raise AssertionError with all bugs, unless the verdict is a pass."""
        __tracebackhide__ = True
        if self.verdict.result is not Result.PASS:
            raise AssertionError(self.summary(color=False))

    def to_json(self) -> dict[str, Any]:
        """Build the `-o json` output: a `chaos run` verdict, plus `bugs` and `plans`."""
        bugs = [
            {
                "oracle": bug.oracle,
                "text": bug.sentence,
                "diff": list(bug.diff),
                "file": bug.file and str(bug.file),
            }
            for bug in self.bugs
        ]
        plans = [
            {
                "perturbation": each.plan.perturbation,
                "text": each.plan.text,
                "result": each.result,
                "reason": each.reason,
                "seconds": round(each.seconds, 3),
            }
            for each in self.outcomes
        ]
        return {**self.verdict.to_json(), "bugs": bugs, "plans": plans, "notes": list(self.notes)}

    def summary(self, *, color: bool) -> str:
        """The bugs, the notes and the verdict, for a terminal."""
        parts = [f"Bug {number}, {bug}\n" for number, bug in enumerate(self.bugs, 1)]
        parts += (f"note: {note}\n" for note in self.notes)
        numbers = {bug.sentence: f"see bug {n} above" for n, bug in enumerate(self.bugs, 1)}
        checks = [
            attrs.evolve(each, text=numbers.get(each.text, each.text), violation=None)
            for each in self.verdict.checks
            if each.group != "run" or each.result is not Result.PASS
        ]
        parts.append(show_verdict(attrs.evolve(self.verdict, checks=checks, command=""), color))
        return "\n".join(parts + ([f"Report: {self.report}"] if self.report else []))


def is_webhook_failure(error: str) -> bool:
    """Whether a step has failed since a webhook gave no answer, as opposed to a denial."""
    return "failed calling webhook" in error or "conversion webhook for" in error


def result_of(plan: OperatorPlan, content: bytes) -> PlanResult:
    """Judge the journal of a plan. Raises ValueError if a manifest was refused before the fault."""
    journal = j.read_journal(io.BytesIO(content))
    found = audit(journal)
    history, violated = found.history, found.violated
    notes = [each.text for each in journal.of(j.Note)]
    if plan.perturbation != "zombie-leader" and any(each.allowed for each in history.processes):
        notes.append(HAS_EXITED)
    result = PlanResult(plan, "pass", journal.duration, note="\n".join(notes), journal=content)
    if violated and not history.faults:
        reason = f"before the fault, {violated.text}"
        return attrs.evolve(
            result, result="untriggered", reason=reason, note=f"in one run, {reason}"
        )
    if violated:
        numbers = {r.number for r in history.work() if r.faults or r.effect or r.status >= 400}
        recorded = (ApiRequest(**each.request) for each in journal.of(j.OperatorRequest))
        requests = [str(each) for each in recorded if each.number in numbers][-REQUESTS_SHOWN:]
        output = [each.text for each in journal.of(j.LogLine)]
        result = attrs.evolve(result, requests=requests, output=output, checked=found.checked)
        return attrs.evolve(result, result="fail", reason=violated.text, violated=violated)
    for step in (each for each in journal.of(j.Step) if each.error):
        if not history.faults:
            raise ValueError(f"{step.text}: {step.error}")
        is_down = plan.perturbation in ("absence", "zombie-leader")
        needs_webhook = is_down and is_webhook_failure(step.error)
        reason = NEEDS_WEBHOOK if needs_webhook else f"{step.text} failed: {step.error}"
        return attrs.evolve(result, result="skipped", reason=reason)
    for doubt in journal.of(j.Finding):
        doubted = attrs.evolve(result, result="untriggered", reason=doubt.text)
        return attrs.evolve(doubted, result="skipped") if doubt.check == "skipped" else doubted
    return attrs.evolve(result, checked=found.checked)


def bugs_of(outcomes: Sequence[PlanResult]) -> list[Bug]:
    """One bug for each kind of damage. Of its plans, the simplest describes it."""
    groups: dict[object, list[PlanResult]] = defaultdict(list)
    for outcome in sorted(outcomes, key=lambda each: _complexity(each.plan)):
        if (violated := outcome.violated) is not None:
            groups[violated.signature].append(outcome)
    bugs = []
    for group in groups.values():
        violated, text = group[0].violated, group[0].plan.text
        assert violated is not None
        sentence = f"{text[:1].upper()}{text[1:]}; then {violated.text}."
        bugs.append(Bug(violated.oracle, sentence, violated.diff, group, journal=group[0].journal))
    return bugs


def _complexity(plan: OperatorPlan) -> tuple[int, ...]:
    return plan.more_steps, len(plan.faults) > 1, KINDS_OF_PLANS.index(plan.perturbation), plan.step


def findings_of(
    t: float, bugs: Sequence[Bug], outcomes: Sequence[PlanResult]
) -> Iterator[j.Finding]:
    """A finding for each bug, for each oracle without one, and on how many plans took effect."""
    for bug in bugs:
        checks = Oracles().check(j.read_journal(io.BytesIO(bug.journal)))
        timeline = next((each.violation.timeline for each in checks if each.violation), ())
        yield j.Finding(t, bug.oracle, "fail", bug.sentence, bug.evidence, bug.repeat, timeline)
    if not outcomes:
        return
    for oracle, claim in ORACLES.items():
        if any(each.violated and each.violated.oracle == oracle for each in outcomes):
            if all(bug.oracle != oracle for bug in bugs):
                yield j.Finding(t, oracle, "skipped", "its violations are those of another bug")
        elif any(oracle in each.checked for each in outcomes):
            yield j.Finding(t, oracle, "pass", claim)
        else:
            yield j.Finding(t, oracle, "skipped", NOT_REACHED)
    yield _triggered(t, outcomes)


def _triggered(t: float, outcomes: Sequence[PlanResult]) -> j.Finding:
    """The finding on how many plans took effect. It passes if only a few faults failed to fire."""
    ran = sum(each.result in ("pass", "fail") for each in outcomes)
    missed = [each for each in outcomes if each.result == "untriggered"]
    skipped = Counter(each.reason for each in outcomes if each.result == "skipped")
    suspicious = [each for each in missed if each.reason != NOT_FIRED]
    parts = [f"{ran} of {len(outcomes)} plans took effect"]
    parts += (f"{count} skipped, as {reason}" for reason, count in skipped.items())
    if missed:
        named = [f"{each.plan.text} ({each.reason})" for each in (suspicious or missed)]
        parts.append(f"{len(missed)} not triggered: {'; '.join(named[:OTHERS_SHOWN])}")
    is_enough = ran and ran >= TRIGGERED_SHARE_MIN * (ran + len(missed)) and not suspicious
    finding = j.Finding(t, "triggered", "pass", "; ".join(parts), subject="run")
    return finding if is_enough else finding._replace(result="inconclusive")
