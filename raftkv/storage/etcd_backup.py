"""Converts the state to a snapshot of etcd, and back. Pure.

An etcd snapshot is its database (`bolt`) followed by a SHA-256. The bucket `key` has all versions
by revision, `lease` the leases, and `meta` the compacted revision. Three more have the users
and roles. The members of the original cluster are not converted.
"""

from __future__ import annotations

import io
import struct
from collections.abc import Iterable, Iterator, Mapping
from hashlib import sha256
from itertools import chain
from typing import IO, Final, NamedTuple
from zlib import crc32

from raftkv.base.kv.results import Kv
from raftkv.base.varint import ProtobufError, read_varint, varint
from raftkv.errors import SnapshotDamaged
from raftkv.mvcc.auth import AuthTable, Permission, User
from raftkv.mvcc.leases import Lease, LeaseTable
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.snapshot import Reader
from raftkv.mvcc.store import REVISION_AT_START, Store
from raftkv.storage.bolt import is_bolt, read_bolt, write_bolt, write_pages

DIGEST_BYTES: Final = 32
BLOCK: Final = 512
REVISION: Final = struct.Struct(">QcQ")  # revision, "_", number within the revision
TOMBSTONE: Final = b"t"
INTEGER: Final = struct.Struct(">Q")
COMPACTED: Final = (b"scheduledCompactRev", b"finishedCompactRev")
EMPTY_BUCKETS: Final = (
    b"alarm",
    b"cluster",
    b"members",
    b"members_removed",
)
PLACE: Final = struct.Struct(">QQI")  # revision, offset, size; bytes take half a tuple's memory
PIECE_BYTES: Final = 256 * 1024
GAP_MAX: Final = 1_000_000


def is_etcd(data: bytes) -> bool:
    return is_bolt(data)


def without_digest(data: bytes) -> bytes:
    """A snapshot of etcd without the SHA-256 at its end. Anything else stays as it is."""
    has_digest = is_etcd(data) and len(data) % BLOCK == DIGEST_BYTES
    return data[:-DIGEST_BYTES] if has_digest else data


# --- to etcd ------------------------------------------------------------------------------------


def to_etcd(machine: Machine) -> bytes:
    """A snapshot for etcd with keys, their history, leases, revisions, users and roles."""
    return b"".join(etcd_pieces(Reader(machine.snapshot_parts()), io.BytesIO(), io.BytesIO()))


def etcd_pieces(backup: Reader, base: IO[bytes], pages: IO[bytes]) -> Iterator[bytes]:
    """Convert a backup to etcd's format, using the empty files `base` and `pages` for scratch.

    The whole backup is read before this returns.
    """
    _, compact_revision, _, granted, *_ = backup.head
    meta = [(b"consistent_index", INTEGER.pack(1))]
    if compact_revision:
        compacted = REVISION.pack(compact_revision, b"_", 0)
        meta = sorted([*meta, *((name, compacted) for name in COMPACTED)])
    leases = sorted((INTEGER.pack(each[0]), _lease_message(Lease(*each))) for each in granted)
    buckets: dict[bytes, Iterable[tuple[bytes, bytes]]] = {
        **{name: [] for name in EMPTY_BUCKETS},
        b"key": chain(_base_rows(backup.base(), base), _log_rows(backup.log())),
        b"lease": leases,
        **_auth_buckets(AuthTable.load(backup.additions[2]) if backup.additions else AuthTable()),
        b"meta": meta,
    }
    head = write_pages(buckets, pages.write)
    pages.seek(0)
    return _with_digest(chain([head], iter(lambda: pages.read(PIECE_BYTES), b"")))


def _with_digest(pieces: Iterable[bytes]) -> Iterator[bytes]:
    digest = sha256()
    for piece in pieces:
        digest.update(piece)
        yield piece
    yield digest.digest()


def _base_rows(pairs: Iterable[Kv], file: IO[bytes]) -> Iterator[tuple[bytes, bytes]]:
    """The versions from before the compaction. They come by key, and are needed by revision."""
    places, offset = [], 0
    for pair in pairs:
        size = file.write(_pair_message(pair))
        places.append(PLACE.pack(pair[3], offset, size))
        offset += size
    places.sort()
    last = number = 0
    for revision, offset, size in map(PLACE.unpack, places):
        number = number + 1 if revision == last else 0
        last = revision
        file.seek(offset)
        yield REVISION.pack(revision, b"_", number), file.read(size)


def _log_rows(revisions: Iterable[Iterable[Kv]]) -> Iterator[tuple[bytes, bytes]]:
    for pairs in revisions:
        for number, pair in enumerate(pairs):
            revision = REVISION.pack(pair[3], b"_", number)
            if pair[4]:
                yield revision, _pair_message(pair)
            else:
                yield revision + TOMBSTONE, _field(1, pair[0])


def _pair_message(pair: Kv) -> bytes:
    key, value, created, modified, version, lease = pair
    fields = _field(1, key) + _number(2, created) + _number(3, modified) + _number(4, version)
    return fields + _field(5, value) + _number(6, lease)


def _lease_message(lease: Lease) -> bytes:
    return _number(1, lease.id) + _number(2, lease.ttl) + _number(3, lease.remaining)


def _auth_buckets(table: AuthTable) -> dict[bytes, list[tuple[bytes, bytes]]]:
    users, roles = [], []
    for name, user in table.users.items():
        message = _field(1, name.encode()) + _field(2, user.password_hash)
        message += b"".join(_field(3, role.encode()) for role in user.roles)
        # Some releases of etcd crash on a user without options, so empty ones are written too.
        users.append((name.encode(), message + _present(4, _number(1, int(user.no_password)))))
    for name, permissions in table.roles.items():
        message = _field(1, name.encode())
        for kind, key, end in permissions:
            message += _present(2, _number(1, kind) + _field(2, key) + _field(3, end))
        roles.append((name.encode(), message))
    state = [
        (b"authEnabled", bytes([table.enabled])),
        (b"authRevision", INTEGER.pack(table.revision)),
    ]
    return {b"auth": state, b"authUsers": sorted(users), b"authRoles": sorted(roles)}


# --- from etcd ----------------------------------------------------------------------------------


def from_etcd(data: bytes) -> Machine:
    """The state in an etcd snapshot, with or without the SHA-256 at its end.

    Raises SnapshotDamaged.
    """
    database, buckets = _opened(data)
    machine = Machine()
    try:
        machine.store = _store(buckets[b"key"], _compacted(buckets), crc32(database))
    except KeyError as error:
        raise SnapshotDamaged(f"the database deletes a key that does not exist: {error}") from error
    machine.leases = _leases(buckets.get(b"lease", ()), machine.store)
    try:
        machine.auth = _auth(buckets)
    except UnicodeDecodeError as error:
        raise SnapshotDamaged(f"the name {error.object!r:.60} is not UTF-8") from error
    return machine


def _opened(data: bytes) -> tuple[bytes, dict[bytes, list[tuple[bytes, bytes]]]]:
    """Verify a snapshot's SHA-256 if it has one, and return its database and the buckets."""
    if len(data) % BLOCK == DIGEST_BYTES:
        digest = data[-DIGEST_BYTES:]
        data = data[:-DIGEST_BYTES]
        if sha256(data).digest() != digest:
            raise SnapshotDamaged
    buckets = read_bolt(data)
    if b"key" not in buckets:
        raise SnapshotDamaged("this is not a database of etcd: it has no bucket of keys")
    return data, buckets


def _compacted(buckets: Mapping[bytes, Iterable[tuple[bytes, bytes]]]) -> int:
    meta = dict(buckets.get(b"meta", ()))
    return max(_revision(meta[name])[0] if name in meta else 0 for name in COMPACTED)


class EtcdSummary(NamedTuple):
    """The state of an etcd database. `applied` is the index of its last Raft entry."""

    revision: int
    applied: int
    keys: frozenset[bytes]
    has_digest: bool


def summarize_etcd(data: bytes) -> EtcdSummary:
    """Summarize an etcd snapshot, or the database file of a member. Raises SnapshotDamaged."""
    database, buckets = _opened(data)
    revision = _compacted(buckets)
    is_live = {}
    for name, message in buckets[b"key"]:
        written, deleted = _revision(name)
        revision = max(revision, written)
        is_live[_string(message, 1)] = not deleted
    applied = int.from_bytes(dict(buckets.get(b"meta", ())).get(b"consistent_index", b""))
    keys = frozenset(key for key in is_live if key and is_live[key])
    return EtcdSummary(revision, applied, keys, len(database) < len(data))


def with_etcd_revision(data: bytes, revision: int) -> bytes:
    """Mark a snapshot as compacted at a later revision, from which etcd then continues.

    Raises SnapshotDamaged.
    """
    database, buckets = _opened(data)
    marks = dict.fromkeys(COMPACTED, REVISION.pack(revision, b"_", 0))
    buckets[b"meta"] = sorted((dict(buckets.get(b"meta", ())) | marks).items())
    changed = write_bolt(buckets)
    return changed + sha256(changed).digest() if len(database) < len(data) else changed


def _auth(buckets: Mapping[bytes, Iterable[tuple[bytes, bytes]]]) -> AuthTable:
    table = AuthTable()
    state = dict(buckets.get(b"auth", ()))
    table.enabled = state.get(b"authEnabled") == b"\x01"
    table.revision = max(1, int.from_bytes(state.get(b"authRevision", b"")[: INTEGER.size]))
    for name, message in buckets.get(b"authUsers", ()):
        no_password = bool(_integer(_fields(_string(message, 4)), 1))
        roles = tuple(role.decode() for role in _strings(message, 3))
        table.users[name.decode()] = User(_string(message, 2), no_password, table.revision, roles)
    for name, message in buckets.get(b"authRoles", ()):
        table.roles[name.decode()] = tuple(
            Permission(_integer(_fields(each), 1), _string(each, 2), _string(each, 3))
            for each in _strings(message, 2)
        )
    return table


def _revision(data: bytes) -> tuple[int, bool]:
    """Decode a key of the bucket: (revision, whether it is a deletion)."""
    if len(data) not in (REVISION.size, REVISION.size + len(TOMBSTONE)):
        raise SnapshotDamaged("the database has an invalid revision")
    revision: int = REVISION.unpack_from(data)[0]
    return revision, data[REVISION.size :] == TOMBSTONE


def _store(rows: Iterable[tuple[bytes, bytes]], compacted: int, digest: int) -> Store:
    base: dict[bytes, Kv] = {}
    log: list[list[Kv]] = []
    first = max(compacted, REVISION_AT_START + 1)
    for name, message in rows:
        revision, deleted = _revision(name)
        pair = _pair(message, revision, deleted)
        if revision < first:
            if deleted:
                base.pop(pair[0], None)
            else:
                base[pair[0]] = pair
            continue
        missing = revision - first - len(log) + 1
        if missing > GAP_MAX:
            raise SnapshotDamaged(f"the database lacks the history before revision {revision}")
        log += [[] for _ in range(missing)]
        log[-1].append(pair)
        if revision == compacted:
            base.pop(pair[0], None)
    if compacted == first and not log:
        log.append([])
    last = first + len(log) - 1
    return Store.load(last, compacted, digest, sorted(base.values()), log)


def _pair(message: bytes, revision: int, deleted: bool) -> Kv:
    fields = _fields(message)
    key = fields.get(1, b"")
    value = fields.get(5, b"")
    if not isinstance(key, bytes) or not isinstance(value, bytes):
        raise SnapshotDamaged("the database has an invalid key")
    if deleted:
        return key, b"", 0, revision, 0, 0
    created = _integer(fields, 2)
    version = _integer(fields, 4)
    lease = _integer(fields, 6)
    return key, value, created, revision, version, lease


def _leases(rows: Iterable[tuple[bytes, bytes]], store: Store) -> LeaseTable:
    table = LeaseTable()
    for _, message in rows:
        fields = _fields(message)
        lease = Lease(_integer(fields, 1), _integer(fields, 2), max(_integer(fields, 3), 0))
        if lease.id in table:
            raise SnapshotDamaged(f"the database has the lease {lease.id} twice")
        table.add(lease)
    for key, pair in sorted(store.index.live.items()):
        if pair[5] and pair[5] not in table:
            raise SnapshotDamaged(f"the key {key!r:.60} has a lease that is not in the database")
        if pair[5]:
            table.attach(key, pair[5])
    return table


# --- the parts of protobuf that these messages need ---------------------------------------------


def _number(number: int, value: int) -> bytes:
    return varint(number << 3) + varint(value) if value else b""


def _field(number: int, value: bytes) -> bytes:
    return _present(number, value) if value else b""


def _present(number: int, value: bytes) -> bytes:
    return varint(number << 3 | 2) + varint(len(value)) + value


def _strings(message: bytes, number: int) -> list[bytes]:
    """The values of a repeated field of bytes, texts or messages."""
    return [value for n, value in _each_field(message) if n == number and isinstance(value, bytes)]


def _string(message: bytes, number: int) -> bytes:
    return b"".join(_strings(message, number)[-1:])


def _fields(message: bytes) -> dict[int, int | bytes]:
    """Decode a message's integers and byte strings, keyed by field number."""
    return dict(_each_field(message))


def _each_field(message: bytes) -> Iterator[tuple[int, int | bytes]]:
    at = 0
    while at < len(message):
        try:
            tag, at = read_varint(message, at)
            value, at = read_varint(message, at)
        except ProtobufError:
            raise SnapshotDamaged("the database has an incomplete message") from None
        if tag & 7 == 2:
            yield tag >> 3, message[at : at + value]
            at += value
        elif tag & 7 == 0:
            yield tag >> 3, value
        else:
            raise SnapshotDamaged("the database has an invalid message")


def _integer(fields: dict[int, int | bytes], number: int) -> int:
    value = fields.get(number, 0)
    if isinstance(value, bytes):
        raise SnapshotDamaged("the database has an invalid number")
    return value - (1 << 64) if value >> 63 else value
