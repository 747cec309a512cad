"""Turns the outcomes of plans into bugs, and those into the records of a journal."""

from __future__ import annotations

import shlex
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final, Literal

import attrs

from k8slite.lab.explorer.oracles import ORACLES, Violated
from k8slite.lab.explorer.subject import KINDS_OF_PLANS, Plan
from k8slite.lab.journal import Finding
from k8slite.lab.journal.verdict import Result, Verdict
from k8slite.lab.report.results import show_verdict

__all__ = ["Bug", "Exploration", "Outcome", "bugs_of", "findings_of"]

TRIGGERED_SHARE_MIN: Final = 0.9
OTHERS_SHOWN: Final = 3


@attrs.frozen
class Outcome:
    """How one plan has ended. `skipped`: its perturbation cannot reach this operator."""

    plan: Plan
    result: Literal["pass", "fail", "untriggered", "skipped"]
    seconds: float
    """How long it took, without the waits for a free processor before it began."""
    reason: str = ""
    violated: Violated | None = None
    requests: Sequence[str] = ()
    output: Sequence[str] = ()
    """The last requests and lines of output of the operator, if it has failed."""
    note: str = ""


@attrs.frozen
class Bug:
    """A violation of an oracle, with all plans that have shown it."""

    oracle: str
    sentence: str
    diff: Sequence[str]
    outcomes: Sequence[Outcome] = ()
    """The first one is described. There is none if the undisturbed operator fails."""
    file: Path | None = None
    """The file that repeats it."""

    @property
    def repeat(self) -> str:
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
    outcomes: Sequence[Outcome]
    notes: Sequence[str] = ()
    report: Path | None = None

    def check(self) -> None:
        """Raise AssertionError with all bugs, unless the verdict is a pass."""
        __tracebackhide__ = True
        if self.verdict.result is not Result.PASS:
            raise AssertionError(self.summary(color=False))

    def to_json(self) -> dict[str, Any]:
        """What `-o json` prints: the verdict as for `chaos run`, with `bugs` and `plans`."""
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
        ]
        parts.append(show_verdict(attrs.evolve(self.verdict, checks=checks, command=""), color))
        return "\n".join(parts + ([f"Report: {self.report}"] if self.report else []))


def bugs_of(outcomes: Sequence[Outcome]) -> list[Bug]:
    """One bug for each kind of damage. Of its plans, the simplest describes it."""
    groups: dict[object, list[Outcome]] = defaultdict(list)
    for outcome in sorted(outcomes, key=lambda each: _simplicity(each.plan)):
        if (violated := outcome.violated) is not None:
            groups[violated.signature].append(outcome)
    bugs = []
    for first, *others in groups.values():
        assert first.violated is not None
        text = first.plan.text
        sentence = f"{text[0].upper()}{text[1:]}; then {first.violated.text}."
        bugs.append(Bug(first.violated.oracle, sentence, first.violated.diff, (first, *others)))
    return bugs


def _simplicity(plan: Plan) -> tuple[int, ...]:
    return plan.more_steps, len(plan.faults) > 1, KINDS_OF_PLANS.index(plan.perturbation), plan.step


def findings_of(t: float, bugs: Sequence[Bug], outcomes: Sequence[Outcome]) -> Iterator[Finding]:
    """A finding for each bug, for each oracle without one, and for the triggers."""
    for bug in bugs:
        yield Finding(t, bug.oracle, "fail", bug.sentence, bug.evidence, bug.repeat)
    if not outcomes:
        return
    ran = [each for each in outcomes if each.result in ("pass", "fail")]
    violated = {each.violated.oracle for each in ran if each.violated} | {b.oracle for b in bugs}
    has_restarts = any(each.plan.perturbation == "restart" for each in ran)
    for oracle, text in ORACLES.items():
        if ran and oracle not in violated and (has_restarts or oracle != "idempotent"):
            yield Finding(t, oracle, "pass", text)
    missed = [each.plan.text for each in outcomes if each.result == "untriggered"]
    skipped = Counter(each.reason for each in outcomes if each.result == "skipped")
    text = f"{len(ran)} of {len(outcomes)} plans took effect"
    text += "".join(f"; {count} skipped, as {reason}" for reason, count in skipped.items())
    is_enough = ran and len(ran) >= TRIGGERED_SHARE_MIN * (len(ran) + len(missed))
    text += f"; not triggered: {'; '.join(missed[:OTHERS_SHOWN])}" if missed else ""
    yield Finding(t, "triggered", "pass" if is_enough else "inconclusive", text)
