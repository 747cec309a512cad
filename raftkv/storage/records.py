"""Records of the write-ahead log: encoding, decoding, and telling torn records from damage.

Each `Wal.sync` writes one record, and only after the previous one is durable. So a crash can tear
only the last record of the last segment. A bad record that is followed by a valid one, or is in an
older segment, was durable once and is damaged now. A segment may end with zeros: space reserved in
advance. Whether a record is missing before them is found by the chain in the next segment's head.

    length 4 | CRC-32 of the payload 4 | chain 4 | CRC-32 of these twelve bytes 4 | payload | zeros
    up to a multiple of 16; numbers little-endian

The chain is the CRC-32 of length and payload checksum, initialized with the chain of the previous
record. It detects missing, repeated and moved records. It starts anew in each segment, whose first
record (`replay.py`) holds the last chain of the previous segment. The header has its own checksum,
so a damaged length is never mistaken for a torn record. It is aligned, so it lies within one disk
sector, which is written completely or not at all.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import Final, NamedTuple
from zlib import crc32

from raftkv.errors import WalDamaged

CHAIN_START: Final = 0
SECTOR: Final = 512
ALIGNMENT: Final = 16
_HEADER: Final = struct.Struct("<IIII")
_CHAINED: Final = struct.Struct("<II")
HEADER_BYTES: Final = _HEADER.size
PAYLOAD_BYTES_MAX: Final = 1 << 30

ADVICE: Final = (
    "do not edit the file. If the other members are healthy: remove this one with `raftkv member "
    "remove`, move its data directory away, and add it under a new name with `raftkv member add` "
    "and `raftkv serve --join`. If it is the only one: move the directory away and restore a "
    "backup with `raftkv snapshot restore`"
)


class Record(NamedTuple):
    """A valid record: its offset, its payload, and the chain including it."""

    offset: int
    payload: memoryview
    chain: int


class Tail(NamedTuple):
    """The end of the valid records. `torn`: an incomplete record follows, which must be cut off."""

    offset: int
    chain: int
    torn: bool


def encode(payload: bytes, chain: int) -> tuple[bytes, int]:
    """Encode a record that follows one with `chain`. Returns its bytes and its own chain."""
    assert 0 < len(payload) <= PAYLOAD_BYTES_MAX
    checksum = crc32(payload)
    chain = crc32(_CHAINED.pack(len(payload), checksum), chain)
    start = struct.pack("<III", len(payload), checksum, chain)
    header = start + crc32(start).to_bytes(4, "little")
    padding = bytes(-len(payload) % ALIGNMENT)
    return b"".join((header, payload, padding)), chain


def _header(data: memoryview, offset: int) -> tuple[int, int, int] | None:
    """Return (length, checksum, chain) if there is a valid header at `offset`."""
    length, checksum, chain, own = _HEADER.unpack_from(data, offset)
    if not length or crc32(data[offset : offset + 12]) != own:
        return None
    return length, checksum, chain


def scan(name: str, data: bytes, last: bool) -> Iterator[Record | Tail]:
    """The records of a segment in order, then one Tail.

    Only the `last` segment may end torn. Raises WalDamaged, with the offset of the bad record.
    """
    view = memoryview(data)
    chain = CHAIN_START
    offset = 0
    while offset < len(data):
        if len(data) - offset < HEADER_BYTES:
            break
        header = _header(view, offset)
        if header is None:
            break
        length, checksum, expected = header
        end = offset + HEADER_BYTES + length
        if end > len(data):
            break
        payload = view[offset + HEADER_BYTES : end]
        if crc32(payload) != checksum:
            break
        chain = crc32(_CHAINED.pack(length, checksum), chain)
        if chain != expected:
            raise WalDamaged(
                name, offset, ADVICE, "the record is whole but not the next one of this log"
            )
        yield Record(offset, payload, chain)
        offset = min(end + -length % ALIGNMENT, len(data))
    if not bytes(view[offset:]).strip(b"\0"):
        yield Tail(offset, chain, False)  # end of file, or reserved space
        return
    reason = _damage(view, offset)
    if reason is None and not last:
        reason = "the record is cut short, but a later segment exists"
    if reason is not None:
        raise WalDamaged(name, offset, ADVICE, reason)
    yield Tail(offset, chain, True)


def _damage(data: memoryview, offset: int) -> str | None:
    """Why the bad record at `offset` cannot result from a crash; None if it can."""
    rest = bytes(data[offset:]).rstrip(b"\0")
    if len(rest) < HEADER_BYTES:
        return None
    follower = _next_intact(data, offset + ALIGNMENT)
    if follower is not None:
        return f"a whole record follows at byte {follower}"
    header = _header(data, offset)
    if header is None:
        if bytes(data[offset : offset + HEADER_BYTES]).strip(b"\0"):
            return "the header's checksum does not match"
        return None
    end = offset + HEADER_BYTES + header[0]
    if end > len(data) or _has_empty_sector(data, offset, end):
        return None
    return "the checksum does not match"


def _next_intact(data: memoryview, start: int) -> int | None:
    for offset in range(start, len(data) - HEADER_BYTES + 1, ALIGNMENT):
        header = _header(data, offset)
        if header is None:
            continue
        payload = data[offset + HEADER_BYTES : offset + HEADER_BYTES + header[0]]
        if len(payload) == header[0] and crc32(payload) == header[1]:
            return offset
    return None


def _has_empty_sector(data: memoryview, start: int, end: int) -> bool:
    """Whether a sector in this range is all zeros, so that it was never written."""
    position = start
    while position < end:
        stop = min(end, position - position % SECTOR + SECTOR)
        if not bytes(data[position:stop]).strip(b"\0"):
            return True
        position = stop
    return False
