"""Checks that reads, writes and compare-and-set on each key are linearizable. Pure."""

from __future__ import annotations

import math
from bisect import bisect_right
from collections.abc import Hashable, Iterator, Sequence
from itertools import accumulate
from operator import attrgetter
from typing import Final

from k8slite.lab.checkers.histories.history import (
    EXAMPLES,
    HistoryChecker,
    Proof,
    by_key,
    identity,
    proof,
    shown,
)
from k8slite.lab.journal import Call
from k8slite.lab.journal.verdict import Cause, Check, Measurement
from k8slite.lab.kits.history.checks.search import ANY, Access, GaveUp, unexplained

STEPS: Final = 20_000_000
STEPS_PER_CALL: Final = 2_000
"""The steps that each call of a key adds to the budget of its linearizability search."""


class RegisterHistory(HistoryChecker):
    kind = "registerHistory"
    workload = "register"
    functions = ("read", "write", "cas")

    def wrong_value(self, call: Call) -> str:
        if call.f == "cas" and not (isinstance(call.value, list) and len(call.value) == 2):
            return f"the value of a cas is [expected, new], not {shown(call.value)}"
        if call.f == "write" and call.value is None and call.result is not None:
            return "a write needs its value in its invocation"
        return ""

    def check_calls(self, calls: Sequence[Call]) -> Check:
        keys = by_key(call for call in calls if call.f != "read" or call.outcome == "ok")
        failed = [call for call in calls if call.outcome == "fail" and call.f != "read"]
        proofs = []
        stale = list[Call]()
        undecided = list[str]()
        for same in keys:
            accesses = [_access(call) for call in same]
            # Keys that are too hard get ever fewer steps, so that many of them end soon.
            steps = STEPS // (1 + len(undecided)) ** 2 + STEPS_PER_CALL * len(same)
            try:
                if (index := unexplained(accesses, steps)) is not None:
                    stuck = same[index]
                    proofs.append(_dirty_read(same, stuck, failed) or _proof(same, stuck))
                    stale += _stale_reads(same)
            except GaveUp:
                undecided.append(same[0].key)
        doubt, cause = "", None
        if undecided:
            on = f" on key {undecided[0]}" if undecided[0] else ""
            doubt = f"the search gave up{on}; use fewer clients per key, or change keys sooner"
            cause = Cause.TIMEOUT
        elif not any(call.outcome == "ok" and call.f != "write" for call in calls):
            doubt = "no read or cas succeeded, so nothing shows what the register held"
            cause = Cause.UNTESTED
        measured = [Measurement("operations", len(calls)), Measurement("keys", len(list(keys)))]
        named = {each.culprit.invoked for each in proofs}
        culprits = ((read, "stale") for read in stale if read.invoked not in named)
        claim = "the history is linearizable"
        return self.conclude_from(claim, proofs, measured, doubt, culprits, cause)


def _access(call: Call) -> Access:
    before: Hashable
    if call.f == "cas":
        before, after = map(identity, call.value)
    elif call.f == "write":
        before = ANY
        after = identity(call.value)
    else:
        before = after = identity(call.result)
    return Access(call.invoked, call.completed if call.outcome == "ok" else math.inf, before, after)


def _stale_reads(calls: Sequence[Call]) -> Iterator[Call]:
    """The reads of a value that another write had certainly replaced before they began."""
    writes = [_access(call) for call in calls if call.f != "read"]
    written: dict[Hashable, float] = {None: 0}
    for write in writes:
        written[write.after] = max(written.get(write.after, 0), write.completed)
    # For each write, the first completion among it and those that were invoked later.
    firsts = [*accumulate((write.completed for write in reversed(writes)), min)][::-1]
    for read in calls:
        if read.f == "read" and (value := identity(read.result)) in written:
            index = bisect_right(writes, written[value], key=attrgetter("invoked"))
            if index < len(writes) and firsts[index] < read.invoked:
                yield read


def _dirty_read(calls: Sequence[Call], stuck: Call, failed: Sequence[Call]) -> Proof | None:
    """The proof of a dirty read, if `stuck` has probably read the value of a failed write.

    Where values repeat, most of them were at some time refused to a cas, or failed to be written.
    So if another call wrote the value too, only a write that has just failed counts.
    """
    found = stuck.result if stuck.f == "read" else stuck.value[0]

    def wrote_it(call: Call) -> bool:
        is_write = call.f != "read" and call.key == stuck.key and call is not stuck
        is_begun = is_write and call.invoked < stuck.completed
        return is_begun and _access(call).after == identity(found)

    culprits = list(filter(wrote_it, failed))
    sources = list(filter(wrote_it, calls))
    text = f"dirty read: the {stuck.f} of process {stuck.process} found {shown(found)}"
    if not culprits or found is None:
        return None
    if not sources:
        text += f", although the {culprits[-1].f} of that value had failed"
        return proof(text, "dirty", stuck, culprits[-1:])
    done = [c for c in calls if c.f != "read" and c.outcome == "ok" and c.completed < stuck.invoked]
    recent = [c for c in culprits if c.f == "write" and done and c.completed > done[-1].invoked]
    if not recent:
        return None
    text += ", which a write had just failed to write; or else it is stale, from an earlier write"
    return proof(text, "dirty", stuck, [sources[-1], done[-1], recent[-1]])


def _proof(calls: Sequence[Call], stuck: Call) -> Proof:
    """The proof that the call `stuck` is not linearizable: its value's source and successor."""
    found = stuck.result if stuck.f == "read" else stuck.value[0]
    begun = [call for call in calls if call.invoked < stuck.completed and call is not stuck]
    same = [call for call in begun if _access(call).after == identity(found)]
    sources = sorted((call for call in same if call.f != "read"), key=attrgetter("completed"))
    text = f"not linearizable: the {stuck.f} of process {stuck.process} found {shown(found)}"
    if not sources and found is not None:
        return proof(f"{text}, which was never written before", "invented", stuck, ())
    others = [c for c in begun if c.outcome == "ok" and _access(c).after != identity(found)]
    earlier = [call for call in others if call.completed < stuck.invoked]
    newer = [*earlier[-1:], *[call for call in earlier if call.f != "read"][-1:]]
    written = max((_access(call).completed for call in sources), default=0)
    if earlier and written < earlier[-1].invoked:
        return proof(
            f"{text}, which had been replaced", "stale", stuck, [*sources[-1:], earlier[-1]]
        )
    during = [call for call in others if call.completed > stuck.invoked and call.f != "read"]
    nearby = [*sources[-EXAMPLES:], *same[-1:], *newer, *during[:EXAMPLES]]
    if earlier:
        last = max(earlier, key=attrgetter("completed"))
        seen = (
            last.value[1] if last.f == "cas" else last.value if last.f == "write" else last.result
        )
        text += f" after {shown(seen)} had been {'read' if last.f == 'read' else 'written'}"
        nearby.append(last)
    text += ", which no order of the operations explains"
    return proof(text, "stale", stuck, nearby, Cause.NOT_LINEARIZABLE)
