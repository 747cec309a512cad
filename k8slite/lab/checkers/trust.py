"""What a verdict needs to be trusted: a whole run, health before, real faults, and load. Pure."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from operator import itemgetter
from typing import Final

from k8slite.lab.checkers.changes import register_loads
from k8slite.lab.checkers.outcomes import conclude
from k8slite.lab.journal import Health, Journal, LoadEnded, LoadStarted, Step
from k8slite.lab.journal.verdict import Check, Measurement, Result, Violation

__all__ = ["check_baseline", "check_faults", "check_load", "check_run"]

WRITES_MIN: Final = 10
SENT_SHARE_MIN: Final = 0.8
"""Of the requests that were due. A runner that falls further behind has measured itself."""
NEAR_SECONDS: Final = 1.0
BASELINE_OPS_MIN: Final = 3


def check_run(journal: Journal) -> Check:
    """The steps succeeded, the run came to its end, and its journal is whole."""
    end, begin = journal.end, journal.phase("steps")
    failed = [
        Violation(
            step.end, f"the step `{step.text}` failed: {_first_line(step.error)}", _rest(step)
        )
        for step in journal.of(Step)
        if step.error and begin is not None and step.t >= begin
    ]
    if end is not None and end.reason == "error" and not failed:
        return Check("run", Result.ERROR, end.detail or "the run ended with an error")
    doubt = ""
    if journal.holes:
        first, more = journal.holes[0], len(journal.holes) - 1
        others = f", and {more} more" if more else ""
        doubt = f"line {first.line} of the journal is damaged ({first.problem}){others}"
    elif end is None:
        doubt = f"the journal is cut short at {journal.duration:.1f}s"
    elif end.reason == "interrupted":
        doubt = f"the run was interrupted at {end.t:.1f}s" + f": {end.detail}" * bool(end.detail)
    return conclude("run", "all steps ran, and the journal is whole", failed, doubt=doubt)


def _first_line(text: str) -> str:
    return text.strip().partition("\n")[0]


def _rest(step: Step) -> list[str]:
    return step.error.strip().splitlines()[1:][-20:]


def check_baseline(journal: Journal) -> Check:
    """The cluster was healthy when the steps began, and the loads worked until the first fault."""
    doubt = next(_troubles_before(journal), "")
    return conclude("baseline", "the system was healthy before the faults", doubt=doubt)


def _troubles_before(journal: Journal) -> Iterator[str]:
    begin = journal.phase("steps")
    for step in journal.of(Step):
        if step.error and (begin is None or step.t < begin):
            yield f"the setup failed: {step.text}: {step.error}"
    seen = [each for each in journal.of(Health) if begin is None or each.t <= begin]
    if seen and seen[-1].problems:
        yield f"the cluster was unhealthy before the faults: {'; '.join(seen[-1].problems[:3])}"
    if begin is None:
        yield "the steps did not begin"
    elif not seen:
        yield "the health of the cluster was not seen before the steps"
    first = journal.faults[0].start if journal.faults else 0.0
    for load, ops in journal.ops.items():
        before = [op for op in ops[: bisect_left(ops, first, key=itemgetter(0))] if op.end < first]
        failed = [op for op in before if op.outcome != "ok"]
        if len(before) >= BASELINE_OPS_MIN and 2 * len(failed) > len(before):
            count = f"{len(failed)} of {len(before)} requests of {load}"
            yield f"{count} failed before the first fault: {failed[-1].error}"


def check_faults(journal: Journal) -> Check:
    """Each fault has evidence that it took effect."""
    faults = journal.faults
    if not faults:
        return Check("faults", Result.SKIPPED, "there were no faults")
    idle = [span for span in faults if not any(each.effective for each in span.evidence)]
    doubt = ""
    if idle:
        why = "".join(f": {each.text}" for each in idle[0].evidence[-1:] if each.text)
        doubt = f"nothing shows that `{idle[0].text}` at {idle[0].start:.2f}s took effect{why}"
    shown = Measurement("with evidence", len(faults) - len(idle), limit=len(faults), at_least=True)
    return conclude("faults", "each fault took effect", (), [shown], doubt)


def check_load(journal: Journal) -> Check:
    """There were enough writes, each load kept its rate, and every fault met requests."""
    writes = sum(
        op.acknowledged for load in register_loads(journal) for op in journal.ops.get(load, ())
    )
    measured = [
        Measurement("requests", sum(map(len, journal.ops.values()))),
        Measurement("acknowledged writes", writes, limit=WRITES_MIN, at_least=True),
    ]
    doubt = next(_gaps_in_load(journal), "")
    if writes < WRITES_MIN:
        doubt = f"too little load: {writes} acknowledged writes; raise the rate, or run for longer"
    return conclude("load", "there was enough load", (), measured, doubt)


def _gaps_in_load(journal: Journal) -> Iterator[str]:
    ends = {each.load: each.t for each in journal.of(LoadEnded)}
    for load in journal.of(LoadStarted):
        due = int(load.rate * (ends.get(load.load, load.t) - load.t))
        sent = len(journal.ops.get(load.load, ()))
        if sent < int(SENT_SHARE_MIN * due) or not sent:
            yield f"too little load: {load.load} sent {sent} of the {due} requests that were due"
    for span in journal.faults:
        bounds = (span.start - NEAR_SECONDS, span.end + NEAR_SECONDS)
        found = (
            [bisect_left(ops, t, key=itemgetter(0)) for t in bounds] for ops in journal.ops.values()
        )
        if all(first == last for first, last in found):
            yield f"too little load: no request was due during `{span.text}`; raise the rate"
