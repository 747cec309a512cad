"""Decides when to write a snapshot of the state machine, and when to delete the log before it.

Owns: the newest durable snapshot, and the one in progress. The replica fixes the state (`begin`).
The task `run` encodes it in steps and writes the file, so that a large store does not delay
requests. Then the replica records the snapshot in the log (`finish`).

A snapshot is due after a number of entries, unless they are small compared to the last snapshot, or
when the log has outgrown both a fixed size and the last snapshot. So the work per write stays
bounded, however large the store is.

After a burst of writes, those rules would keep its log in memory for hours. So a snapshot is also
due when the entries that are older than a minute outweigh the state. They are then deleted: a
follower that still lacks them is better served by the snapshot.

A member that was sent a snapshot needs the entries after it. They are kept until it has them, or
until there are so many that another snapshot serves it better.
"""

from __future__ import annotations

import contextlib
import itertools
import logging
from collections.abc import AsyncIterator, Callable, Generator, Iterator

import trio

from raftkv.base.host import Disk
from raftkv.base.kv import thresholds
from raftkv.base.streams import Wakeup
from raftkv.errors import SnapshotDamaged
from raftkv.mvcc.machine import Machine
from raftkv.raft.messages import Entry, Snapshot, SnapshotMeta
from raftkv.raft.node import RaftNode
from raftkv.storage import snapshots
from raftkv.storage.wal import Wal

log = logging.getLogger(__name__)

PATIENCE = 10
"""After `every_entries` times this, a snapshot is made even if the entries are small."""

BACKLOG_FACTOR = 4
"""The entries that are kept for a member that catches up may be this many times the snapshot."""


class Snapshots:
    def __init__(
        self,
        *,
        disk: Disk,
        wal: Wal,
        newest: SnapshotMeta | None,
        size: int,
        every_entries: int,
        every_bytes: int,
        keep_behind: int,
    ) -> None:
        self._disk = disk
        self._wal = wal
        self._every_entries = every_entries
        self._every_bytes = every_bytes
        self._keep_behind = keep_behind
        self._size = size
        self._bytes = 0
        self.newest = newest
        self.stored: tuple[SnapshotMeta, int] | None = None
        """A snapshot that waits for `finish`: its meta and size in bytes."""
        self._making = False
        self._stale_until = 0
        """The entries up to this index are to be deleted, even if they are within `keep_behind`."""
        self._mark: tuple[float, int] | None = None
        """A time, and the index that was applied then."""
        self._job: tuple[SnapshotMeta, bytes, Generator[bytes, None, None]] | None = None
        self._sent: dict[int, int] = {}
        """For each member that is catching up from a snapshot, the index of that."""
        self._wakeup = Wakeup()

    @property
    def index(self) -> int:
        return self.newest.index if self.newest else 0

    def grown(self, entries: list[Entry]) -> None:
        """Count entries that were appended to the log."""
        for entry in entries:
            self._bytes += len(entry.data)

    def tick(self, node: RaftNode, applied: int, state_bytes: int) -> None:
        """Look for stale entries, once in `stale_log_seconds`."""
        now = trio.current_time()
        if self._mark is not None:
            at, index = self._mark
            if now < at + thresholds.current.stale_log_seconds:
                return
            if node.log_bytes(index) > state_bytes + thresholds.current.small_log_bytes:
                self._stale_until = index
        self._mark = now, applied

    def discard_log(self, index: int) -> None:
        """Make a snapshot soon, and delete the entries up to `index` with it."""
        self._stale_until = max(self._stale_until, index)

    def due(self, applied: int) -> bool:
        """Whether to begin a snapshot."""
        if self._making or applied <= self.index:
            return False
        if self._stale_until:
            return True
        behind = applied - self.index
        if behind >= self._every_entries:
            little = 4 * self._bytes + thresholds.current.small_log_bytes < self._size
            return not little or behind >= PATIENCE * self._every_entries
        return self._bytes > max(self._every_bytes, 2 * self._size)

    def begin(self, node: RaftNode, applied: int, machine: Machine) -> None:
        """Capture the state at index `applied`, for `run` to write as a snapshot."""
        # `due` is false until `finish` has run, so no job or result is overwritten.
        assert self._job is None
        assert self.stored is None
        meta = node.snapshot_meta(applied)
        if meta is None:
            return
        pieces = machine.snapshot_parts()
        self._making = True
        self._job = (meta, next(pieces), pieces)
        self._bytes = 0
        self._wakeup.set()

    async def run(self, wake: Callable[[], None]) -> None:
        """Write the snapshots that were begun, until cancelled.

        `wake`: wakes the replica, which then calls `finish`.
        """
        while True:
            await self._wakeup.wait()
            if self._job is not None:
                await self._write()
                wake()

    async def _write(self) -> None:
        """Encode and store a snapshot. Within `run`, variables would keep its bytes alive."""
        assert self._job is not None  # `run` has checked that, and only this task takes jobs.
        (meta, first, pieces), self._job = self._job, None

        async def data() -> AsyncIterator[bytes]:
            for piece in itertools.chain([first], pieces):
                yield piece
                await trio.lowlevel.checkpoint()

        with contextlib.closing(pieces):
            self.stored = (meta, await self.store(snapshots.name_of(meta), meta, data()))

    async def store(self, name: str, meta: SnapshotMeta, data: AsyncIterator[bytes]) -> int:
        """Write the file of a snapshot, and return the size of its data. Raises StorageFailed."""
        try:
            async with contextlib.aclosing(data):  # type: ignore[type-var]  # a generator
                return await snapshots.store(self._disk, name, meta, data)
        except OSError as error:
            raise self._wal.snapshot_failed(error) from error

    async def finish(self, node: RaftNode) -> None:
        """Record the snapshot that `run` has stored, and delete the log before it."""
        assert self.stored is not None  # The replica calls this only for a stored snapshot.
        (meta, size), self.stored = self.stored, None
        self._making = False
        if meta.index <= self.index:  # a newer snapshot came from the leader
            self._wal.drop_snapshot(meta)
            return
        await self._wal.record_snapshot(meta)
        self.newest, self._size = meta, size
        keep = max(0, min(self._keep_behind, meta.index - self._stale_until))
        size_until = node.log_bytes(meta.index)
        # Even a small snapshot is no substitute: it lacks compacted events, and so ends watches.
        while keep and size_until - node.log_bytes(meta.index - keep) > self._every_bytes:
            keep //= 2
        keep = max(keep, meta.index - self._first_needed(node, meta.index - keep))
        self._stale_until = 0
        assert keep >= 0  # Only entries that the recorded snapshot covers are deleted.
        node.compact(meta, keep)
        await self._wal.release(max(0, meta.index - keep))
        log.info("snapshot index=%d bytes=%d", meta.index, size)

    def _first_needed(self, node: RaftNode, usual: int) -> int:
        """Find the index after which members catching up from a snapshot still need the log."""
        progress = node.status().progress
        whole = node.log_bytes(node.last_index)
        needed = {
            id_: max(sent, progress[id_].match)
            for id_, sent in self._sent.items()
            if id_ in progress
        }
        limit = BACKLOG_FACTOR * max(self._every_bytes, self._size)
        self._sent = {
            id_: index
            for id_, index in needed.items()
            if index < usual and whole - node.log_bytes(index) <= limit
        }
        return min(self._sent.values(), default=usual)

    @contextlib.contextmanager
    def open_newest(self, receiver: int) -> Iterator[snapshots.Stored | None]:
        """The newest snapshot, for a member that lags too far. Raises SnapshotDamaged."""
        if self.newest is None:
            yield None
            return
        self._sent[receiver] = self.newest.index
        try:
            with snapshots.open_stored(self._disk, self.newest) as stored:
                yield stored
        except BaseException:
            self._sent.pop(receiver, None)
            raise

    async def adopt(self, name: str, meta: SnapshotMeta, size: int) -> None:
        """Make the file of a snapshot from the leader valid. Raises StorageFailed."""
        # Our own snapshots hold committed entries, and the core accepts only one beyond those.
        assert meta.index > self.index
        try:
            self._disk.rename(name, snapshots.name_of(meta))
            await self._disk.sync_directory()
        except OSError as error:
            raise self._wal.snapshot_failed(error) from error
        await self._wal.record_snapshot(meta)
        self.newest, self._size, self._bytes = meta, size, 0

    def discard(self, name: str) -> None:
        """Delete the file of a snapshot from the leader that is not needed."""
        with contextlib.suppress(OSError):  # The next start deletes it as well.
            self._disk.delete(name)

    async def save(self, snapshot: Snapshot) -> None:
        """Make a snapshot from the leader durable."""
        await self._wal.save_snapshot(snapshot)
        self.newest = snapshot.meta
        self._size = len(snapshot.data)
        self._bytes = 0

    async def read_newest(self) -> Snapshot | None:
        """The newest snapshot, for a follower that lags too far.

        None if there is none, or if it cannot be read.
        """
        if self.newest is None:
            return None
        try:
            return await snapshots.load(self._disk, self.newest)
        except SnapshotDamaged as error:
            log.error("snapshot can't be sent: %s", error)
            return None
