"""Stores sparse files as extents, so that their holes add no time to a backup.

The entry of such a file holds each extent as its offset, its length and its bytes. The header
`K8SLITE.size` has the size of the file.
"""

from __future__ import annotations

import errno
import os
import struct
from collections.abc import Iterator, Sequence
from typing import BinaryIO, Final

from k8slite.cluster.backup.archive import CHUNK_BYTES, BadBackup, Content

EXTENT: Final = struct.Struct("!QQ")


def extents_of(fd: int, size: int) -> list[tuple[int, int]]:
    """The offsets and lengths of the data in the first `size` bytes of an open file."""
    found, end = [], 0
    try:
        while end < size and (start := os.lseek(fd, end, os.SEEK_DATA)) < size:
            # At least one byte, since a pod may have punched a hole there meanwhile.
            end = min(size, max(start + 1, os.lseek(fd, start, os.SEEK_HOLE)))
            found.append((start, end - start))
    except OSError as error:
        if error.errno != errno.ENXIO:  # which says that no data follows
            return [(0, size)]
    finally:
        os.lseek(fd, 0, os.SEEK_SET)
    return found


class Extents:
    """Reads a file's extents as an archive entry. Data truncated meanwhile reads as zeros."""

    def __init__(self, fd: int, extents: Sequence[tuple[int, int]]) -> None:
        self.size = sum(EXTENT.size + length for _, length in extents)
        self._pieces = self._read(fd, extents)
        self._ready = bytearray()

    @staticmethod
    def _read(fd: int, extents: Sequence[tuple[int, int]]) -> Iterator[bytes]:
        for start, length in extents:
            yield EXTENT.pack(start, length)
            for offset in range(start, start + length, CHUNK_BYTES):
                count = min(CHUNK_BYTES, start + length - offset)
                yield os.pread(fd, count, offset).ljust(count, b"\0")

    def read(self, size: int) -> bytes:
        while len(self._ready) < size and (piece := next(self._pieces, b"")):
            self._ready += piece
        data = bytes(self._ready[:size])
        del self._ready[:size]
        return data


def write_extents(content: Content, size: int, file: BinaryIO | None = None) -> None:
    """Write a file of this size from its entry, or only check the entry. Raises BadBackup."""
    while header := b"".join(content.chunks(EXTENT.size)):
        start, length = EXTENT.unpack(header) if len(header) == EXTENT.size else (size, 1)
        if start + length > size:
            raise BadBackup("it is damaged: data lies beyond the end of a sparse file")
        for chunk in content.chunks(length):
            if file is not None:
                file.seek(start)
                file.write(chunk)
            start, length = start + len(chunk), length - len(chunk)
        if length:
            raise BadBackup("it is damaged: a sparse file lacks some of its data")
    if file is not None:
        file.truncate(size)
