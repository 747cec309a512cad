"""Snapshot files, each with one state machine.

    magic 8 | CRC-32 of the rest, 4 bytes little-endian | msgpack of the meta | data

A file is written atomically (`Disk.replace`). It is valid only if the log has a record of it.
Otherwise it is left over from a crash, and is deleted at the next start.
"""

from __future__ import annotations

import re
import struct
from typing import Final
from zlib import crc32

import msgpack
import trio

from raftkv.base.host import Disk
from raftkv.errors import SnapshotDamaged
from raftkv.raft.messages import Snapshot, SnapshotMeta

__all__ = ["is_snapshot", "load", "name_of", "pack", "read"]

MAGIC: Final = b"raftkvF1"
_CHECKSUM: Final = struct.Struct("<I")
HEADER: Final = len(MAGIC) + _CHECKSUM.size
SUFFIX: Final = ".snap"
PIECE_BYTES: Final = 1 << 20
"""The bytes that are checksummed in one step, which takes a millisecond."""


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


def read(disk: Disk, meta: SnapshotMeta) -> Snapshot:
    """Read the snapshot of `meta`. Raises SnapshotDamaged, also if the file is missing."""
    data = _contents(disk, meta)
    return _unpack(meta, data, crc32(memoryview(data)[HEADER:]))


async def load(disk: Disk, meta: SnapshotMeta) -> Snapshot:
    """Like `read`, in steps that let other tasks run."""
    data = _contents(disk, meta)
    return _unpack(meta, data, await _checksum(memoryview(data)[HEADER:], 0))


async def _checksum(data: memoryview, checksum: int) -> int:
    """CRC-32, computed in steps that let other tasks run."""
    for start in range(0, len(data), PIECE_BYTES):
        checksum = crc32(data[start : start + PIECE_BYTES], checksum)
        await trio.lowlevel.checkpoint()
    return checksum


def _contents(disk: Disk, meta: SnapshotMeta) -> bytes:
    name = name_of(meta)
    try:
        data = disk.read(name)
    except FileNotFoundError:
        raise SnapshotDamaged(f"{name} is missing") from None
    if not data.startswith(MAGIC) or len(data) <= HEADER:
        raise SnapshotDamaged(f"{name} is not a snapshot file of this program")
    return data


def _unpack(meta: SnapshotMeta, data: bytes, checksum: int) -> Snapshot:
    name = name_of(meta)
    if checksum != _CHECKSUM.unpack_from(data, len(MAGIC))[0]:
        raise SnapshotDamaged(f"{name} is damaged: its checksum does not match its contents")
    body = memoryview(data)[HEADER:]
    unpacker = msgpack.Unpacker(use_list=False, max_buffer_size=0)
    unpacker.feed(body[: 1 << 16])
    index, term, voters, learners = unpacker.unpack()
    if SnapshotMeta(index, term, voters, learners) != meta:
        raise SnapshotDamaged(f"the contents of {name} do not match its name")
    return Snapshot(meta, bytes(body[unpacker.tell() :]))
