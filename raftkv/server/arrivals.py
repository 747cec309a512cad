"""Receives a snapshot from the leader, saving it as it arrives and then loading it in steps.

So the member holds no copy of it in memory, and keeps answering heartbeats. The file has a name of
its own until the replica installs it, since the Raft core may find that it is no longer needed.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Callable
from typing import NamedTuple

import trio

from raftkv.base.host import Disk
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.snapshot import Verifier
from raftkv.raft.messages import InstallSnapshot, SnapshotMeta
from raftkv.server.snapshots import Snapshots
from raftkv.server.steps import finish_steps
from raftkv.storage import snapshots


class Arrival(NamedTuple):
    """A snapshot that waits to be installed. `file` is empty if its message has the data."""

    machine: Machine
    file: str = ""
    size: int = 0


class Arrivals:
    """A member's `SnapshotEnds`. `deliver` passes a message to the replica, with its snapshot."""

    def __init__(
        self, disk: Disk, own: Snapshots, deliver: Callable[[InstallSnapshot, Arrival], None]
    ) -> None:
        self._disk = disk
        self._own = own
        self._deliver = deliver
        self._count = 0
        self._newest = trio.CancelScope()

    @contextlib.asynccontextmanager
    async def open_for(self, peer: int) -> AsyncIterator[snapshots.Stored | None]:
        with self._own.open_newest(peer) as stored:
            yield stored

    async def accept(self, message: InstallSnapshot, data: AsyncIterator[bytes]) -> None:
        """Store and load a snapshot as it arrives from the leader.

        Raises SnapshotDamaged, StorageFailed, and errors of `data`.
        """
        self._count += 1
        # No snapshot has the term 0, so a start after a crash deletes this file.
        name = snapshots.name_of(SnapshotMeta(self._count, 0, (), ()))
        self._newest.cancel()  # Only one at a time is loaded, which limits the memory.
        with trio.CancelScope() as self._newest:
            try:
                arrival = await self._load(name, message.snapshot.meta, data)
            except BaseException:
                self._own.discard(name)
                raise
            self._deliver(message, arrival)
            return
        raise trio.BrokenResourceError("another snapshot has begun to arrive")

    async def _load(self, name: str, meta: SnapshotMeta, data: AsyncIterator[bytes]) -> Arrival:
        async def verified() -> AsyncIterator[bytes]:
            verifier = Verifier()
            async for piece in data:
                verifier.add(piece)
                yield piece
            verifier.finish()

        size = await self._own.store(name, meta, verified())
        with snapshots.open_stored(self._disk, meta, name) as stored:
            return Arrival(await finish_steps(Machine.loading(stored.pieces)), name, size)
