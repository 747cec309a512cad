"""Tells a process that is exiting from one that we may not inspect. Standard library only.

Once a process has released its memory, Linux gives its files in /proc to root. Until the process is
reaped, other users get EACCES or EPERM for it, although they may inspect it while it runs.
"""

from __future__ import annotations

import errno
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

PF_EXITING: Final = 0x4
"""The flag of a thread that has begun to exit. Zombies keep it."""


def is_exiting(tid: int) -> bool:
    """Return whether a thread has begun to exit, or is gone."""
    try:
        with open(f"/proc/{tid}/stat", "rb") as file:
            flags = int(file.read().rpartition(b")")[2].split()[6])
    except (FileNotFoundError, ProcessLookupError, IndexError):
        return True
    return bool(flags & PF_EXITING)


@contextmanager
def exiting_as_gone(tid: int) -> Iterator[None]:
    """Turn a PermissionError into a ProcessLookupError if the thread is exiting."""
    try:
        yield
    except PermissionError:
        if is_exiting(tid):
            raise ProcessLookupError(errno.ESRCH, "the process is exiting") from None
        raise
