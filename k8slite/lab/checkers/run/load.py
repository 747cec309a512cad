"""Checks that there were enough writes, each load kept its rate, and every fault met requests."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from operator import itemgetter
from typing import Final

from attrs import evolve

from k8slite.lab.checkers.changes import register_loads, spared_control_plane
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.loads import HELD_BACK_REMEDY, load_subject, succeeded
from k8slite.lab.journal import AppState, Journal, LoadEnded, LoadStarted, Op, Unsent, measures
from k8slite.lab.journal.causes import cause_of
from k8slite.lab.journal.fault_records import FaultArmed
from k8slite.lab.journal.replies import Failure
from k8slite.lab.journal.verdict import Cause, Check, Measurement, Subject

WRITES_MIN: Final = 10
BACKGROUND_WRITES_MIN: Final = 3
"""The fewest writes that the control plane needs once an application had enough load. Its own load
is then so light that a short run could miss WRITES_MIN by chance."""
SENT_SHARE_MIN: Final = 0.8
"""The least share of its due requests that a load must send, or the runner was the bottleneck."""
NEAR_SECONDS: Final = 1.0


class EnoughLoad(Checker):
    kind = "load"
    subject = Subject.RUN
    always = True

    def check(self, journal: Journal) -> Check:
        is_spared = spared_control_plane(journal)
        if is_spared and not journal.of(LoadStarted):
            return self.skip("the scenario has no load")
        writes = sum(
            op.acknowledged for load in register_loads(journal) for op in journal.ops.get(load, ())
        )
        least = BACKGROUND_WRITES_MIN if _has_tested_application(journal) else WRITES_MIN
        stalled = sum(op.failure is Failure.NOT_SENT for op in journal.of(Op))
        measured = [Measurement(measures.REQUESTS, len(journal.of(Op)) - stalled)]
        if not is_spared:
            measured.append(
                Measurement(measures.ACKNOWLEDGED_WRITES, writes, limit=least, at_least=True)
            )
        if unsent := stalled + len(journal.of(Unsent)):
            measured.append(Measurement("not sent", unsent))
        doubt = next(_gaps_in_load(journal), "")
        if writes < least and not (doubt or is_spared):
            doubt = (
                f"too little load: {writes} acknowledged writes; raise the rate, or run for longer"
            )
        is_mistake = any(cause_of(each) is Cause.BAD_CLIENT for each in journal.of(Unsent))
        cause = Cause.BAD_CLIENT if is_mistake else Cause.UNTESTED
        short = list(_shortfalls(journal))
        remark = "; ".join(text for _, text in short)
        check = self.conclude("there was enough load", (), measured, doubt, remark, cause)
        return evolve(check, caveat="; ".join(text for share, text in short if share < 0.5))


def _has_tested_application(journal: Journal) -> bool:
    loads = (each for each in journal.ops if load_subject(journal, each) is Subject.APPLICATION)
    successes = sum(succeeded(op) for load in loads for op in journal.ops[load])
    return bool(journal.of(AppState)) and successes >= WRITES_MIN


def _shortfalls(journal: Journal) -> Iterator[tuple[float, str]]:
    """The loads on applications that stayed below their rate, each with the share that it sent.

    Their clients wait for each answer, so the rate is only a limit, and the run can still pass.
    """
    ends = {each.load: each.t for each in journal.of(LoadEnded)}
    for load in journal.of(LoadStarted):
        due = int(load.rate * (ends.get(load.load, load.t) - load.t))
        sent = sum(op.failure is not Failure.NOT_SENT for op in journal.ops.get(load.load, ()))
        if load.app and 0 < sent < int(SENT_SHARE_MIN * due):
            count = f"{sent:,} of the {due:,} requests that were due"
            yield sent / due, f"{load.load} sent only {count} ({sent / due:.0%})"


def _gaps_in_load(journal: Journal) -> Iterator[str]:
    ends = {each.load: each.t for each in journal.of(LoadEnded)}
    for load in journal.of(LoadStarted):
        end = ends.get(load.load, load.t)
        ops = journal.ops.get(load.load, ())
        due = int(load.rate * (end - load.t))
        # Requests that waited in vain behind a stalled system are no shortfall of the runner.
        sent = sum(op.t <= end or not op.held for op in ops)
        if (sent < int(SENT_SHARE_MIN * due) and not load.app) or not sent:
            text = f"too little load: {load.load} sent {sent} of the {due} requests that were due"
            reasons = [each.error for each in journal.of(Unsent) if each.load == load.load]
            held = f": {HELD_BACK_REMEDY}" if any(op.held for op in ops) else ""
            yield text + (f": {reasons[0]}" if reasons else held)
    if spared_control_plane(journal):
        return  # the rest concerns the checks of the control plane; limits count their own requests
    armed_early = {e.id for e in journal.of(FaultArmed) if e.t < (journal.phase("steps") or 0.0)}
    # No load can run before an application's first start.
    for span in (each for each in journal.faults if each.fault.id not in armed_early):
        bounds = (span.start - NEAR_SECONDS, span.end + NEAR_SECONDS)
        found = (
            [bisect_left(ops, t, key=itemgetter(0)) for t in bounds] for ops in journal.ops.values()
        )
        if all(first == last for first, last in found):
            yield f"too little load: no request was due during `{span.text}`; raise the rate"
