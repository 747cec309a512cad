"""Wraps a component's host to inject disk and clock faults."""

from __future__ import annotations

import errno
import os
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from functools import partial
from typing import Any

import trio

from raftkv.base.host import Disk, Draft, File
from raftkv.base.linux.host import OsDisk, OsHost


class FaultyHost(OsHost):
    """A host whose disks and clock have faults. `counters` says how often each fault has acted."""

    def __init__(self, name: str = "", *, clock: Callable[[], float] = time.time) -> None:
        super().__init__(name, clock=self._skewed_time)
        self._clock = clock
        self.clock_offset = 0.0
        self.disk_is_full = False
        self.counters: Counter[str] = Counter()
        self._sync_delay = 0.0
        self._syncs_hang = False
        self._syncs_changed = trio.Event()

    def _skewed_time(self) -> float:
        if not self.clock_offset:
            return self._clock()
        self.counters["clock"] += 1
        return self._clock() + self.clock_offset

    def disk(self, directory: str) -> Disk:
        return _Disk(directory, self)

    def finds_disk_full(self) -> bool:
        """Whether the disk is full. Call this only to act on it, since it is counted."""
        self.counters["full"] += self.disk_is_full
        return self.disk_is_full

    def check_room(self) -> None:
        """Fail a write with OSError if the disk is full."""
        if self.disk_is_full and self.finds_disk_full():
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    def set_syncs(self, delay: float, hang: bool) -> None:
        """Delay or hang every sync, including syncs that are already waiting."""
        if (delay, hang) == (self._sync_delay, self._syncs_hang):
            return
        self._sync_delay, self._syncs_hang = delay, hang
        changed, self._syncs_changed = self._syncs_changed, trio.Event()
        changed.set()

    @property
    def syncs_are_slow(self) -> bool:
        return bool(self._sync_delay or self._syncs_hang)

    async def slowly(self, sync: Callable[[], Awaitable[None]]) -> None:
        """Wait for as long as the faults demand, and then sync."""
        began = trio.current_time()
        while self._syncs_hang or trio.current_time() < began + self._sync_delay:
            self.counters["syncs"] += 1
            with trio.move_on_at(float("inf") if self._syncs_hang else began + self._sync_delay):
                await self._syncs_changed.wait()
        await sync()


class _Disk(OsDisk):
    def __init__(self, directory: str, host: FaultyHost) -> None:
        super().__init__(directory)
        self._host = host

    def open_append(self, name: str) -> File:
        return _File(super().open_append(name), self._host)

    def open_draft(self, name: str) -> Draft:
        return _Draft(super().open_draft(name), self._host)

    async def replace(self, name: str, data: bytes) -> None:
        self._host.check_room()
        await self._host.slowly(partial(super().replace, name, data))

    async def sync_directory(self) -> None:
        await self._host.slowly(super().sync_directory)


class _Draft:
    def __init__(self, draft: Draft, host: FaultyHost) -> None:
        self._draft = draft
        self._host = host

    async def write(self, pieces: Sequence[bytes], beginning: bytes) -> None:
        self._host.check_room()
        await self._host.slowly(partial(self._draft.write, pieces, beginning))

    def close(self) -> None:
        self._draft.close()


class _File:
    def __init__(self, file: File, host: FaultyHost) -> None:
        self._file = file
        self._host = host
        self.begin_sync = file.begin_sync
        self.truncate = file.truncate
        self.close = file.close

    @property
    def size(self) -> int:
        return self._file.size

    def append(self, data: bytes | bytearray | memoryview) -> None:
        self._host.check_room()
        self._file.append(data)

    def sync(self) -> Coroutine[Any, Any, None]:
        """Sync the file, slowly under a fault. Not a coroutine, which saves time without one."""
        if self._host.syncs_are_slow:
            return self._host.slowly(self._file.sync)
        return self._file.sync()
