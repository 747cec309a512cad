"""Encodes the whole state as a snapshot.

A snapshot has a base and a log: the pairs as they were just before the compacted revision, and the
events of every revision since, without previous values. Loading replays the log over the base,
which restores history, tombstones and previous values. Compacted versions that `sweep` has not
freed yet are not included, so equal states give equal bytes.

    magic, 8 bytes | msgpack objects | CRC-32 of the objects, 4 bytes big-endian
    objects: [revision, compact_revision, digest, leases, members], lease: [id, ttl, remaining],
             members: as returned by `MemberTable.dump`
             arrays of base pairs, an empty array
             arrays of revisions, each an array of its pairs, an empty array
    The keys of a lease are found from the live pairs.

That is version 3. Version 4 adds a sixth item to the first object: `SessionTable.dump`. Version
5 adds a seventh, the `additions` of `Machine`. The oldest version that suffices is written, so
older programs can read every backup without users.

`parts` returns a snapshot in pieces, and commands may be applied between them. All pieces show the
state at the first one, because the store keeps every version until the end (`Store.hold`). So
writing a large store does not delay requests.
"""

from __future__ import annotations

import io
import struct
from collections.abc import Generator, Iterator
from typing import Any, Final
from zlib import crc32

import msgpack

from raftkv.errors import SnapshotDamaged
from raftkv.mvcc.commands import Kv
from raftkv.mvcc.leases import Lease, LeaseTable
from raftkv.mvcc.members import MemberTable
from raftkv.mvcc.sessions import SessionTable
from raftkv.mvcc.store import Store

__all__ = ["MAGIC", "additions_of", "checksum", "hash_kv", "parts", "unpack"]

MAGIC: Final = b"raftkvS3"
MAGIC_WITH_SESSIONS: Final = b"raftkvS4"
MAGIC_WITH_ADDITIONS: Final = b"raftkvS5"
_CHECKSUM: Final = struct.Struct(">I")
PIECE: Final = 1000
"""Keys or revisions per piece, which takes about a millisecond."""
END: Final = b"\x90"
"""An empty array."""


def parts(
    store: Store,
    leases: LeaseTable,
    members: MemberTable,
    sessions: SessionTable | None = None,
    additions: list[Any] | None = None,
) -> Generator[bytes, None, None]:
    """The state at the first piece. Close the iterator if it is not exhausted."""
    head, crc = MAGIC_WITH_SESSIONS if sessions else MAGIC, 0
    if additions:
        head = MAGIC_WITH_ADDITIONS
    for piece in _pieces(store, leases, members, sessions, additions):
        crc = crc32(piece, crc)
        yield head + piece
        head = b""
    yield _CHECKSUM.pack(crc)


def _pieces(
    store: Store,
    leases: LeaseTable,
    members: MemberTable,
    sessions: SessionTable | None,
    additions: list[Any] | None,
) -> Iterator[bytes]:
    pack = msgpack.Packer().pack
    with store.hold() as held:
        granted = [[lease.id, lease.ttl, lease.remaining] for lease in leases]
        bounds = [held.revision, held.compact_revision, store.digest]
        tables = [granted, members.dump()]
        if additions:
            tables += [sessions.dump() if sessions else [], additions]
        elif sessions:
            tables.append(sessions.dump())
        yield pack([*bounds, *tables])
        # New keys shift the pieces of `base`, so they are regrouped: equal states must give equal
        # bytes. An empty piece still lets other tasks run.
        gathered: list[Kv] = []
        for pairs in held.base(PIECE):
            gathered += pairs
            full, gathered = gathered[:PIECE], gathered[PIECE:]
            if len(full) < PIECE:
                gathered = full
                yield b""
            else:
                yield pack(full)
        if gathered:
            yield pack(gathered)
        yield END
        for revisions in held.log(PIECE):
            yield pack([[pair for _, pair, _ in events] for events in revisions])
        yield END


def checksum(
    store: Store,
    leases: LeaseTable,
    members: MemberTable,
    sessions: SessionTable | None = None,
    additions: list[Any] | None = None,
) -> int:
    """The CRC-32 at the end of the snapshot."""
    crc = 0
    for piece in _pieces(store, leases, members, sessions, additions):
        crc = crc32(piece, crc)
    return crc


def hash_kv(store: Store, revision: int = 0) -> Generator[None, None, tuple[int, int, int]]:
    """(revision, compacted revision, CRC-32) over keys, values and history up to a revision.

    It is equal on all members at equal revisions and equal compacted revisions. The generator
    returns it at its end. Each step takes about a millisecond, and commands may be applied in
    between.
    Raises Compacted, FutureRevision.
    """
    store.check_revision(revision)
    pack = msgpack.Packer().pack
    with store.hold() as held:
        held.revision = revision or held.revision
        crc = 0
        for pairs in held.base(PIECE):
            for pair in pairs:
                crc = crc32(pack(pair), crc)
            yield
        for revisions in held.log(PIECE):
            for events in revisions:
                for _, pair, _ in events:
                    crc = crc32(pack(pair), crc)
            yield
        return held.revision, held.compact_revision, crc


def unpack(data: bytes) -> tuple[Store, LeaseTable, MemberTable, SessionTable]:
    """Decode a snapshot after verifying its checksum. Raises SnapshotDamaged."""
    known = data.startswith((MAGIC, MAGIC_WITH_SESSIONS, MAGIC_WITH_ADDITIONS))
    if not known and data.startswith(MAGIC[:-1]):
        raise SnapshotDamaged("the snapshot has an unknown format: use the version that wrote it")
    if not known or len(data) < len(MAGIC) + _CHECKSUM.size:
        raise SnapshotDamaged("this is not a snapshot: it does not begin with " + MAGIC.decode())
    body = memoryview(data)[len(MAGIC) : -_CHECKSUM.size]
    if crc32(body) != _CHECKSUM.unpack_from(data, len(data) - _CHECKSUM.size)[0]:
        raise SnapshotDamaged
    unpacker = msgpack.Unpacker(use_list=False, max_buffer_size=len(data))
    unpacker.feed(body)
    revision, compact_revision, digest, granted, members, *rest = unpacker.unpack()
    base = _joined(unpacker)
    log = _joined(unpacker)
    store = Store.load(revision, compact_revision, digest, base, log)
    leases = LeaseTable()
    for lease_id, ttl, remaining in granted:
        leases.add(Lease(lease_id, ttl, remaining))
    for key, pair in sorted(store.index.live.items()):
        if pair[5]:
            leases.attach(key, pair[5])
    return store, leases, MemberTable.load(members), SessionTable.load(rest[0] if rest else ())


def additions_of(data: bytes) -> Any:
    """The additions in a snapshot that `unpack` has accepted; None if it has none."""
    if not data.startswith(MAGIC_WITH_ADDITIONS):
        return None
    file = io.BytesIO(data)
    file.seek(len(MAGIC))
    return msgpack.Unpacker(file, use_list=False, max_buffer_size=len(data)).unpack()[6]


def _joined(unpacker: Any) -> list[Any]:
    """The items of all arrays up to the next empty one."""
    found: list[Any] = []
    while array := unpacker.unpack():
        found += array
    return found
