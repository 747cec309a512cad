"""The lock of a cluster's directory. Its holder may start, stop or delete the cluster.

`up` acquires it and passes it on to the supervisor without releasing it. The kernel releases it
when the last process with the descriptor ends. Checking the lock does not acquire it.
"""

from __future__ import annotations

import fcntl
import os
import struct
from pathlib import Path
from types import TracebackType
from typing import Final, Self

FLOCK: Final = "hhqqi4x"
"""struct flock of 64-bit Linux: type, whence, start, length, pid."""


class Held(Exception):
    """Raised when another process holds the lock. `pid` is 0 if unknown."""

    def __init__(self, pid: int) -> None:
        super().__init__("it is running or being started" + (f" (process {pid})" if pid else ""))
        self.pid = pid


class Lock:
    """A file lock, held while its descriptor is open in this process or an inheriting child."""

    def __init__(self, fd: int) -> None:
        self.fd = fd
        os.set_inheritable(fd, False)

    def name_holder(self, pid: int) -> None:
        """Write the pid of the responsible process into the file, for others that need the lock."""
        os.ftruncate(self.fd, 0)
        os.pwrite(self.fd, f"{pid}\n".encode(), 0)

    def close(self) -> None:
        """Close this process's descriptor."""
        os.close(self.fd)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()


def take(path: Path) -> Lock:
    """Acquire the lock without waiting. Raises Held, or OSError if the directory does not exist."""
    while True:
        fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            fcntl.fcntl(fd, fcntl.F_OFD_SETLK, struct.pack(FLOCK, fcntl.F_WRLCK, 0, 0, 0, 0))
            lock = Lock(fd)
            if path.exists() and os.path.samestat(os.fstat(fd), path.stat()):
                lock.name_holder(os.getpid())
                return lock
        except (BlockingIOError, PermissionError):
            os.close(fd)
            raise Held(holder(path)) from None
        except BaseException:
            os.close(fd)
            raise
        lock.close()  # `down` has deleted the file, so this lock is useless


def is_held(path: Path) -> bool:
    """Whether the lock is held. Raises OSError if the file cannot be read."""
    try:
        fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    except (FileNotFoundError, NotADirectoryError):
        return False
    try:
        asked = struct.pack(FLOCK, fcntl.F_WRLCK, 0, 0, 0, 0)
        found = fcntl.fcntl(fd, fcntl.F_OFD_GETLK, asked)
    finally:
        os.close(fd)
    kind: int = struct.unpack(FLOCK, found)[0]
    return kind != fcntl.F_UNLCK


def holder(path: Path) -> int:
    """The pid in the file; 0 if there is none."""
    try:
        return int(path.read_text())
    except (OSError, ValueError):
        return 0
