"""An append-only file for a log: many small appends, each followed by a sync.

Owns: a file descriptor, a lock against other processes, and space that is zeroed in advance.

A sync that changes the file size, or the state of reserved blocks, has to wait for the journal of
the file system, where members on one disk block each other: 0.55 ms instead of 0.31 for 17 KB on
ext4. So the file is filled with zeros ahead of the data. After a crash it may end with zeros, which
readers must distinguish from data. `close` cuts them off.

Syncs are done by the module `fsync`, with one exception: see `OsFile.sync`.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

from raftkv.base.linux.fsync import Syncer, open_syncer

ZEROS: Final = bytes(256 * 1024)
QUICK_SECONDS: Final = 0.002
LONE_WRITE_BYTES: Final = 4096


def _lock(fd: int, lock: Callable[[int, int], object]) -> None:
    """Take an exclusive lock. If it is already held, close the descriptor and raise OSError."""
    try:
        lock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:  # other errors: the file system has no locks
        if error.errno in (errno.EAGAIN, errno.EACCES):
            os.close(fd)
            raise OSError(errno.EBUSY, "a running member uses it; stop that first") from None


def lock_directory(path: Path) -> int:
    """Lock a directory until the returned descriptor is closed. Raises OSError."""
    fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    _lock(fd, fcntl.flock)
    return fd


class OsFile:
    """A `File` of the operating system. `size`: its initial size plus everything appended."""

    def __init__(self, path: Path) -> None:
        self._fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        _lock(self._fd, fcntl.lockf)  # Releases up to 1.1 know only this lock.
        self._size = self._filled = os.fstat(self._fd).st_size
        self._syncer: Syncer | None = None  # created at the first sync
        self._begun_at: float | None = None
        self._quick = False
        self._synced = self._size
        self.is_closed = False

    @property
    def size(self) -> int:
        return self._size

    def read(self, offset: int, size: int) -> bytes:
        return os.pread(self._fd, size, offset)

    def append(self, data: bytes | bytearray | memoryview) -> None:
        rest = memoryview(data)
        if self._size + len(rest) > self._filled:
            self._fill(self._size + len(rest))
        while rest:
            written = os.pwrite(self._fd, rest, self._size)
            self._size += written
            rest = rest[written:]

    def _fill(self, size: int) -> None:
        """Write zeros from `size` on. Errors are ignored, as writing the data will report them."""
        with contextlib.suppress(OSError):
            self._filled = size + os.pwrite(self._fd, ZEROS, size)

    def begin_sync(self) -> None:
        if self._syncer is None:
            self._syncer = open_syncer(self._fd)
        else:
            self._syncer.begin()
        self._begun_at = time.perf_counter()

    async def sync(self) -> None:
        """Make the data durable.

        A lone small write is synced in the event loop if the last sync was quick, because handing
        it over would add an eighth to its latency. Under load, a disk stalls too often for that.
        """
        if self._syncer is None:
            self._syncer = open_syncer(self._fd)
        begun_at = self._begun_at or time.perf_counter()
        is_lone = self._size - self._synced <= LONE_WRITE_BYTES
        self._synced = self._size
        if is_lone and self._quick and self._begun_at is None:
            os.fdatasync(self._fd)
        else:
            await self._syncer.sync()
        self._begun_at = None
        self._quick = time.perf_counter() - begun_at < QUICK_SECONDS

    def truncate(self, size: int) -> None:
        os.ftruncate(self._fd, size)
        self._size = self._filled = self._synced = size

    def close(self) -> None:
        self.is_closed = True
        if self._syncer is not None:
            self._syncer.close()
        try:
            with contextlib.suppress(OSError):
                os.ftruncate(self._fd, self._size)
        finally:
            os.close(self._fd)
