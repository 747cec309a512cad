"""Checks that each replica of a set ends with all elements that were added, and no others. Pure."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Container, Hashable, Iterator, Sequence
from typing import Any, Final, NamedTuple

import attrs

from k8slite.lab.checkers.histories.history import (
    EXAMPLES,
    HistoryChecker,
    Proof,
    identity,
    proof,
    shown,
)
from k8slite.lab.journal import Call, Journal, LoadStarted, measures
from k8slite.lab.journal.application_records import (
    IndirectClients,
    MemberRead,
    MemberSettings,
    WriteEndpoint,
)
from k8slite.lab.journal.verdict import Cause, Check, Measurement

SURPLUS_WORDS: Final = {
    "invented": "a read returned {}, which was never written before",
    "dirty": "dirty read: a read returned {}, although its add had failed",
    "duplicated": "a read returned {} more often than it was added",
}


class _Surplus(NamedTuple):
    """An element that a read has too often, with the adds of it that had begun by then."""

    label: str
    element: Any
    read: Call
    adds: Sequence[Call]


class _Gap(NamedTuple):
    """An element that a final read lacks. `witness` is a read that has it, if one does."""

    add: Call
    read: Call
    witness: Call | None


class _Key:
    """The calls on one set, and the contents that its reads observed."""

    def __init__(self, calls: Sequence[Call]) -> None:
        self.adds: dict[Hashable, list[Call]] = {}
        for call in calls:
            if call.f == "add":
                self.adds.setdefault(identity(call.value), []).append(call)
        self.acknowledged = [call for call in calls if call.f == "add" and call.outcome == "ok"]
        self.reads = reads = [call for call in calls if call.f == "read" and call.outcome == "ok"]
        written = max((add.completed for add in self.acknowledged), default=0)
        self.finals = [r for r in reads if r.invoked > written and r.completed > reads[-1].invoked]
        """The reads that follow all acknowledged adds, and that no other read follows."""
        self.first_reads: dict[Hashable, Call] = {}
        """For each element that was added, the read that was the first to return it."""
        self.surplus: list[_Surplus] = []
        for read in sorted(reads, key=lambda call: call.completed):
            self._take(read)

    def _take(self, read: Call) -> None:
        """Judge the new and the repeated elements of a read. Judging all would be too slow."""
        is_plain = set(map(type, read.result)) <= {int, str}
        elements = read.result if is_plain else list(map(identity, read.result))
        found = set(elements)
        suspects = found.difference(self.first_reads)
        counts = Counter(elements) if len(found) < len(elements) else Counter()
        suspects.update(element for element, count in counts.items() if count > 1)
        for element, value in zip(elements, read.result, strict=True) if suspects else ():
            if element in suspects:
                suspects.remove(element)
                self._judge(element, value, max(1, counts[element]), read)

    def _judge(self, element: Hashable, value: Any, count: int, read: Call) -> None:
        begun = [add for add in self.adds.get(element, ()) if add.invoked < read.completed]
        possible = sum(add.outcome != "fail" for add in begun)
        if possible:
            self.first_reads.setdefault(element, read)
        if count > possible:
            label = "duplicated" if possible else "dirty" if begun else "invented"
            self.surplus.append(_Surplus(label, value, read, begun))

    def gaps(self) -> Iterator[tuple[str, _Gap]]:
        """Each element that is `lost` from all final reads, or `missing` from some."""
        finals = [(read, set(map(identity, read.result))) for read in self.finals]
        for element, adds in self.adds.items():
            lacking = [read for read, found in finals if element not in found]
            if not lacking:
                continue
            having = next((read for read, found in finals if element in found), None)
            seen = self.first_reads.get(element)
            certain = [add for add in adds if add.outcome == "ok"]
            if not certain and seen is not None:
                # Without an acknowledgement, it may have taken effect just before it was read.
                lacking = [read for read in lacking if read.invoked > seen.completed]
                certain = [add for add in adds if add.outcome == "info"][: bool(lacking)]
            for add in certain:
                yield "missing" if having else "lost", _Gap(add, lacking[0], having or seen)


def is_of_database(journal: Journal, load: LoadStarted) -> bool:
    """Whether a `set` load has limits or records that only the database kit can judge."""
    loads = {each.load for each in journal.of(MemberSettings)}
    loads.update(each.load for each in journal.of(MemberRead))
    loads.update(each.load for each in journal.of(WriteEndpoint))
    loads.update(each.load for each in journal.of(IndirectClients))
    return bool(load.options) or load.load in loads


@attrs.frozen(kw_only=True)
class SetHistory(HistoryChecker):
    kind = "setHistory"
    workload = "set"
    functions = ("add", "read")

    def judges(self, journal: Journal, load: LoadStarted) -> bool:
        return super().judges(journal, load) and not is_of_database(journal, load)

    def wrong_value(self, call: Call) -> str:
        if call.f == "add":
            return "an add needs its element as its value" if call.value is None else ""
        if call.outcome == "ok" and not isinstance(call.result, list):
            return f"a read of a set returns a list such as [3, 7], not {shown(call.result)}"
        return ""

    def check_calls(self, calls: Sequence[Call]) -> Check:
        return self._check_calls(calls, tolerates_loss=False)

    def _check_calls(
        self, calls: Sequence[Call], *, tolerates_loss: bool, ignored: Container[int] = ()
    ) -> Check:
        grouped: dict[str, list[Call]] = {}
        for call in calls:
            grouped.setdefault(call.key, []).append(call)
        keys = {name: _Key(same) for name, same in grouped.items()}
        acknowledged = sum(len(key.acknowledged) for key in keys.values())
        gaps = sorted((e for k in keys.values() for e in k.gaps()), key=lambda e: e[1].add.invoked)
        gaps = [(label, gap) for label, gap in gaps if gap.add.invoked not in ignored]
        lost, missing = ([gap for label, gap in gaps if label == w] for w in ("lost", "missing"))
        distinct = {
            (each.read.key, identity(each.element), each.label): each
            for key in keys.values()
            for each in reversed(key.surplus)
        }
        surplus = sorted(distinct.values(), key=lambda each: each.read.completed)
        is_loss = bool(lost) and not tolerates_loss
        proofs = [_loss(lost, acknowledged)] if is_loss else []
        proofs = proofs or ([_divergence(missing)] if missing else [])
        proofs = proofs or [_surplus(each) for each in surplus[:1]]
        unread = [name for name, key in keys.items() if key.acknowledged and not key.finals]
        counts = Counter(e.label for e in surplus)
        was_read = any(k.reads for k in keys.values())
        unwritten = counts["invented"] + counts["dirty"]
        measured = [
            Measurement(measures.ACKNOWLEDGED, acknowledged),
            Measurement(measures.LOST, math.nan if unread and not lost else len(lost)),
            Measurement("never written", unwritten if was_read else math.nan),
        ]
        if counts["duplicated"]:
            measured.append(Measurement(measures.DUPLICATED, counts["duplicated"]))
        if missing:
            measured.append(Measurement(measures.MISSING_ON_A_REPLICA, len(missing)))
        doubt, cause = ("", None) if acknowledged else ("no add was acknowledged", Cause.UNTESTED)
        if unread:
            of_key = f" of key {unread[0]}" if unread[0] else ""
            doubt = f"no final read{of_key}: one must succeed after the last acknowledged add"
            cause = Cause.UNREAD
        culprits = ((gap.add, label) for label, gap in gaps if (label == "lost") == is_loss)
        claim = "no acknowledged write was lost"
        return self.conclude_from(claim, proofs, measured, doubt, culprits, cause)


def _cited(gaps: Sequence[_Gap]) -> Iterator[Call]:
    return (call for gap in gaps[:EXAMPLES] for call in (gap.add, gap.read))


def _loss(lost: Sequence[_Gap], acknowledged: int) -> Proof:
    only_read = [gap for gap in lost if gap.add.outcome != "ok"]
    count = len(lost) - len(only_read)
    parts = list[str]()
    if count:
        parts.append(f"{count:,} of {acknowledged:,} acknowledged writes")
    if only_read:
        what = "write" if len(only_read) == 1 else "writes"
        parts.append(f"{len(only_read):,} unacknowledged {what} that had been read")
    witnesses = (gap.witness for gap in lost[:EXAMPLES] if gap.witness and gap in only_read)
    return proof(f"lost {', and '.join(parts)}", "lost", lost[0].add, [*_cited(lost), *witnesses])


def _divergence(missing: Sequence[_Gap]) -> Proof:
    add, read, witness = missing[0]
    assert witness is not None
    text = (
        f"the replicas have diverged on {len(missing):,} of the writes: the final read of process "
        f"{read.process} lacks {shown(add.value)}, and that of process {witness.process} has it"
    )
    return proof(text, "missing", add, [*_cited(missing), witness])


def _surplus(found: _Surplus) -> Proof:
    text = SURPLUS_WORDS[found.label].format(shown(found.element))
    return proof(text, found.label, found.read, found.adds[:EXAMPLES])
