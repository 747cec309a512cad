"""Records where the data of each durable log entry is, so that it can be read from its segment.

This is derived from the records whenever they are written or replayed, and is never stored.
"""

from __future__ import annotations

from array import array
from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from itertools import groupby
from zlib import crc32

from raftkv.raft.messages import Entry, SnapshotMeta
from raftkv.wire.framing import pack

QUEUED_MAX = 256
ReadPart = Callable[[int, int, int], bytes]
"""Reads from the segment with a sequence number: at an offset, a number of bytes."""


class DamagedEntry(Exception):
    """The bytes in a segment are not those that were written."""

    def __init__(self, sequence: int, offset: int) -> None:
        self.sequence = sequence
        self.offset = offset


class Places:
    """The places of consecutive entries. Arrays keep them far smaller than the smallest entry."""

    __slots__ = ("_checksums", "_first", "_offsets", "_queued", "_sequences", "_totals")

    def __init__(self) -> None:
        self._first = 1
        self._sequences = array("Q")
        self._offsets = array("Q")
        self._checksums = array("I")
        self._totals = array("Q")  # a running sum of the sizes
        self._queued: list[tuple[int, int, Sequence[Entry], SnapshotMeta | None]] = []

    def add(
        self, sequence: int, end: int, entries: Sequence[Entry], meta: SnapshotMeta | None
    ) -> None:
        """Add the entries of a batch record, whose payload ends at the offset `end`.

        As in the log, they replace all entries from their first index on.
        """
        # A client waits for this write, so the work is left to a later call, which does it in bulk.
        self._queued.append((sequence, end, entries, meta))
        if len(self._queued) >= QUEUED_MAX:
            self._place_queued()

    def _place_queued(self) -> None:
        for record in self._queued:
            self._place(*record)
        self._queued.clear()

    def _place(
        self, sequence: int, end: int, entries: Sequence[Entry], meta: SnapshotMeta | None
    ) -> None:
        kept = entries[0].index - self._first
        if not 0 <= kept <= len(self._totals):  # A snapshot covers the entries before them.
            self._first = entries[0].index
            kept = 0
        if kept < len(self._totals):
            self._delete(slice(kept, None))
        total = self._totals[-1] if kept else 0
        for entry, offset in zip(entries, _data_offsets(end, entries, meta), strict=True):
            total += len(entry.data)
            self._sequences.append(sequence)
            self._offsets.append(offset)
            self._checksums.append(_checksum(entry.term, entry.data))
            self._totals.append(total)

    def release(self, index: int) -> None:
        """Forget the entries up to `index`."""
        self._place_queued()
        if index >= self._first:
            self._delete(slice(index + 1 - self._first))
            self._first = index + 1

    def _delete(self, part: slice) -> None:
        for column in (self._sequences, self._offsets, self._checksums, self._totals):
            del column[part]

    def last_before(self, size: int) -> int:
        """The index of the last entry after which at least `size` bytes of data follow, or 0."""
        self._place_queued()
        count = bisect_right(self._totals, self._totals[-1] - size) if self._totals else 0
        return self._first + count - 1 if count else 0

    def read(self, entries: Sequence[Entry], read_part: ReadPart) -> Iterator[Entry]:
        """Yield consecutive entries with their data, of which they need to have only the length.

        Raises DamagedEntry, and the exceptions of `read_part`.
        """
        self._place_queued()
        first = self._first
        offsets = self._offsets
        assert first <= entries[0].index, "entries were released"
        for sequence, group in groupby(entries, lambda entry: self._sequences[entry.index - first]):
            run = list(group)
            start = offsets[run[0].index - first]
            stop = offsets[run[-1].index - first] + len(run[-1].data)
            span = read_part(sequence, start, stop - start)
            for index, term, kind, stand_in in run:
                at = offsets[index - first] - start
                data = span[at : at + len(stand_in)]
                is_whole = len(data) == len(stand_in)
                if not is_whole or _checksum(term, data) != self._checksums[index - first]:
                    raise DamagedEntry(sequence, start + at)
                yield Entry(index, term, kind, data)


def _checksum(term: int, data: bytes) -> int:
    """It includes the term, so that an entry is never mistaken for one that it has replaced."""
    return crc32(data, term & 0xFFFFFFFF)


def _data_offsets(end: int, entries: Sequence[Entry], meta: SnapshotMeta | None) -> list[int]:
    """Walk backwards through a batch record: its last item is `meta`, and an entry's its data."""
    offsets = []
    at = end - len(pack(meta))
    for entry in reversed(entries):
        size = len(entry.data)
        at -= size
        offsets.append(at)
        # msgpack has a type byte and one, two or four bytes for the length of bytes.
        at -= len(pack(entry[:3])) + (2 if size < 1 << 8 else 3 if size < 1 << 16 else 5)
    return offsets[::-1]
