"""Snapshot files, each with one state machine.

    magic 8 | CRC-32 of the rest, 4 bytes little-endian | msgpack of the meta | data

A file is written atomically. It is valid only if the log has a record of it.
Otherwise it is left over from a crash, and is deleted at the next start.

`store` and `open_stored` hold only a piece in memory at a time.
"""

from __future__ import annotations

import contextlib
import io
import re
import struct
from collections import deque
from collections.abc import AsyncIterable, AsyncIterator, Iterator
from typing import BinaryIO, Final, NamedTuple
from zlib import crc32

import msgpack
import trio

from raftkv.base.host import Disk
from raftkv.base.kv import thresholds
from raftkv.base.large_files import replace_in_pieces
from raftkv.errors import SnapshotDamaged
from raftkv.raft.messages import Snapshot, SnapshotMeta

MAGIC: Final = b"raftkvF1"
_CHECKSUM: Final = struct.Struct("<I")
HEADER: Final = len(MAGIC) + _CHECKSUM.size
SUFFIX: Final = ".snap"
PIECE_BYTES: Final = 256 * 1024
"""The bytes that are read or checksummed in one step."""


def name_of(meta: SnapshotMeta) -> str:
    return f"{meta.term:016x}-{meta.index:016x}{SUFFIX}"


def is_snapshot(name: str) -> bool:
    """Whether `name_of` could have made the name. The directory may have files of the user's."""
    return re.fullmatch(r"[0-9a-f]{16}-[0-9a-f]{16}\.snap", name) is not None


async def pack(snapshot: Snapshot) -> bytes:
    """Encode a snapshot file."""
    meta = msgpack.packb(snapshot.meta)
    checksum = await _checksum(memoryview(snapshot.data), crc32(meta))
    return b"".join((MAGIC, _CHECKSUM.pack(checksum), meta, snapshot.data))


async def store(disk: Disk, name: str, meta: SnapshotMeta, data: AsyncIterable[bytes]) -> int:
    """Write a snapshot file atomically. Returns the size of the data. Raises OSError."""
    head = msgpack.packb(meta)
    checksum, size = crc32(head), 0

    def header() -> bytes:
        return MAGIC + _CHECKSUM.pack(checksum)

    async def pieces() -> AsyncIterator[bytes]:
        nonlocal checksum, size
        yield header() + head
        async for piece in data:
            checksum, size = crc32(piece, checksum), size + len(piece)
            yield piece

    async with contextlib.aclosing(pieces()) as contents:  # type: ignore[type-var]  # a generator
        await replace_in_pieces(disk, name, contents, header)
    return size


class Stored(NamedTuple):
    """A snapshot that is being read. If it is damaged, `pieces` raises in place of the last one."""

    meta: SnapshotMeta
    size: int
    pieces: Iterator[bytes]


@contextlib.contextmanager
def open_stored(disk: Disk, meta: SnapshotMeta, name: str = "") -> Iterator[Stored]:
    """Open the snapshot of `meta`. Raises SnapshotDamaged, also if the file is missing."""
    name = name or name_of(meta)
    try:
        file = disk.open_reading(name)
    except FileNotFoundError:
        raise SnapshotDamaged(f"{name} is missing") from None
    with file:
        header = file.read(HEADER)
        head = msgpack.packb(meta)
        found = file.read(len(head))
        if not header.startswith(MAGIC) or not found:
            raise SnapshotDamaged(f"{name} is not a snapshot file of this program")
        start = file.tell()
        size = file.seek(0, io.SEEK_END) - start
        file.seek(start)
        pieces = _checked(name, file, crc32(found), _CHECKSUM.unpack_from(header, len(MAGIC))[0])
        if found != head:
            deque(pieces, maxlen=0)  # Damage is the likelier cause, and is named if it is found.
            raise SnapshotDamaged(f"the contents of {name} do not match its name")
        yield Stored(meta, size, pieces)


def _checked(name: str, file: BinaryIO, checksum: int, expected: int) -> Iterator[bytes]:
    size = min(PIECE_BYTES, thresholds.current.snapshot_piece_bytes)
    piece = file.read(size)
    while following := file.read(size):
        checksum = crc32(piece, checksum)
        yield piece
        piece = following
    if crc32(piece, checksum) != expected:
        raise SnapshotDamaged(f"{name} is damaged: its checksum does not match its contents")
    yield piece


def read(disk: Disk, meta: SnapshotMeta) -> Snapshot:
    """Read the snapshot of `meta`. Raises SnapshotDamaged, also if the file is missing."""
    with open_stored(disk, meta) as stored:
        return Snapshot(meta, b"".join(stored.pieces))


async def load(disk: Disk, meta: SnapshotMeta) -> Snapshot:
    """Read a snapshot in steps that let other tasks run."""
    pieces = []
    with open_stored(disk, meta) as stored:
        for piece in stored.pieces:
            pieces.append(piece)
            await trio.lowlevel.checkpoint()
    return Snapshot(meta, b"".join(pieces))


async def _checksum(data: memoryview, checksum: int) -> int:
    """CRC-32, computed in steps that let other tasks run."""
    for start in range(0, len(data), PIECE_BYTES):
        checksum = crc32(data[start : start + PIECE_BYTES], checksum)
        await trio.lowlevel.checkpoint()
    return checksum
