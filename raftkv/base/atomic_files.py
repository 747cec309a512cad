"""Replaces files atomically: a reader sees the old content or the new, and never a part."""

from __future__ import annotations

import contextlib
import errno
import os
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO, Final

FULL: Final = (errno.ENOSPC, errno.EDQUOT)


@contextlib.contextmanager
def replacing(path: Path, mode: int = 0o666, *, sync: bool = True) -> Iterator[BinaryIO]:
    """Open a draft, which takes the file's place if the block succeeds. Raises OSError.

    The umask applies to `mode`. Without `sync`, the file may be empty after a power loss.
    """
    draft = path.with_name(f".{path.name[-200:]}.{os.urandom(4).hex()}")
    try:
        with open(draft, "xb", opener=lambda name, flags: os.open(name, flags, mode)) as file:
            yield file
            if sync:
                file.flush()
                os.fsync(file.fileno())
        os.replace(draft, path)
    except BaseException as error:
        with contextlib.suppress(OSError):
            draft.unlink()
        if isinstance(error, OSError):
            # Users do not know the draft, and the error of a write names no file.
            is_of_write = error.errno in FULL and error.filename is None
            if is_of_write or str(error.filename) == str(draft):
                error.filename = str(path)
        raise


def write_file(path: Path, data: bytes, mode: int = 0o666, *, sync: bool = True) -> None:
    """Replace a file's content, as `replacing` does. Raises OSError."""
    with replacing(path, mode, sync=sync) as file:
        file.write(data)


def sync_directory(directory: Path) -> None:
    """Make the names in a directory durable. Raises OSError."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
