"""Infers the order of each list from its reads, and finds the anomalies that need no cycle. Pure.

A transaction is named by the index of its call.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from k8slite.lab.journal import Call
from k8slite.lab.kits.history.transactions import levels
from k8slite.lab.kits.history.transactions.levels import Kind

Atom = int | str
"""A key or an element."""
Read = tuple[int, Sequence[Atom]]
"""A transaction that committed, and the list that it saw."""


class Flaw(NamedTuple):
    """An anomaly on one key."""

    kind: Kind
    key: Atom
    reads: Sequence[Read]
    writer: int | None = None
    element: Atom | None = None


class Versions:
    """The versions of one list, as inferred from the history."""

    __slots__ = ("diverges", "failed", "followers", "order", "reads", "updates", "writers")

    def __init__(self) -> None:
        self.writers: dict[Atom, int] = {}
        """The transaction of each element, unless it failed."""
        self.failed: dict[Atom, int] = {}
        self.followers: dict[Atom, Atom] = {}
        """For each element, the next one that the same transaction appended."""
        self.reads: list[Read] = []
        """The list's reads by invocation, without the elements that are anomalies themselves."""
        self.updates: list[Read] = []
        """The reads after which their transactions appended for the first time."""
        self.order: Sequence[Atom] = ()
        """The longest read."""
        self.diverges = False
        """Whether a read is no prefix of `order`."""


class Lists:
    """The versions of all lists of a history, and their flaws.

    The last read of a key and those that overlap it are final if they begin at `final_from` or
    later. They must have every append that was acknowledged or read before.
    """

    def __init__(self, calls: Sequence[Call], final_from: float) -> None:
        self.calls = calls
        self.keys: dict[Atom, Versions] = defaultdict(Versions)
        self.flaws: dict[Kind, Flaw] = {}
        """The earliest of each kind."""
        self.committed = [call.outcome == "ok" for call in calls]
        """Whether each transaction is known to have committed: it is `ok`, or was read from."""
        self.missing: list[int] = []
        """For each acknowledged append that the last read of its key lacks, its transaction."""
        self.lost: list[int] = []
        """For each append that all final reads of its key lack, its transaction."""
        self.diverged: list[int] = []
        """For each append that only some of them lack, its transaction."""
        for index, call in enumerate(calls):
            self._add(index, call)
        for key, versions in self.keys.items():
            if versions.reads:
                self._infer_order(key, versions)
                self._check_atomicity(key, versions)
                self._check_updates(key, versions)
                self._count_missing(versions)
                self._check_final_reads(key, versions, final_from)

    def unread(self, versions: Versions) -> list[int]:
        """The committed transactions that appended after the longest read, in an unknown order."""
        if versions.diverges or len(versions.order) == len(versions.writers):
            return []
        read = set(versions.order)
        writers = (writer for element, writer in versions.writers.items() if element not in read)
        return [writer for writer in dict.fromkeys(writers) if self.committed[writer]]

    def _note(self, flaw: Flaw) -> None:
        def shown_at(flaw: Flaw) -> int:
            if flaw.kind in (levels.LOST, levels.DIVERGED) and flaw.writer is not None:
                return self.calls[flaw.writer].completed
            return max(self.calls[reader].completed for reader, _ in flaw.reads)

        known = self.flaws.get(flaw.kind)
        if known is None or shown_at(flaw) < shown_at(known):
            self.flaws[flaw.kind] = flaw

    def _add(self, index: int, call: Call) -> None:
        keys, is_ok = self.keys, call.outcome == "ok"
        operations = call.result if is_ok else call.value
        for f, key, value in operations:
            if f == "append":
                versions = keys[key]
                (versions.failed if call.outcome == "fail" else versions.writers)[value] = index
            elif is_ok:
                keys[key].reads.append((index, value or []))
        if call.outcome != "fail" and len({each[1] for each in operations}) < len(operations):
            self._relate_operations(index, operations, is_ok)

    def _relate_operations(self, index: int, operations: Sequence[Any], is_ok: bool) -> None:
        """Compare the operations of one transaction that have the same key."""
        appended: dict[Atom, list[Atom]] = defaultdict(list)
        reads: dict[Atom, list[Read]] = defaultdict(list)
        expected: dict[Atom, list[Atom]] = {}
        for f, key, value in operations:
            own, earlier = appended[key], reads[key]
            if f == "append":
                if own:
                    self.keys[key].followers[own[-1]] = value
                elif earlier:
                    self.keys[key].updates.append(earlier[-1])
                own.append(value)
                if earlier:
                    expected[key] = [*expected[key], value]
                for read in earlier:
                    if value in read[1]:
                        self._note(Flaw(levels.FUTURE_READ, key, [read], index, value))
            elif is_ok:
                seen = value or []
                if own and seen[-len(own) :] != own:
                    self._note(Flaw(levels.INTERNAL, key, [(index, seen)], index, own[-1]))
                elif earlier and seen != expected[key]:
                    self._note(Flaw(levels.INTERNAL, key, [earlier[-1], (index, seen)]))
                expected[key] = seen
                earlier.append((index, seen))

    def _infer_order(self, key: Atom, versions: Versions) -> None:
        order = max((seen for _, seen in versions.reads), key=len)
        read = set(order)
        is_sound = len(read) == len(order) and read <= versions.writers.keys()
        if not is_sound or any(seen != order[: len(seen)] for _, seen in versions.reads):
            versions.reads = [self._cleaned(key, versions, each) for each in versions.reads]
            order = max((seen for _, seen in versions.reads), key=len)
            read = {element for _, seen in versions.reads for element in seen}
            if odd := next(_diverging(versions.reads, order), None):
                versions.diverges = True
                other = next(_diverging(versions.reads, odd[1]))
                self._note(Flaw(levels.INCOMPATIBLE, key, sorted([odd, other], key=lambda r: r[0])))
        versions.order = order
        for element in read:
            self.committed[versions.writers[element]] = True

    def _cleaned(self, key: Atom, versions: Versions, read: Read) -> Read:
        """The read without its repeated, aborted and invented elements, which are noted."""
        reader, seen = read
        counts = Counter(seen)
        for element, count in counts.items():
            if element not in versions.writers:
                writer = versions.failed.get(element)
                kind = levels.INVENTED if writer is None else levels.G1A
                self._note(Flaw(kind, key, [read], writer, element))
            if count > 1:
                writer = versions.writers.get(element, versions.failed.get(element))
                self._note(Flaw(levels.DUPLICATE, key, [read], writer, element))
        return reader, [element for element in counts if element in versions.writers]

    def _check_atomicity(self, key: Atom, versions: Versions) -> None:
        """Check that the appends of one transaction are read together, and in their order."""
        followers, writers = versions.followers, versions.writers
        if not followers:
            return
        for read in versions.reads:
            reader, seen = read
            if seen and seen[-1] in followers and writers[seen[-1]] != reader:
                is_reordered = followers[seen[-1]] in seen
                if not is_reordered:
                    self._note(Flaw(levels.G1B, key, [read], writers[seen[-1]], seen[-1]))
        places = {element: place for place, element in enumerate(versions.order)}
        for first, second in followers.items():
            if second in places and places.get(first, len(places)) > places[second]:
                read = next(each for each in versions.reads if each[1] == versions.order)
                self._note(Flaw(levels.REORDERED, key, [read], writers[first], first))
                break

    def _check_updates(self, key: Atom, versions: Versions) -> None:
        firsts: dict[tuple[Atom, ...], Read] = {}
        for read in versions.updates:
            first = firsts.setdefault(tuple(read[1]), read)
            if first is not read:
                self._note(Flaw(levels.LOST_UPDATE, key, [first, read]))

    def _count_missing(self, versions: Versions) -> None:
        reader, seen = versions.reads[-1]
        if len(seen) == len(versions.writers):
            return
        present = set(seen)
        last = self.calls[reader]
        for element, writer in versions.writers.items():
            call = self.calls[writer]
            if element not in present and call.outcome == "ok" and call.completed < last.invoked:
                self.missing.append(writer)

    def _check_final_reads(self, key: Atom, versions: Versions, final_from: float) -> None:
        calls, last = self.calls, self.calls[versions.reads[-1][0]]
        if last.t < final_from:
            return
        finals = [
            (reader, seen)
            for reader, seen in versions.reads
            if calls[reader].t >= final_from and calls[reader].completed > last.invoked
        ]
        everywhere = set.intersection(*(set(seen) for _, seen in finals))
        for element, writer in versions.writers.items():
            if element in everywhere:
                continue
            if calls[writer].outcome == "ok":
                witnesses = list[Read]()
                certain = calls[writer].completed
            elif witnesses := self._first_read(versions, element):
                certain = calls[witnesses[0][0]].completed
            else:
                continue  # it may never have committed
            having = [read for read in finals if element in read[1]]
            lacking = [r for r in finals if r not in having and calls[r[0]].invoked > certain]
            if lacking and having:
                self.diverged.append(writer)
                self._note(Flaw(levels.DIVERGED, key, [lacking[-1], having[0]], writer, element))
            elif lacking:
                self.lost.append(writer)
                self._note(Flaw(levels.LOST, key, [lacking[-1], *witnesses], writer, element))

    def _first_read(self, versions: Versions, element: Atom) -> list[Read]:
        """The read that was the first to return an element, if one did."""
        having = [read for read in versions.reads if element in read[1]]
        return sorted(having, key=lambda read: self.calls[read[0]].completed)[:1]


def _diverging(reads: Sequence[Read], other: Sequence[Atom]) -> Iterator[Read]:
    """The reads that neither begin with `other` nor are a beginning of it."""
    return (read for read in reads if read[1][: len(other)] != other[: len(read[1])])
