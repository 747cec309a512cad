"""Finds linearizability violations among a load's operations (pure).

Revisions give the order of all changes, so one pass decides what would otherwise need a search:
no operation may see or make a state that is older than one seen before the operation was sent.
Keys whose answers have no revisions are left to the search of `checkers.linearizable`.
"""

from __future__ import annotations

import math
from bisect import bisect_right
from collections.abc import Iterator
from operator import attrgetter
from typing import Final

from k8slite.lab.checkers.changes import Changes, Sighting, describe, time_of
from k8slite.lab.checkers.store.history import History
from k8slite.lab.checkers.store.linearizable import (
    ABSENT,
    NotLinearizable,
    Register,
    check_linearizable,
)
from k8slite.lab.journal import Op
from k8slite.lab.journal.verdict import Violation

SEARCH_STATES_MAX: Final = 200_000
_Found = tuple[str, Sighting | None]
"""What is wrong with an operation, and the change that shows it."""


def anomalies(changes: Changes, *, complete: bool) -> Iterator[Violation]:
    """The violations of linearizability. Raises SearchTooLong.

    `complete`: whether every write is in the journal, so that its absence proves something.
    """
    for first, second in changes.forks:
        text = f"revision {first.revision} has two different changes"
        yield Violation(
            max(map(time_of, (first, second))), text, (describe(first), describe(second))
        )
    took_effect: dict[str, int] = {}
    yield from _origins(changes, took_effect, complete=complete)
    plain = {op.key: None for op in changes.ops if _lacks_revision(op)}
    yield from _RealTime(changes, took_effect, plain, complete=complete).violations()
    if complete:
        yield from _searched(changes, plain)


def _lacks_revision(op: Op) -> bool:
    return op.outcome == "ok" and not op.rejected and op.value is not None and not op.revision


def _origins(changes: Changes, took_effect: dict[str, int], complete: bool) -> Iterator[Violation]:
    """Find values that do not come from exactly one application of an unrejected write."""
    initial = {item[1] for each in changes.listings if each.initial for item in each.items}
    for revision in sorted(changes.at):
        seen = changes.at[revision]
        if seen.value is None or seen.value in initial:
            continue
        writer = changes.writers.get(seen.value)
        t = time_of(seen)
        earlier = took_effect.setdefault(seen.value, revision)
        if writer is None or writer.key != seen.key:
            if complete:
                yield Violation(t, f"{seen.key} has a value that nobody wrote", (describe(seen),))
        elif earlier != revision:
            lines = (describe(changes.at[earlier]), describe(seen))
            yield Violation(t, f"a write of {seen.key} took effect twice", lines)
        elif writer.outcome == "fail" or writer.rejected:
            lines = (describe(writer), describe(seen))
            yield Violation(t, f"a write of {seen.key} was refused, and took effect", lines)


class _RealTime:
    """Checks each operation against the newest revision that was answered before it was sent."""

    def __init__(
        self, changes: Changes, took_effect: dict[str, int], skip: dict[str, None], complete: bool
    ) -> None:
        self._changes = changes
        self._took_effect = took_effect
        self._skip = skip
        self._complete = complete
        self._implied: dict[Op, int] = {}
        """The least revision that explains an answer without one: an absent key, a rejection."""
        self._unseen: dict[str, float] = {}
        """By key, when the first write was sent that may have changed it without a trace."""
        for op in changes.ops:
            traced = op.revision or op.value in took_effect
            if op.is_write and op.outcome != "fail" and not op.rejected and not traced:
                self._unseen[op.key] = min(op.sent, self._unseen.get(op.key, math.inf))

    def violations(self) -> Iterator[Violation]:
        ops = [op for op in self._changes.ops if op.outcome != "fail" and op.key not in self._skip]
        answers = sorted((op for op in ops if op.outcome == "ok"), key=attrgetter("end"))
        ops.sort(key=attrgetter("sent"))
        floor, witness, position = 0, None, 0
        for listing in self._changes.listings:
            floor = max([floor, *(item[2] for item in listing.items if listing.initial)])
        for op in ops:
            while position < len(answers) and answers[position].end < op.sent:
                answer = answers[position]
                seen = 0 if answer.rejected else answer.revision
                seen = seen or self._implied.get(answer, 0)
                if seen > floor:
                    floor, witness = seen, answer
                position += 1
            if op.kind == "get":
                found = self._read(op, floor) if op.outcome == "ok" else None
            else:
                found = self._rejection(op, floor) if op.rejected else self._write(op, floor)
            if found is not None:
                text, other = found
                lines = [describe(each) for each in (other, witness, op) if each is not None]
                yield Violation(op.end, text, tuple(dict.fromkeys(lines)))

    def _read(self, op: Op, floor: int) -> _Found | None:
        changes = self._changes
        writer = changes.writers.get(op.value) if op.value is not None else None
        if writer is not None and writer.sent > op.end:
            return f"a read of {op.key} returned a value before it was written", writer
        newest = changes.newest(op.key, floor)
        if newest is None or newest.revision <= op.revision:
            return None
        if op.value is None:
            deletion = changes.deletion_after(op.key, newest.revision - 1, op.end)
            if deletion is not None:
                self._implied[op] = deletion
                return None
        return f"a read of {op.key} returned a stale value", newest

    def _write(self, op: Op, floor: int) -> _Found | None:
        revision = op.revision if op.acknowledged else self._took_effect.get(op.value or "", 0)
        if not revision:
            return None
        if revision <= floor:
            return f"a write of {op.key} got a revision from before it was sent", None
        before = self._changes.newest(op.key, revision - 1) if op.kind == "cas" else None
        if before is None or before.revision == op.expected:
            return None
        if op.expected == 0 and (before.value is None or self._unsure(op.key, math.inf)):
            return None
        if before.revision < op.expected < revision and not self._complete:
            return None
        return f"a write of {op.key} took effect although its condition did not hold", before

    def _rejection(self, op: Op, floor: int) -> _Found | None:
        """The violation if a write was rejected although its condition held the whole time."""
        changes = self._changes
        newest = changes.newest(op.key, floor)
        exists = newest is not None and newest.value is not None
        current = newest.revision if newest is not None and exists else 0
        holds = exists if op.kind == "delete" else current == op.expected
        if not holds or self._unsure(op.key, op.end):
            return None
        line = changes.by_key.get(op.key, [])
        following = bisect_right(line, floor)
        if following < len(line):
            change = changes.at[line[following]]
            writer = changes.writers.get(change.value) if change.value is not None else change
            if not isinstance(writer, Op) or writer.sent <= op.end:
                self._implied[op] = change.revision
                return None
        return f"a write of {op.key} was rejected although its condition held", newest

    def _unsure(self, key: str, by: float) -> bool:
        """Whether the key may have had an unobserved change by then."""
        return not self._complete or (key in self._unseen and self._unseen[key] <= by)


def _searched(changes: Changes, keys: dict[str, None]) -> Iterator[Violation]:
    by_key: dict[str, list[Op]] = {key: [] for key in keys}
    for op in changes.ops if keys else ():
        if op.key in by_key:
            by_key[op.key].append(op)
    initial = {i[0]: i[1] for each in changes.listings if each.initial for i in each.items}
    for key, ops in by_key.items():
        start: Register = (initial[key].encode(), None) if key in initial else ABSENT
        try:
            check_linearizable(_history(ops), {b"": start}, states_max=SEARCH_STATES_MAX)
        except NotLinearizable as error:
            stuck = ops[error.stuck.client]
            near = [describe(op) for op in ops if op.end >= stuck.sent and op.sent <= stuck.end]
            yield Violation(stuck.end, f"no order explains the answers for {key}", near[:20])


def _history(ops: list[Op]) -> History:
    """Convert one key's operations to a `History` without revisions, one client per operation."""
    history = History()
    for number, op in enumerate(ops):
        if op.outcome == "fail" or (op.kind == "cas" and op.rejected):
            continue
        value = None if op.value is None else op.value.encode()
        kind = "put" if op.kind == "cas" else op.kind
        operation = history.begin(op.sent, number, kind, b"", value if kind == "put" else None)
        if op.outcome == "ok":
            read = None if value is None else (value, None)
            operation.ok(op.end, read if kind == "get" else not op.rejected, None)
    return history
