"""Checks that a lock has one holder at a time, and that its fencing tokens grow. Pure.

A process certainly holds the lock from the completion of its acquire to the invocation of its next
release that did not fail, or until its lease may have expired. The history is wrong exactly if two
such spans overlap.
"""

from __future__ import annotations

import math
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from typing import Final, Self

import attrs

from k8slite.grammar.fields import POSITIVE_DURATION, option
from k8slite.lab.checkers.histories.circumstances import faults_of, struck_at
from k8slite.lab.checkers.histories.history import (
    HistoryChecker,
    Proof,
    by_key,
    doubted,
    proof,
    shown,
    with_caveat,
)
from k8slite.lab.journal import Call, FaultSpan, Journal, LoadStarted
from k8slite.lab.journal.verdict import Cause, Check, Measurement, seconds

LEASE_TOPIC: Final = "lockLease"
"""The `Observation` of a lease that the scenario does not state, and that the run has measured."""
WHOLE_LEASE_SHARE: Final = 0.7
"""The share of its lease after which a hold counts as the longest that a client can risk."""


@attrs.frozen(kw_only=True)
class LockHistory(HistoryChecker):
    kind = "lockHistory"
    workload = "lock"
    functions = ("acquire", "release")

    lease: float = option(
        POSITIVE_DURATION, "the lock's TTL, after which it may expire while it is held", 0.0
    )

    def for_load(self, journal: Journal, load: LoadStarted) -> Self:
        checker = super().for_load(journal, load)
        lease = checker.lease or _measured(journal, load, "seconds")
        return attrs.evolve(checker, lease=lease)

    def wrong_value(self, call: Call) -> str:
        if _has_token(call) and type(call.result) is not int:
            return f"an acquire returns a whole number as its token, not {shown(call.result)}"
        return ""

    def check_calls(self, calls: Sequence[Call]) -> Check:
        firsts = (next(_violations(same, self.lease or math.inf), None) for same in by_key(calls))
        acquired = sum(call.f == "acquire" and call.outcome == "ok" for call in calls)
        measured = [
            Measurement("acquired", acquired),
            Measurement("with a fencing token", sum(map(_has_token, calls))),
        ]
        doubt = "" if acquired else "no acquire succeeded"
        claim = "one holder at a time"
        proofs = filter(None, firsts)
        return self.conclude_from(claim, proofs, measured, doubt, cause=Cause.UNTESTED)

    def check_run(
        self, check: Check, journal: Journal, load: LoadStarted, calls: Sequence[Call]
    ) -> Check:
        """Qualify a pass if no lock was held during a fault, as then no holder could be lost."""
        faults = faults_of(journal, load)
        holds = list(_holds(calls))
        refusals = sorted(op.sent for op in journal.ops.get(load.load, ()) if op.rejected)
        unmet = [span for span in faults if not self._was_held(span, holds, refusals)]
        if lease := _measured(journal, load, "measured"):
            remark = f"it expires after about {seconds(lease)}, so set the load's `lease`"
            check = attrs.evolve(check, remark=remark)
        if faults:
            held = Measurement("faults that it was held through", len(faults) - len(unmet))
            check = attrs.evolve(check, measurements=[*check.measurements, held])
        if unmet:
            text = f"no holder kept the lock through the fault `{unmet[0].text}`"
            if len(unmet) > 1:
                text += f" and {len(unmet) - 1} more"
            text += " while another client tried"
            # A scenario with one client asks only about its tokens.
            had_rivals = any(call.f == "acquire" and call.outcome == "fail" for call in calls)
            if len(unmet) == len(faults) and had_rivals:
                return doubted(check, text, Cause.UNTESTED)
            return with_caveat(check, text)
        return check

    def _was_held(
        self, span: FaultSpan, holds: Sequence[tuple[float, float]], refusals: Sequence[float]
    ) -> bool:
        """Whether a hold from before a fault lasted until a rival was refused, or for its lease."""
        struck = span.end if span.once else struck_at(span)
        index = bisect_left(refusals, struck)
        refused = refusals[index] if index < len(refusals) else math.inf
        whole = WHOLE_LEASE_SHARE * self.lease or math.inf
        return any(
            start <= struck < end and (refused < end or end - start >= whole)
            for start, end in holds
        )


def _measured(journal: Journal, load: LoadStarted, name: str) -> float:
    found = (each.data for each in journal.observations(LEASE_TOPIC))
    return next((float(data[name]) for data in found if data["load"] == load.load), 0.0)


def _holds(calls: Sequence[Call]) -> Iterator[tuple[float, float]]:
    """The start and end of each span in which a client relied on the lock."""
    since: dict[str, float] = {}
    for call in calls:
        if call.process in since:
            yield since.pop(call.process), call.t
        if call.f == "acquire" and call.outcome == "ok":
            since[call.process] = call.end


def _has_token(call: Call) -> bool:
    """Whether an acquire returned a fencing token, and not just the value that it was sent."""
    return call.f == "acquire" and call.outcome == "ok" and call.result not in (None, call.value)


def _violations(calls: Sequence[Call], lease: float) -> Iterator[Proof]:
    holder: Call | None = None
    fenced: Call | None = None
    certain = (call for call in calls if call.f == "release" or call.outcome == "ok")
    for call in sorted(certain, key=lambda c: c.invoked if c.f == "release" else c.completed):
        if holder is not None and call.f == "acquire" and call.t - holder.end >= lease:
            holder = None  # it has expired, so the same process also begins a new hold
        if holder is not None and holder.process == call.process:
            holder = None if call.f == "release" else holder
        elif call.f == "acquire":
            if holder is not None and call.end - holder.t < lease:
                later = (c for c in calls if c.f == "release" and c.invoked > call.completed)
                release = [c for c in later if c.process == holder.process][:1]
                text = f"process {call.process} got the lock while process {holder.process} held it"
                yield proof(f"two holders: {text}", "second holder", call, [holder, *release])
            holder = call
            if _has_token(call):
                if fenced is not None and call.result <= fenced.result:
                    text = f"the fencing token did not grow: {call.result} follows {fenced.result}"
                    yield proof(text, "old token", call, [fenced])
                fenced = call
