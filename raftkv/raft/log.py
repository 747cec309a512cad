"""The replicated log in memory, with its cursors.

Owns: the entries since the last compaction, and these cursors:

    offset < first kept entry;  applied <= applying <= commit <= last_index
    stable <= handed <= last_index   (stable: on this member's disk; handed: given to the caller
                                      to write, and still valid)

Assumes: at most one batch is being written.

A failed assertion means that this member or another lost an entry that it had acknowledged. The
process must end; nothing is repaired.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from itertools import pairwise
from operator import attrgetter
from typing import cast

from raftkv.raft.config import Restored
from raftkv.raft.messages import NORMAL, Entry, Snapshot, SnapshotMeta

_term_of = attrgetter("term")


class _Evicted:
    """Stands for the data of an entry. It is not bytes, so that it cannot be sent by mistake."""

    __slots__ = ("_size",)

    def __init__(self, size: int) -> None:
        self._size = size

    def __len__(self) -> int:
        return self._size


class RaftLog:
    __slots__ = (
        "applied",
        "applying",
        "commit",
        "entries",
        "evicted",
        "handed",
        "last_index",
        "last_term",
        "offset",
        "offset_term",
        "pending_snapshot",
        "snapshot_meta",
        "stable",
    )

    def __init__(self, restored: Restored) -> None:
        meta = restored.snapshot_meta
        self.snapshot_meta = meta
        self.offset, self.offset_term, self.entries = _restored_entries(restored)
        self.last_index = self.offset + len(self.entries)
        self.last_term = self.entries[-1].term if self.entries else self.offset_term
        self.commit = max(restored.hard_state.commit, meta.index if meta else 0)
        self.applied = self.applying = restored.applied
        self.stable = self.handed = self.last_index
        self.pending_snapshot: Snapshot | None = None
        self.evicted = 0
        assert self.commit <= self.last_index, (
            f"the log ends at {self.last_index} but {self.commit} was committed: entries were "
            "lost from this disk; remove this member and add it again with a new id"
        )
        assert (meta.index if meta else 0) <= self.applied, "state machine is behind its snapshot"
        assert self.offset <= self.applied <= self.commit, "state machine and log disagree"

    # -- reading ------------------------------------------------------------------------------

    @property
    def first_index(self) -> int:
        return self.offset + 1

    def term_at(self, index: int) -> int | None:
        """The term of the entry at `index`; None if it is compacted or beyond the log."""
        if index == self.last_index:
            return self.last_term
        place = index - self.offset
        if 0 < place <= len(self.entries):
            return self.entries[place - 1].term
        return self.offset_term if place == 0 else None

    def slice(self, start: int, end: int, max_bytes: int) -> list[Entry]:
        """Entries start..end (inclusive), limited to max_bytes of data, but at least one."""
        assert self.offset < start, "entries were compacted"
        assert start <= end <= self.last_index
        chosen = self.entries[start - self.offset - 1 : end - self.offset]
        if len(chosen) == 1:
            return chosen
        total = 0
        for count, entry in enumerate(chosen):
            total += len(entry.data)
            if total > max_bytes and count:
                del chosen[count:]
                break
        return chosen

    def is_up_to_date(self, last_index: int, last_term: int) -> bool:
        """Whether a log with this last entry is at least as up to date as ours (paper 5.4.1)."""
        if last_term != self.last_term:
            return last_term > self.last_term
        return last_index >= self.last_index

    def last_index_with_term_at_most(self, index: int, term: int) -> tuple[int, int]:
        """The highest index <= `index` whose term is <= `term`, as (index, its term).

        Leader and follower use it to skip whole terms after a conflict. The term of compacted
        entries is unknown; the result is then (offset, 0).
        """
        index = min(index, self.last_index)
        if index <= self.offset:
            known = index == self.offset and self.offset_term <= term
            return index, self.offset_term if known else 0
        place = bisect_right(self.entries, term, hi=index - self.offset, key=_term_of)
        if place > 0:
            return self.offset + place, self.entries[place - 1].term
        return self.offset, self.offset_term if self.offset_term <= term else 0

    # -- writing ------------------------------------------------------------------------------

    def append(self, entries: Sequence[Entry]) -> None:
        """Append entries that directly follow the last one."""
        assert entries[0].index == self.last_index + 1
        assert entries[0].term >= self.last_term
        self.entries.extend(entries)
        last = entries[-1]
        self.last_index = last.index
        self.last_term = last.term
        assert self.last_index == self.offset + len(self.entries)

    def find_conflict(self, entries: Sequence[Entry]) -> int | None:
        """The first position in `entries` that is missing here or conflicts; None if all are here.

        Entries that are present are skipped, so that a delayed, shorter request cannot truncate
        what a later one appended (paper 5.3).
        """
        if not entries:
            return None
        if entries[0].index > self.last_index:
            return 0
        for position, entry in enumerate(entries):
            if self.term_at(entry.index) != entry.term:
                return position
        return None

    def truncate_from(self, index: int) -> None:
        """Remove the entry at `index` and all after it."""
        assert index > self.commit, (
            f"a leader contradicts entry {index}, but {self.commit} is committed: another member "
            "lost entries that it had acknowledged"
        )
        assert index <= self.last_index
        del self.entries[index - self.offset - 1 :]
        self.last_index = index - 1
        self.last_term = self.entries[-1].term if self.entries else self.offset_term
        self.handed = min(self.handed, self.last_index)
        self.stable = min(self.stable, self.last_index)

    def commit_to(self, index: int) -> None:
        if index <= self.commit:
            return
        assert index <= self.last_index, (
            f"the leader says {index} is acknowledged here, but the log ends at "
            f"{self.last_index}: entries were lost from this disk; remove this member and add it "
            "again with a new id"
        )
        self.commit = index

    def install(self, snapshot: Snapshot) -> None:
        """Replace the log by a snapshot that is not durable yet."""
        meta = snapshot.meta
        assert meta.index > self.commit
        self.stable = min(self.stable, self.commit)  # the rest of the old log may conflict
        self.entries.clear()
        self.offset = self.last_index = self.commit = meta.index
        self.offset_term = self.last_term = meta.term
        self.handed = self.applying = meta.index
        self.snapshot_meta = meta
        self.pending_snapshot = snapshot

    def compact(self, meta: SnapshotMeta, keep_behind: int) -> None:
        """Delete the entries that a durable snapshot covers, but keep some for slow followers."""
        assert keep_behind >= 0
        assert meta.index <= self.applied, "a snapshot cannot be ahead of the state machine"
        if self.snapshot_meta is not None and meta.index <= self.snapshot_meta.index:
            return
        known = self.term_at(meta.index)
        assert known == meta.term, f"snapshot of term {meta.term}, log of term {known}"
        self.snapshot_meta = meta
        offset = meta.index - keep_behind
        if offset <= self.offset:
            return
        term = self.term_at(offset)
        assert term is not None
        assert offset <= self.handed
        del self.entries[: offset - self.offset]
        self.offset = offset
        self.offset_term = term

    def evict(self, until: int) -> None:
        """Keep only the size of the commands up to `until` that are applied and on this disk."""
        until = min(until, self.applied, self.stable)
        for place in range(max(self.evicted - self.offset, 0), until - self.offset):
            index, term, kind, data = self.entries[place]
            if kind == NORMAL and data:
                self.entries[place] = Entry(index, term, kind, cast("bytes", _Evicted(len(data))))
        self.evicted = max(self.evicted, until)

    # -- the caller's progress ----------------------------------------------------------------

    def take_unhanded(self) -> list[Entry]:
        """The entries that the caller has not been given yet; marks them as handed."""
        taken = self.entries[self.handed - self.offset :] if self.handed < self.last_index else []
        self.handed = self.last_index
        return taken

    def take_committed(self, max_bytes: int) -> list[Entry]:
        """The next entries to apply."""
        if self.applying >= self.commit:
            return []
        entries = self.slice(self.applying + 1, self.commit, max_bytes)
        self.applying = entries[-1].index
        return entries

    def persisted(self) -> None:
        """Record that the outstanding batch has become durable.

        Entries that were truncated meanwhile do not count, as truncate_from lowered `handed`.
        Otherwise a newer entry at the same index, not yet written, would be taken for durable (the
        ABA race of etcd's append). A snapshot that arrived meanwhile is part of the next batch.
        """
        if self.pending_snapshot is None:
            self.stable = self.handed
        assert self.stable <= self.handed <= self.last_index

    def applied_to(self, index: int) -> None:
        assert index <= self.applying, f"applied {index}, but only {self.applying} was handed out"
        self.applied = max(self.applied, index)


def _restored_entries(restored: Restored) -> tuple[int, int, list[Entry]]:
    """Return the restored state's offset, the term at that offset, and the entries after it.

    Entries up to the snapshot were kept for slow followers. The first of them becomes the offset,
    as the term before it is unknown. If the log lacks the snapshot's entry, the snapshot has
    replaced the log: only entries after it with at least its term are valid.
    """
    meta, entries = restored.snapshot_meta, restored.entries
    for before, after in pairwise(entries):
        assert after.index == before.index + 1, "storage returned a gap in the log"
    if meta is None:
        assert not entries or entries[0].index == 1, "the log's beginning and its snapshot are lost"
        return 0, 0, list(entries)
    assert not entries or entries[0].index <= meta.index + 1, "gap between snapshot and log"
    overlaps = bool(entries) and entries[0].index <= meta.index <= entries[-1].index
    if overlaps and entries[meta.index - entries[0].index].term == meta.term:
        return entries[0].index, entries[0].term, entries[1:]
    later = [e for e in entries if e.index > meta.index and e.term >= meta.term]
    assert not later or later[0].index == meta.index + 1, "gap between snapshot and log"
    return meta.index, meta.term, later
