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

import struct
from collections.abc import Generator, Iterable, Iterator, Sequence
from itertools import islice
from typing import Any, Final
from zlib import crc32

import msgpack

from raftkv.base.kv import thresholds
from raftkv.base.kv.results import LEASE, VALUE, Event, Kv
from raftkv.errors import SnapshotDamaged
from raftkv.mvcc.commands import FROM_KEY
from raftkv.mvcc.leases import Lease, LeaseTable
from raftkv.mvcc.members import MemberTable
from raftkv.mvcc.sessions import SessionTable
from raftkv.mvcc.steps import Steps, finish
from raftkv.mvcc.store import Store

MAGIC: Final = b"raftkvS3"
MAGIC_WITH_SESSIONS: Final = b"raftkvS4"
MAGIC_WITH_ADDITIONS: Final = b"raftkvS5"
_CHECKSUM: Final = struct.Struct(">I")
ADDITIONS: Final = 6
"""The position of the additions in a snapshot's head."""
PIECE: Final = 1000
"""Keys or revisions per array. It is part of the format, since it affects the checksum."""
MAGICS: Final = (MAGIC, MAGIC_WITH_SESSIONS, MAGIC_WITH_ADDITIONS)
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
    packer = msgpack.Packer()
    with store.hold() as held:
        granted = [[lease.id, lease.ttl, lease.remaining] for lease in leases]
        bounds = [held.revision, held.compact_revision, store.digest]
        tables = [granted, members.dump()]
        if additions:
            tables += [sessions.dump() if sessions else [], additions]
        elif sessions:
            tables.append(sessions.dump())
        yield packer.pack([*bounds, *tables])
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
                yield from _packed(packer, full)
        if gathered:
            yield from _packed(packer, gathered)
        yield END
        for revisions in held.log(PIECE):
            yield from _packed_revisions(packer, revisions)
        yield END


def _packed(packer: msgpack.Packer, pairs: list[Kv]) -> Iterator[bytes]:
    """An array of pairs, in pieces if it is large."""
    if sum(len(pair[VALUE]) for pair in pairs) <= thresholds.current.snapshot_piece_bytes:
        yield packer.pack(pairs)
    else:
        yield packer.pack_array_header(len(pairs))
        yield from _joined(map(packer.pack, pairs))


def _packed_revisions(
    packer: msgpack.Packer, revisions: Sequence[Sequence[Event]]
) -> Iterator[bytes]:
    """An array of revisions, in pieces if they have many events or large values."""

    def items() -> Iterator[bytes]:
        yield packer.pack_array_header(len(revisions))
        for events in revisions:
            yield packer.pack_array_header(len(events))
            for _, pair, _ in events:
                yield packer.pack(pair)

    if sum(map(len, revisions)) <= 2 * PIECE:
        arrays = [[pair for _, pair, _ in events] for events in revisions]
        if (
            sum(len(pair[VALUE]) for pairs in arrays for pair in pairs)
            <= thresholds.current.snapshot_piece_bytes
        ):
            return iter([packer.pack(arrays)])
    return _joined(items())


def _joined(items: Iterable[bytes]) -> Iterator[bytes]:
    """The items, joined into pieces."""
    gathered, size = [], 0
    for item in items:
        gathered.append(item)
        if (size := size + len(item)) >= thresholds.current.snapshot_piece_bytes or len(
            gathered
        ) >= PIECE:
            yield b"".join(gathered)
            gathered, size = [], 0
    yield b"".join(gathered)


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
    """Compute (revision, compacted revision, CRC-32) over the history up to a revision.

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
            for piece in _joined(map(pack, pairs)):
                crc = crc32(piece, crc)
                yield
        events = (each for piece in held.log(PIECE) for events in piece for each in events)
        for piece in _joined(pack(pair) for _, pair, _ in events):
            crc = crc32(piece, crc)
            yield
        return held.revision, held.compact_revision, crc


class Verifier:
    """Checks the beginning and the checksum of a snapshot that comes in pieces."""

    def __init__(self) -> None:
        self._magic = self._tail = b""
        self._crc = 0

    def add(self, piece: bytes) -> None:
        missing = len(MAGIC) - len(self._magic)
        self._magic += piece[:missing]
        rest = self._tail + piece[missing:]
        self._crc = crc32(memoryview(rest)[: -_CHECKSUM.size], self._crc)
        self._tail = rest[-_CHECKSUM.size :]

    def finish(self) -> None:
        """Raise SnapshotDamaged unless the pieces were a complete snapshot."""
        if self._magic not in MAGICS and self._magic.startswith(MAGIC[:-1]):
            raise SnapshotDamaged(
                "the snapshot has an unknown format: use the version that wrote it"
            )
        if self._magic not in MAGICS or len(self._tail) < _CHECKSUM.size:
            raise SnapshotDamaged(
                "this is not a snapshot: it does not begin with " + MAGIC.decode()
            )
        if self._tail != _CHECKSUM.pack(self._crc):
            raise SnapshotDamaged


def pieces_of(data: bytes) -> Iterator[bytes]:
    """A whole snapshot for a `Reader`, after verifying it. Raises SnapshotDamaged."""
    starts = range(0, len(data), thresholds.current.snapshot_piece_bytes)
    verifier = Verifier()
    for start in starts:
        verifier.add(data[start : start + thresholds.current.snapshot_piece_bytes])
    verifier.finish()
    return (data[start : start + thresholds.current.snapshot_piece_bytes] for start in starts)


class _File:
    """Pieces as a file, from which msgpack can read."""

    def __init__(self, pieces: Iterator[bytes]) -> None:
        self._pieces = filter(None, pieces)
        self._rest = memoryview(b"")

    def read(self, size: int) -> bytes:
        rest = self._rest or memoryview(next(self._pieces, b""))
        self._rest = rest[size:]
        return bytes(rest[:size])


class Reader:
    """Decodes a verified snapshot as it goes. Exhaust `base`, and then `log`.

    `head`: the first object. `additions`: its last item in version 5, otherwise None.
    """

    def __init__(self, pieces: Iterator[bytes]) -> None:
        file = _File(pieces)
        for _ in MAGIC:  # A piece may end anywhere.
            file.read(1)
        self._unpacker = msgpack.Unpacker(file, use_list=False, max_buffer_size=0)
        self.head: tuple[Any, ...] = self._unpacker.unpack()
        self.additions = self.head[ADDITIONS] if len(self.head) > ADDITIONS else None

    def base(self) -> Iterator[Kv]:
        while count := self._unpacker.read_array_header():
            yield from islice(self._unpacker, count)

    def log(self) -> Iterator[Iterator[Kv]]:
        """The pairs of each revision. Exhaust one before asking for the next."""
        unpacker = self._unpacker
        while count := unpacker.read_array_header():
            for _ in range(count):
                yield islice(unpacker, unpacker.read_array_header())


def loading(reader: Reader) -> Steps[tuple[Store, LeaseTable, MemberTable, SessionTable]]:
    """Decode a snapshot in steps."""
    revision, compact_revision, digest, granted, members, *rest = reader.head
    store = yield from Store.loading(
        revision, compact_revision, digest, reader.base(), reader.log()
    )
    leases = LeaseTable()
    for lease_id, ttl, remaining in granted:
        leases.add(Lease(lease_id, ttl, remaining))
    live = store.index.live
    keys = store.index.live_keys(b"", FROM_KEY)
    while granted and (part := list(islice(keys, PIECE))):
        for key in part:
            if lease := live[key][LEASE]:
                leases.attach(key, lease)
        yield
    return store, leases, MemberTable.load(members), SessionTable.load(rest[0] if rest else ())


def unpack(data: bytes) -> tuple[Store, LeaseTable, MemberTable, SessionTable]:
    """Decode a snapshot after verifying its checksum. Raises SnapshotDamaged."""
    return finish(loading(Reader(pieces_of(data))))
