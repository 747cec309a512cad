"""Keeps a second member, or a command that rewrites the log, out of a data directory."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from raftkv.base.host import Disk
from raftkv.base.linux.host import OsDisk
from raftkv.errors import StorageFailed


@contextlib.contextmanager
def exclusively(disk: Disk) -> Iterator[None]:
    """Lock the directory during the block. Raises StorageFailed if it is in use.

    The lock of the last segment is not enough: a new segment exists before it is locked.
    A simulated disk has only one user, and so needs no lock.
    """
    with contextlib.ExitStack() as stack:
        if isinstance(disk, OsDisk):
            try:
                stack.enter_context(disk.locked())
            except OSError as error:
                raise StorageFailed(f"the log can't be opened: {error.strerror}") from error
        yield
