"""Judges a broker's reads as consumers would: order matters, and duplicates are allowed. Pure."""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Mapping, Sequence

import attrs

from k8slite.lab.checkers.histories.history import (
    HistoryChecker,
    identity,
    proof,
    shown,
)
from k8slite.lab.journal import Call, measures
from k8slite.lab.journal.verdict import Cause, Check, Measurement, Result


def _is_read(call: Call) -> bool:
    return call.f == "read" and call.outcome == "ok"


def _first_deliveries(read: Call) -> Call:
    return read._replace(result=list({identity(each): each for each in read.result}.values()))


def without_duplicates(calls: Sequence[Call]) -> list[Call]:
    """The calls, with only the first delivery of each message in each read."""
    return [_first_deliveries(call) if _is_read(call) else call for call in calls]


def _overtaken(read: Call, adds: Mapping[Hashable, Call]) -> Iterator[tuple[Call, Call]]:
    """Pair each late message with one that was sent after its acknowledgement, but came first.

    A message without an acknowledgement may be stored at any later time.
    """
    newest = None
    for add in filter(None, map(adds.get, map(identity, _first_deliveries(read).result))):
        if newest is None or add.invoked > newest.invoked:
            newest = add
        elif add.outcome == "ok" and add.completed < newest.invoked:
            yield add, newest


def _messages(count: int) -> str:
    return f"{count:,} message{'s' * (count != 1)}"


def with_deliveries(checker: HistoryChecker, check: Check, calls: Sequence[Call]) -> Check:
    """Add order and duplicates to a check of the calls `without_duplicates`."""
    reads = list(filter(_is_read, calls))
    if not reads:
        return check
    adds = {identity(call.value): call for call in calls if call.f == "add"}
    late, read = max(((list(_overtaken(r, adds)), r) for r in reads), key=lambda e: len(e[0]))
    duplicates = max(len(r.result) - len(_first_deliveries(r).result) for r in reads)
    measured = [
        *check.measurements,
        Measurement(measures.OUT_OF_ORDER, len(late)),
        Measurement(measures.DUPLICATED, duplicates),
    ]
    if check.result is Result.FAIL:
        also = [f"{_messages(len(late))} also arrived out of order"] if late else []
        return attrs.evolve(check, measurements=measured, notes=[*check.notes, *also])
    if late:
        add, newer = late[0]
        text = (
            f"{_messages(len(late))} arrived out of order: {shown(add.value)} was acknowledged "
            f"before {shown(newer.value)} was sent, but delivered after it"
        )
        found = proof(text, "out of order", read, [add, newer], Cause.OUT_OF_ORDER)
        return checker.conclude_from("", [found], measured)
    if check.result is not Result.PASS:
        return attrs.evolve(check, measurements=measured)
    claim = check.text if check.caveat else "no acknowledged message was lost"
    text = f"{claim}; 0 out of order, {duplicates:,} duplicate{'s' * (duplicates != 1)}"
    return attrs.evolve(check, text=text, measurements=measured)
