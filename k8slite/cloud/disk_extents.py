"""Finds a file's data ranges and disk blocks without reading it."""

from __future__ import annotations

import ctypes
import errno
import fcntl
import os
import struct
from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from raftkv.base.linux.syscalls import FALLOC_FL_KEEP_SIZE, libc

FS_IOC_FIEMAP: Final = 0xC020660B
FIEMAP: Final = struct.Struct("=QQIII4x")
FIEMAP_EXTENT: Final = struct.Struct("=QQQ32x")
EXTENTS_PER_CALL: Final = 256
FILE_BYTES_MAX: Final = 1 << 62


class Extent(NamedTuple):
    """Consecutive blocks, in bytes. `physical` is 0 until the file system has allocated them."""

    logical: int
    physical: int
    length: int


def data_ranges(fd: int, offset: int = 0) -> Iterator[range]:
    """Return the ranges of an open file that are not holes. This moves the file position."""
    stop = offset
    while True:
        try:
            start = os.lseek(fd, stop, os.SEEK_DATA)
        except OSError as error:
            if error.errno == errno.ENXIO:
                return
            raise
        stop = os.lseek(fd, start, os.SEEK_HOLE)
        yield range(start, stop)


def extents_of(fd: int) -> list[Extent]:
    """Return the blocks of an open file, in order. Nothing is written back for this."""
    found: list[Extent] = []
    while True:
        start = found[-1].logical + found[-1].length if found else 0
        request = bytearray(FIEMAP.size + EXTENTS_PER_CALL * FIEMAP_EXTENT.size)
        FIEMAP.pack_into(request, 0, start, FILE_BYTES_MAX, 0, 0, EXTENTS_PER_CALL)
        fcntl.ioctl(fd, FS_IOC_FIEMAP, request)
        count = FIEMAP.unpack_from(request)[3]
        answer = request[FIEMAP.size : FIEMAP.size + count * FIEMAP_EXTENT.size]
        found += map(Extent._make, FIEMAP_EXTENT.iter_unpack(answer))
        if count < EXTENTS_PER_CALL:
            return found


def allocated_ranges(path: str) -> list[range]:
    """Return where on its disk a file's data is, or is going to be written.

    ext4 chooses blocks only when it writes data back, so this makes it choose them now. What finds
    no room on a full disk is left out.
    """
    fd = os.open(path, os.O_WRONLY | os.O_NONBLOCK)
    try:
        for logical, physical, length in extents_of(fd):
            if not physical:
                libc.fallocate(fd, FALLOC_FL_KEEP_SIZE, *map(ctypes.c_long, (logical, length)))
        return [range(start, start + length) for _, start, length in extents_of(fd) if start]
    finally:
        os.close(fd)


def has_freed_blocks(earlier: Sequence[Extent], later: Sequence[Extent]) -> bool:
    """Return whether a file gave up blocks between two states, as it does when it is truncated."""
    # Extents are split and merged, but a block that stays keeps the distance of its two offsets.
    kept: dict[int, list[range]] = defaultdict(list)
    for logical, physical, length in later:
        parts = kept[physical - logical]
        start = parts.pop().start if parts and parts[-1].stop == logical else logical
        parts.append(range(start, logical + length))
    for logical, physical, length in earlier:
        last = logical + length - 1
        if not any(logical in part and last in part for part in kept[physical - logical]):
            return True
    return False
