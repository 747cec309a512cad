"""Restores a member's state from the files of its log. Changes nothing.

Records are msgpack arrays. The first item is the type:

    [0, format, sequence, chain at the end of the segment before, identity, hard state, last index,
     snapshot metas]
        the head of every segment: enough to start from if all older segments are deleted
    [1, hard state or nil, entries, snapshot meta or nil]
        one batch; entries replace everything from their first index on; the snapshot comes last

Rules of recovery:

- Segments are read backwards from the last one, up to the first gap in their numbers. Older ones
  are left over from an interrupted release, or were replaced by `wal.begin_log`. If needed entries
  are missing, no snapshot reaches the first entry, which is reported as damage.
- A snapshot is valid if the log has its record, which also means that it is committed.
- If the file of the newest snapshot is damaged, an older one is used only if the log has all
  entries since.
- Nothing acknowledged may be missing: a commit index beyond the last entry is damage.
"""

from __future__ import annotations

import contextlib
import re
from typing import Any, Final, NamedTuple

import attrs
import msgpack

from raftkv.base.host import Disk
from raftkv.errors import SnapshotDamaged, WalDamaged
from raftkv.raft.messages import Entry, HardState, SnapshotMeta
from raftkv.storage import snapshots
from raftkv.storage.places import Places
from raftkv.storage.records import ADVICE, CHAIN_START, HEADER_BYTES, Record, Tail, scan

FORMAT: Final = 2
"""Format 2 has the records of format 1, but its entries may contain the writes of sessions. A
program that knows only format 1 would skip them, so it must refuse the log."""
FORMAT_3: Final = "3, which needs raftkv 1.1 or newer (the data is intact)"
"""The same for the commands of the store's version 2. Release 1.0 prints it when it refuses."""
HEAD: Final = 0
BATCH: Final = 1
SUFFIX: Final = ".wal"
NO_TAIL: Final = Tail(0, CHAIN_START, False)


class Identity(NamedTuple):
    """The owner of a log.

    `incarnation`: a random number created with the log. A member that lost its data has a new one,
    so that the cluster can refuse it.
    """

    cluster: int
    member: int
    incarnation: int


class Segment(NamedTuple):
    """A file of the log. `last_index`: index of the last entry before it."""

    sequence: int
    last_index: int


ANYBODY: Final = Identity(0, 0, 0)


@attrs.define
class Recovered:
    """The restored state of a member. The defaults describe a new log.

    entries: consecutive; may begin before the snapshot, and continue it without a gap.
    snapshot_data: the encoded state machine.
    """

    identity: Identity = ANYBODY
    hard_state: HardState = attrs.Factory(HardState)
    entries: list[Entry] = attrs.Factory(list)
    snapshot_meta: SnapshotMeta | None = None
    snapshot_data: bytes = b""
    snapshot_metas: list[SnapshotMeta] = attrs.Factory(list)
    """The snapshots recorded in the log that are still kept, oldest first."""
    last_index: int = 0
    segments: list[Segment] = attrs.Factory(list)
    format: int | str = FORMAT
    """The format version of the last segment."""
    tail: Tail = NO_TAIL
    """The end of the valid records in the last segment."""
    skipped: list[str] = attrs.Factory(list)
    """Files that are not needed and should be deleted."""
    warnings: list[str] = attrs.Factory(list)
    places: Places = attrs.field(factory=Places, eq=False, repr=False)


def segment_name(sequence: int) -> str:
    return f"{sequence:016x}{SUFFIX}"


def is_segment(name: str) -> bool:
    return name.endswith(SUFFIX)


def is_own_file(name: str) -> bool:
    """Whether a member gives this name to a file of its directory, or to one that it is writing."""
    final = name.removesuffix(".tmp")
    is_numbered = re.fullmatch(r"[0-9a-f]{16}\.wal", final) or snapshots.is_snapshot(final)
    return bool(is_numbered) or final in ("peers", "data-lost", "joined", "peer-tls", "ancestors")


def owner_of(disk: Disk) -> Identity | None:
    """The owner of the log, without replaying it. None if that cannot be read."""
    for name in filter(is_segment, disk.names()):
        with contextlib.suppress(WalDamaged, ValueError, TypeError, LookupError):
            head = next(scan(name, disk.read(name), True))
            if isinstance(head, Record):
                return Identity(*msgpack.unpackb(head.payload)[4])
    return None


def replay(disk: Disk) -> Recovered | None:
    """Restore the state from the log; None if there is no log yet.

    Raises WalDamaged; SnapshotDamaged if there is no usable snapshot.
    """
    names = disk.names()
    sequences = sorted(sequence_of(name) for name in names if is_segment(name))
    if not sequences:
        orphan = next((name for name in names if snapshots.is_snapshot(name)), None)
        if orphan is not None:
            raise WalDamaged(orphan, 0, ADVICE, "there are snapshots, but their log is missing")
        return None
    start = len(sequences) - 1
    while start and sequences[start - 1] == sequences[start] - 1:
        start -= 1
    reader = _Reader()
    for sequence in sequences[start:]:
        name = segment_name(sequence)
        reader.read_segment(name, sequence, disk.read(name), sequence == sequences[-1])
    found = reader.found
    first = segment_name(sequences[start])
    _choose_snapshot(disk, found, reader.first_index, first)
    if found.hard_state.commit > found.last_index:
        raise WalDamaged(
            segment_name(sequences[-1]),
            found.tail.offset,
            ADVICE,
            f"entries up to {found.hard_state.commit} were committed, but the log ends at "
            f"{found.last_index}",
        )
    known = {snapshots.name_of(meta) for meta in found.snapshot_metas}
    found.skipped = [segment_name(sequence) for sequence in sequences[:start]]
    found.skipped += [n for n in names if snapshots.is_snapshot(n) and n not in known]
    return found


def sequence_of(name: str) -> int:
    try:
        return int(name.removesuffix(SUFFIX), 16)
    except ValueError:
        raise WalDamaged(name, 0, "move it elsewhere", "this is not a file of the log") from None


class _Reader:
    """Applies the records of the segments, in order."""

    def __init__(self) -> None:
        self.found = Recovered()
        self.first_index = 1
        self._chain = CHAIN_START

    def read_segment(self, name: str, sequence: int, data: bytes, last: bool) -> None:
        begun = False
        for item in scan(name, data, last):
            if isinstance(item, Tail):
                self.found.tail = item
                self._chain = item.chain
                continue
            try:
                record = msgpack.unpackb(item.payload, use_list=False)
                if not begun:
                    self._head(name, sequence, record, item)
                else:
                    self._batch(name, record, item)
            except (ValueError, TypeError, IndexError) as error:
                raise WalDamaged(name, item.offset, ADVICE, f"not a record: {error}") from error
            begun = True
        if not begun:
            raise WalDamaged(name, 0, ADVICE, "the segment has no head")

    def _head(self, name: str, sequence: int, record: Any, item: Record) -> None:
        if record[0] != HEAD:
            raise WalDamaged(name, item.offset, ADVICE, "the segment does not begin with a head")
        if record[1] not in (1, FORMAT, FORMAT_3):
            raise WalDamaged(
                name, item.offset, "use the version that wrote it", f"unknown format {record[1]}"
            )
        _, _, own_sequence, chain, identity, hard_state, last_index, metas = record
        found = self.found
        if own_sequence != sequence:
            raise WalDamaged(
                name, item.offset, ADVICE, f"the file is segment {own_sequence} of the log"
            )
        if not found.segments:
            found.identity = Identity(*identity)
            found.hard_state = HardState(*hard_state)
            found.last_index = last_index
            found.snapshot_metas = [SnapshotMeta(*meta) for meta in metas]
            self.first_index = last_index + 1
        elif chain != self._chain or found.identity != Identity(*identity):
            raise WalDamaged(name, item.offset, ADVICE, "the head does not continue the log")
        found.segments.append(Segment(sequence, last_index))
        found.format = record[1]

    def _batch(self, name: str, record: Any, item: Record) -> None:
        if record[0] != BATCH:
            raise WalDamaged(name, item.offset, ADVICE, f"unknown record {record[0]!r:.20}")
        _, hard_state, entries, meta = record
        found = self.found
        if hard_state is not None:
            found.hard_state = HardState(*hard_state)
        if entries:
            index = entries[0][0]
            if found.hard_state.commit < index < self.first_index:
                # These replace uncommitted entries of a segment that was deleted since. A snapshot
                # must cover the entries before them; otherwise _choose_snapshot reports damage.
                found.entries = []
                found.last_index = index - 1
                self.first_index = index
            if not self.first_index <= index <= found.last_index + 1:
                raise WalDamaged(
                    name,
                    item.offset,
                    ADVICE,
                    f"entry {index} does not follow the log from {self.first_index} to "
                    f"{found.last_index}",
                )
            del found.entries[index - self.first_index :]
            found.entries += [Entry(*entry) for entry in entries]
            found.last_index = entries[-1][0]
            end = item.offset + HEADER_BYTES + len(item.payload)
            found.places.add(found.segments[-1].sequence, end, found.entries[-len(entries) :], meta)
        if meta is not None:
            self._snapshot(SnapshotMeta(*meta))

    def _snapshot(self, meta: SnapshotMeta) -> None:
        """Apply a snapshot record. If the log lacks its last entry, the snapshot replaces the log.

        If the log begins after that entry, it was in a segment that has been deleted.
        """
        found = self.found
        place = meta.index - self.first_index
        old = place < 0
        if not old and (place >= len(found.entries) or found.entries[place].term != meta.term):
            found.entries = []
            found.last_index = meta.index
            self.first_index = meta.index + 1
        found.snapshot_metas = [*found.snapshot_metas[-1:], meta]
        state = found.hard_state
        found.hard_state = state._replace(commit=max(state.commit, meta.index))


def _choose_snapshot(disk: Disk, found: Recovered, first_index: int, name: str) -> None:
    if not found.snapshot_metas:
        if first_index > 1:
            raise WalDamaged(
                name, 0, ADVICE, f"the log begins at entry {first_index} without a snapshot"
            )
        return
    reason: SnapshotDamaged | None = None
    for meta in reversed(found.snapshot_metas):
        if meta.index + 1 < first_index:
            break
        try:
            snapshot = snapshots.read(disk, meta)
        except SnapshotDamaged as error:
            reason = reason or error
            found.warnings.append(str(error))
            continue
        found.snapshot_meta = meta
        found.snapshot_data = snapshot.data
        return
    if reason is None:
        raise WalDamaged(
            name, 0, ADVICE, f"the log begins at entry {first_index}, behind its snapshot"
        )
    raise SnapshotDamaged(f"{reason}, and the log does not reach back to an older one; {ADVICE}")
