"""The write-ahead log, which makes a member's state durable before it is acknowledged.

Owns the files of one `Disk`: segments (`*.wal`) and snapshots (`*.snap`). One task uses it.

    wal, recovered = await Wal.open(disk, identity)
    wal.append(hard_state, entries)      # buffered in memory
    await wal.sync()                     # writes and syncs one record; now everything is durable
                                         # (begin_sync starts it while other work goes on)
    await wal.save_snapshot(snapshot)    # writes the file, then its record
    await wal.release(index)             # deletes old segments that a snapshot replaces

A failed write or sync is final. The content of the disk is then unknown: after a failed fsync, the
kernel may have dropped the dirty pages and report success the next time. So nothing is retried:
every further call raises StorageFailed, and the process must end. The same holds if a write is
cancelled.
"""

from __future__ import annotations

import errno
from bisect import bisect_right
from collections.abc import Sequence
from typing import Any, Final

from raftkv.base.host import Disk, File
from raftkv.errors import StorageFailed, WrongCluster
from raftkv.raft.messages import Entry, HardState, Snapshot, SnapshotMeta
from raftkv.storage import snapshots
from raftkv.storage.places import DamagedEntry
from raftkv.storage.records import ADVICE, ALIGNMENT, CHAIN_START, HEADER_BYTES, encode
from raftkv.storage.replay import (
    ANYBODY,
    BATCH,
    FORMAT,
    FORMAT_3,
    HEAD,
    Identity,
    Recovered,
    Segment,
    is_own_file,
    is_segment,
    replay,
    segment_name,
    sequence_of,
)
from raftkv.wire.framing import pack

SEGMENT_BYTES: Final = 64 << 20
FULL: Final = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)


class Wal:
    """An open log. `identity` and `hard_state` are the durable values."""

    def __init__(self, disk: Disk, file: File, recovered: Recovered, segment_bytes: int) -> None:
        """Use `Wal.open`."""
        self._disk = disk
        self._file = file
        self._segment_bytes = segment_bytes
        self._segments = recovered.segments
        self._chain = recovered.tail.chain
        self._snapshots = recovered.snapshot_metas
        self._terms = _Terms(recovered.last_index - len(recovered.entries))
        if recovered.entries:
            self._terms.replace(recovered.entries)
        self._places = recovered.places
        self._payload_end = 0  # of the last record that was written
        self._pending_state: HardState | None = None
        self._pending: list[Entry] = []
        self._failure: str | None = None
        self._flight: tuple[HardState | None, list[Entry], SnapshotMeta | None] | None = None
        self.identity = recovered.identity
        self.hard_state = recovered.hard_state
        self.store_version = 2 if recovered.format == FORMAT_3 else 1

    @classmethod
    async def open(
        cls,
        disk: Disk,
        identity: Identity = ANYBODY,
        *,
        segment_bytes: int = SEGMENT_BYTES,
    ) -> tuple[Wal, Recovered]:
        """Open the log on this disk, or create one for `identity`.

        Cuts off a torn record, and deletes files left over from crashes. A log of an older format
        is continued in a new segment.

        Raises WalDamaged and SnapshotDamaged if the member must not start, WrongCluster if the log
        belongs to another cluster or member (zeros in `identity` match any), StorageFailed.
        """
        try:
            for name in disk.names():
                if name.endswith(".tmp") and is_own_file(name):
                    disk.delete(name)
            recovered = replay(disk)
            if recovered is None:
                recovered = Recovered(identity=identity)
                await _begin_segment(disk, recovered, 1, CHAIN_START)
            else:
                _check_identity(recovered.identity, identity)
            file = disk.open_append(segment_name(recovered.segments[-1].sequence))
            end = recovered.tail.offset
            padded = end + -end % ALIGNMENT
            if recovered.tail.torn or file.size != padded:
                file.truncate(end)
                file.append(bytes(padded - end))
            # After a killed process, the data that we have just read may exist only in the page
            # cache. Make it durable before relying on it.
            await file.sync()
            for name in recovered.skipped:
                disk.delete(name)
            await disk.sync_directory()
        except OSError as error:
            hint = "; the disk is full: free some space first" if error.errno in FULL else ""
            raise StorageFailed(f"the log can't be opened: {error}{hint}") from error
        wal = cls(disk, file, recovered, segment_bytes)
        if recovered.format not in (FORMAT, FORMAT_3):
            await wal._rotate()
        return wal, recovered

    @property
    def last_index(self) -> int:
        """The index of the last entry, including those that are not durable yet."""
        return self._pending[-1].index if self._pending else self._terms.last_index

    # --- writing --------------------------------------------------------------------------------

    def append(self, hard_state: HardState | None, entries: Sequence[Entry]) -> None:
        """Add a hard state and entries, which the next `sync` makes durable.

        The first entry continues the log or replaces its end. A change of only the commit index
        needs no sync, as it merely shortens recovery.
        """
        self._check()
        if hard_state is not None:
            assert hard_state.term >= self.hard_state.term
            self._pending_state = hard_state
        if not entries:
            return
        assert self._flight is None, "appended while a sync is under way"
        first = entries[0].index
        pending = self._pending
        if pending and first <= pending[-1].index:
            assert first > self.hard_state.commit
            del pending[max(first - pending[0].index, 0) :]
        assert first <= self.last_index + 1, "the log would get a gap"
        pending += entries

    async def sync(self) -> None:
        """Make everything appended durable. Does nothing if there is nothing to sync.

        Raises StorageFailed: the process must end.
        """
        self._check()
        if self._pending_state is not None or self._pending:
            self._put(None)
        if self._flight is not None:
            await self._finish()

    def begin_sync(self) -> None:
        """Write everything appended and start its sync.

        `sync` must be called before any other method. Raises StorageFailed.
        """
        if self._pending_state is not None or self._pending:
            self._put(None)
            self._begin()

    async def save_snapshot(self, snapshot: Snapshot) -> None:
        """Make a snapshot durable: its file, then its record together with everything pending.

        If the log lacks the snapshot's last entry (it came from the leader), the snapshot replaces
        the log. In that case append the new hard state first, so that both become durable in one
        record.
        """
        await self.store_snapshot(snapshot)
        await self.record_snapshot(snapshot.meta)

    async def store_snapshot(self, snapshot: Snapshot) -> None:
        """Write only the file of a snapshot. This may take long; the log can be used meanwhile.

        The snapshot becomes valid by `record_snapshot`. After a crash before that, its file is
        deleted at the next start.
        """
        self._check()
        packed = await snapshots.pack(snapshot)
        try:
            await self._disk.replace(snapshots.name_of(snapshot.meta), packed)
        except OSError as error:
            raise self.snapshot_failed(error) from error

    def snapshot_failed(self, error: OSError) -> StorageFailed:
        """End the use of the log, since the disk did not take the file of a snapshot."""
        return self._failed("a snapshot can't be written", error)

    async def record_snapshot(self, meta: SnapshotMeta) -> None:
        """Record a stored snapshot in the log, and delete obsolete ones."""
        assert not self._snapshots or meta.index >= self._snapshots[-1].index
        await self._write(meta)
        obsolete = self._snapshots[:-2]
        self._snapshots = self._snapshots[-2:]
        kept = {snapshots.name_of(each) for each in self._snapshots}
        for name in [snapshots.name_of(each) for each in obsolete]:
            if name not in kept:
                self._disk.delete(name)

    def drop_snapshot(self, meta: SnapshotMeta) -> None:
        """Delete a stored snapshot that is outdated before it was recorded."""
        if meta not in self._snapshots:
            self._disk.delete(snapshots.name_of(meta))

    async def _write(self, meta: SnapshotMeta | None) -> None:
        """Write everything pending and the snapshot as one durable record."""
        self._put(meta)
        self._begin()
        await self._finish()

    async def _finish(self) -> None:
        assert self._flight is not None
        state, entries, meta = self._flight
        try:
            await self._file.sync()
        except OSError as error:
            raise self._failed("the log can't be written", error) from error
        except BaseException:
            self._failure = "a write was interrupted"
            raise
        self._flight = None
        self._note(state, entries, meta)
        if self._file.size >= self._segment_bytes:
            await self._rotate()

    def _put(self, meta: SnapshotMeta | None) -> None:
        self._check()
        assert self._flight is None, "a log has one writer"
        self._flight = self._pending_state, self._pending, meta
        self._pending_state, self._pending = None, []
        payload = pack((BATCH, *self._flight))
        self._payload_end = self._file.size + HEADER_BYTES + len(payload)
        record, self._chain = encode(payload, self._chain)
        try:
            self._file.append(record)
        except OSError as error:
            raise self._failed("the log can't be written", error) from error

    def _begin(self) -> None:
        try:
            self._file.begin_sync()
        except OSError as error:
            raise self._failed("the log can't be written", error) from error

    def _note(
        self, state: HardState | None, entries: Sequence[Entry], meta: SnapshotMeta | None
    ) -> None:
        """Update the state to what has become durable, in the same way as `replay`."""
        if state is not None:
            self.hard_state = state
        if entries:
            self._terms.replace(entries)
            self._places.add(self._segments[-1].sequence, self._payload_end, entries, meta)
        if meta is not None:
            self._snapshots = [*self._snapshots, meta]
            if not self._terms.holds(meta.index, meta.term):
                self._terms = _Terms(meta.index)
            commit = max(self.hard_state.commit, meta.index)
            self.hard_state = self.hard_state._replace(commit=commit)

    async def raise_store_version(self, version: int) -> None:
        """Continue in a format that older programs refuse. Raises StorageFailed."""
        await self.sync()
        self.store_version = version
        await self._rotate()

    async def _rotate(self) -> None:
        """Continue in a new segment.

        The old one is complete and durable. The new file appears atomically with its head, so the
        log is readable after a crash at any point.
        """
        now = Recovered(
            identity=self.identity,
            hard_state=self.hard_state,
            last_index=self._terms.last_index,
            snapshot_metas=self._snapshots,
            format=FORMAT_3 if self.store_version > 1 else FORMAT,
        )
        try:
            await _begin_segment(self._disk, now, self._segments[-1].sequence + 1, self._chain)
            self._file.close()
            self._file = self._disk.open_append(segment_name(now.segments[-1].sequence))
        except OSError as error:
            raise self._failed("a new segment can't be made", error) from error
        self._segments += now.segments
        self._chain = now.tail.chain

    # --- reading --------------------------------------------------------------------------------

    def last_before(self, size: int) -> int:
        """The index of the last entry after which at least `size` bytes are durable, or 0."""
        return self._places.last_before(size)

    def read(self, entries: Sequence[Entry]) -> list[Entry]:
        """Read the data of consecutive durable entries, which need to have only its length.

        Raises StorageFailed: the process must end.
        """
        self._check()
        try:
            return list(self._places.read(entries, self._read_part))
        except OSError as error:
            raise self._failed("the log can't be read", error) from error
        except DamagedEntry as error:
            self._failure = f"{segment_name(error.sequence)} is damaged at byte {error.offset}"
            raise StorageFailed(f"{self._failure}; {ADVICE}") from None

    def _read_part(self, sequence: int, offset: int, size: int) -> bytes:
        return self._disk.read_part(segment_name(sequence), offset, size)

    # --- deleting -------------------------------------------------------------------------------

    async def release(self, index: int) -> None:
        """Delete the segments that contain only entries up to `index`.

        Entries after the newest durable snapshot are always kept. The oldest segment is deleted
        first, so that a crash leaves no gap among the needed ones.
        """
        self._check()
        bound = min(index, self._snapshots[-1].index if self._snapshots else 0)
        self._places.release(bound)
        gone = 0
        while gone + 1 < len(self._segments) and self._segments[gone + 1].last_index <= bound:
            self._disk.delete(segment_name(self._segments[gone].sequence))
            gone += 1
        if gone:
            self._segments = self._segments[gone:]
            try:
                await self._disk.sync_directory()
            except OSError as error:
                raise self._failed("segments can't be released", error) from error

    def close(self) -> None:
        self._failure = self._failure or "it is closed"
        self._file.close()

    def _check(self) -> None:
        if self._failure is not None:
            raise StorageFailed(f"the log is not usable: {self._failure}")

    def _failed(self, what: str, error: OSError) -> StorageFailed:
        self._failure = f"{what}: {error}"
        if error.errno in FULL:
            advice = (
                "the disk is full. This member stops; free some space and start it again: nothing "
                "that was acknowledged is lost"
            )
        else:
            advice = "this member stops; repair the disk, then start it again"
        return StorageFailed(f"{self._failure}; {advice}")


class _Terms:
    """The term of each entry, stored as the first index of each term, and the last index."""

    def __init__(self, index: int) -> None:
        """An empty log after the entry `index`."""
        self.last_index = index
        self._firsts = [index]
        self._values = [0]

    def replace(self, entries: Sequence[Entry]) -> None:
        first = entries[0].index
        while len(self._firsts) > 1 and self._firsts[-1] >= first:
            self._firsts.pop()
            self._values.pop()
        if entries[-1].term != self._values[-1]:
            for entry in entries:
                if entry.term != self._values[-1]:
                    self._firsts.append(entry.index)
                    self._values.append(entry.term)
        self.last_index = entries[-1].index

    def holds(self, index: int, term: int) -> bool:
        """Whether the entry is in the log, or before its first entry."""
        if index > self.last_index:
            return False
        place = bisect_right(self._firsts, index) - 1
        return place <= 0 or self._values[place] == term


def _check_identity(found: Identity, expected: Identity) -> None:
    for what in ("cluster", "member"):
        wanted = getattr(expected, what)
        has = getattr(found, what)
        if wanted and wanted != has:
            raise WrongCluster(f"the log belongs to {what} {has}, not {wanted}")


async def begin_log(disk: Disk, identity: Identity, snapshot: Snapshot, term: int = 0) -> None:
    """Atomically replace the log on this disk, if any, by one that begins with `snapshot`.

    The new segment leaves a gap in the numbers, so `replay` ignores all older files as soon as it
    exists. The snapshot's name must differ from those in use. Raises StorageFailed.
    """
    meta = snapshot.meta
    state = Recovered(
        identity=identity,
        hard_state=HardState(max(meta.term, term), 0, meta.index),
        last_index=meta.index,
        snapshot_metas=[meta],
    )
    try:
        last = max((sequence_of(name) for name in disk.names() if is_segment(name)), default=-1)
        await disk.replace(snapshots.name_of(meta), await snapshots.pack(snapshot))
        await _begin_segment(disk, state, last + 2, CHAIN_START)
    except OSError as error:
        raise StorageFailed(f"the new log can't be written: {error}") from error


async def _begin_segment(disk: Disk, state: Recovered, sequence: int, chain: int) -> None:
    """Atomically write a segment that holds only its head, and add it to `state`."""
    head: list[Any] = [
        HEAD,
        state.format,
        sequence,
        chain,
        state.identity,
        state.hard_state,
        state.last_index,
        state.snapshot_metas,
    ]
    record, after = encode(pack(head), CHAIN_START)
    await disk.replace(segment_name(sequence), record)
    state.segments.append(Segment(sequence, state.last_index))
    state.tail = state.tail._replace(offset=len(record), chain=after)
