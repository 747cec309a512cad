"""Backups: the content of files written by `raftkv snapshot save`, and restoring them.

A backup is a snapshot of the state machine (`raftkv.mvcc.snapshot`) with a checksum. Log, term and
members are not included, so `restore` starts a new history: a log whose first entry is the
snapshot, a member with a new incarnation, and a new lineage. The lineage distinguishes the restored
cluster from the old one, in case some of its members still run.

Snapshots of etcd (`etcd_backup`) can be restored as well.

All members of a cluster must be restored from the same file with the same options, so that they
start with the same state.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final
from zlib import crc32

import attrs

from raftkv.base.host import Disk
from raftkv.errors import InvalidRequest, StorageFailed
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.members import MemberInfo, MemberTable, next_lineage
from raftkv.mvcc.sessions import SessionTable
from raftkv.raft.messages import Snapshot, SnapshotMeta
from raftkv.storage.ancestors import write_ancestors
from raftkv.storage.etcd_backup import from_etcd, is_etcd, without_digest
from raftkv.storage.replay import Identity, is_segment
from raftkv.storage.wal import begin_log
from raftkv.wire.protocol import STORE_VERSION

FIRST_INDEX: Final = 1
FIRST_TERM: Final = 1


@attrs.frozen
class BackupStatus:
    """A backup's summary. `bytes`: all revisions' keys and values. `hash`: see `raftkv hash`."""

    revision: int
    compact_revision: int
    keys: int
    bytes: int
    leases: int
    hash: int
    members: tuple[MemberInfo, ...]
    users: int = 0
    auth_enabled: bool = False


def describe(data: bytes) -> BackupStatus:
    """Summarize a backup. Raises SnapshotDamaged."""
    machine = machine_of(data)
    return BackupStatus(
        revision=machine.revision,
        compact_revision=machine.compact_revision,
        keys=len(machine.store.index.live),
        bytes=machine.size,
        leases=len(machine.leases),
        hash=_hash(machine),
        members=tuple(machine.members),
        users=len(machine.auth.users),
        auth_enabled=machine.auth.enabled,
    )


def _hash(machine: Machine) -> int:
    steps = machine.hash_kv()
    while True:
        try:
            next(steps)
        except StopIteration as end:
            found: int = end.value[2]
            return found


def machine_of(data: bytes) -> Machine:
    """The state in a backup of raftkv or etcd. Raises SnapshotDamaged."""
    return from_etcd(data) if is_etcd(data) else Machine.restore(data)


async def restore(
    disk: Disk,
    data: bytes,
    identity: Identity,
    voters: tuple[int, ...],
    bump_revision: int,
    members: Sequence[MemberInfo] = (),
    term: int = 0,
) -> Machine:
    """Turn an empty directory into the data directory of one of `voters`. Returns its state.

    bump_revision: how much to increase the revision. All earlier revisions are then compacted, so
    that none is reused with other contents, and watches from before the backup end with Compacted.
    0 keeps revisions and history. After a crash, the directory has a complete log or none.

    members: the names and addresses of the voters, so that they need no flags to find each other.
    term: the term in which this member begins. It may differ among the voters.

    Raises SnapshotDamaged, InvalidRequest (the directory is not empty), StorageFailed.
    """
    if any(is_segment(name) for name in disk.names()):
        raise InvalidRequest("the directory has a log already: restore needs a new directory")
    assert identity.member in voters
    machine = machine_of(data)
    # Members that disagree on any of these must refuse each other.
    seed = b"%d,%d,%d,%a" % (
        crc32(without_digest(data)),
        bump_revision,
        identity.cluster,
        sorted(voters),
    )
    if ancestors := [each.incarnation for each in machine.members if each.incarnation]:
        try:
            await write_ancestors(disk, ancestors)
        except OSError as error:
            raise StorageFailed(f"the new directory can't be written: {error}") from error
    machine.members = MemberTable(next_lineage(machine.members.lineage, crc32(seed)))
    if members or machine.auth.is_used:
        machine.members.raise_version(STORE_VERSION)
    for member in members:
        machine.members.update(member)
    machine.sessions = SessionTable()
    if bump_revision:
        machine.bump_revision(bump_revision)
    meta = SnapshotMeta(FIRST_INDEX, FIRST_TERM, tuple(sorted(voters)), ())
    await begin_log(disk, identity, Snapshot(meta, machine.snapshot()), term)
    return machine
