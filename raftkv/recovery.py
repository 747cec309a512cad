"""Disaster recovery on the directories of stopped members: inspect, force a quorum, restore.

    found = compare([inspect(disk) for disk in disks])     # changes nothing
    await force_new_quorum(disk_of(found.best), rng, now)

Forcing a quorum and restoring a backup both begin a new lineage (`raftkv.mvcc.members`), whose
members refuse those of the old one. Both skip revisions and compact all history, since clients may
have seen revisions that are now lost: watches end with Compacted, and no revision is used twice.
"""

from __future__ import annotations

import random
import zlib
from collections.abc import Sequence
from typing import Final, Literal

import attrs

from raftkv.base.host import Disk
from raftkv.base.identity import generation_of
from raftkv.errors import Corrupt, DataLost, InvalidRequest, StorageFailed
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.members import MemberInfo, next_lineage
from raftkv.raft.membership import Configuration, decode
from raftkv.raft.messages import MEMBERSHIP, Snapshot, SnapshotMeta
from raftkv.storage import backup
from raftkv.storage.backup import describe as describe
from raftkv.storage.etcd_backup import is_etcd as is_etcd
from raftkv.storage.etcd_backup import summarize_etcd as summarize_etcd
from raftkv.storage.etcd_backup import with_etcd_revision as with_etcd_revision
from raftkv.storage.locking import exclusively
from raftkv.storage.loss import recorded_loss
from raftkv.storage.peer_file import read_incarnations
from raftkv.storage.replay import Identity, Recovered, is_segment, replay
from raftkv.storage.wal import begin_log
from raftkv.wire.framing import unpack

BUMP_MIN: Final = 1_000_000_000


def values_in(data: bytes, keys: Sequence[bytes]) -> dict[bytes, bytes]:
    """Return the values that a backup has for these keys, if any. Raises SnapshotDamaged."""
    live = backup.machine_of(data).store.index.live
    return {key: live[key][1] for key in keys if key in live}


@attrs.frozen(kw_only=True)
class MemberData:
    """A summary of a data directory. If `state` is not "ok", `reason` describes the problem.

    term, index: of the last entry of the log.
    revision, voters, learners: after all entries, including those not known to be committed.
    incarnations: member id -> the incarnation that this member knows for it.
    """

    state: Literal["ok", "lost", "damaged"]
    reason: str = ""
    cluster: int = 0
    member: int = 0
    name: str = ""
    incarnation: int = 0
    lineage: int = 0
    term: int = 0
    index: int = 0
    revision: int = 0
    voters: tuple[int, ...] = ()
    learners: tuple[int, ...] = ()
    incarnations: dict[int, int] = attrs.field(factory=dict, hash=False)


@attrs.frozen
class Comparison:
    """The result of `compare`.

    members: in the given order. best: the most advanced one, None if none has usable data.
    has_quorum: the usable members are a majority, so they can simply be started.
    loss: what may be lost if a quorum is forced from `best`, for users.
    """

    members: tuple[MemberData, ...]
    best: MemberData | None
    has_quorum: bool
    loss: str


@attrs.frozen
class Forced:
    """The result of `force_new_quorum`. `removed`: the ids of the former members."""

    member: int
    name: str
    old_revision: int
    revision: int
    removed: tuple[int, ...]


def inspect(disk: Disk) -> MemberData:
    """Describe the directory of a member without changing it."""
    try:
        return _describe(*_load(disk), read_incarnations(disk))
    except DataLost as error:
        return MemberData(state="lost", reason=str(error))
    except (Corrupt, OSError) as error:
        return MemberData(state="damaged", reason=str(error))


def compare(members: Sequence[MemberData]) -> Comparison:
    """Find the most advanced member, by the rule of Raft's elections. Pure.

    Raises InvalidRequest if the members belong to different clusters.
    """
    if len({each.cluster for each in members if each.state == "ok"}) > 1:
        raise InvalidRequest("these directories belong to different clusters")
    judged = tuple(_judged(each, members) for each in members)
    usable = [each for each in judged if each.state == "ok"]
    if not usable:
        return Comparison(judged, None, False, "No member has usable data: restore a backup.")
    best = max(usable, key=lambda each: (each.term, each.index, each.member in each.voters))
    voters = len(best.voters)
    present = len({each.member for each in usable} & set(best.voters))
    majority = voters // 2 + 1
    if voters - present < majority:  # so every majority includes one of the usable members
        loss = (
            f"The data ends at revision {best.revision}. No acknowledged write is lost, unless "
            "members were added or removed after that."
        )
    else:
        loss = (
            f"Writes after revision {best.revision} are lost, even if they were acknowledged: "
            f"{voters - present} of {voters} voters are missing, and may have committed more."
        )
    loss += " Writes that were in flight may take effect. The history of all keys is dropped."
    return Comparison(judged, best, present >= majority, loss)


def _judged(member: MemberData, members: Sequence[MemberData]) -> MemberData:
    """Mark a member as lost if the others show that its log is not part of the cluster.

    Members that were wiped and started again have valid logs, and perhaps the highest term.
    """
    if member.state != "ok":
        return member
    usable = [each for each in members if each.state == "ok"]
    newest = max(usable, key=lambda each: (generation_of(each.lineage), each.revision))
    if member.lineage != newest.lineage:
        reason = "its log is not part of the cluster since a restore or a forced quorum"
    elif any(
        each.incarnations.get(member.member, member.incarnation) != member.incarnation
        for each in usable
        if each.lineage == member.lineage and each.index > 1
    ):
        reason = "the other members know another log of it: its data was lost or replaced"
    else:
        return member
    return attrs.evolve(member, state="lost", reason=reason)


async def force_new_quorum(
    disk: Disk, rng: random.Random, now: float, bump_revision: int | None = None
) -> Forced:
    """Make a stopped member the only member of its cluster, with everything that its log holds.

    Entries that it does not know to be committed are applied too, as the leader may have
    acknowledged them. After a crash the directory is either unchanged or complete, and repeating
    the operation only skips more revisions. `bump_revision` None: see `bump_by_clock`.

    Raises Corrupt (no usable data), StorageFailed (also if the member is running).
    """
    with exclusively(disk):
        return await _force(disk, rng, now, bump_revision)


async def _force(disk: Disk, rng: random.Random, now: float, bump_revision: int | None) -> Forced:
    segments = [name for name in disk.names() if is_segment(name)]
    try:
        # A running member of release 1.1 or older locks only its last segment.
        for name in segments[-1:]:
            disk.open_append(name).close()
        found, machine, configuration = _load(disk)
    except OSError as error:
        raise StorageFailed(f"the log can't be opened: {error.strerror}") from error
    before = _describe(found, machine, configuration, {})
    table = machine.members
    others = sorted({*configuration.members, *(info.id for info in table)} - {before.member})
    for member in others:
        if not table.is_removed(member):
            table.remove(member)
    table.lineage = next_lineage(table.lineage, rng.getrandbits(32))
    machine.bump_revision(bump_revision or bump_by_clock(machine.revision, now))
    term = max(found.hard_state.term, before.term) + 1
    meta = SnapshotMeta(before.index + 1, term, (before.member,), ())
    await begin_log(disk, found.identity, Snapshot(meta, machine.snapshot()))
    return Forced(before.member, before.name, before.revision, machine.revision, tuple(others))


async def restore_member(
    disk: Disk,
    data: bytes,
    *,
    cluster: str,
    member: int,
    voters: Sequence[int],
    bump_revision: int,
    rng: random.Random,
    members: Sequence[MemberInfo] = (),
    term: int = 0,
) -> int:
    """Make a member's directory from a backup, and return its revision.

    All `voters` must be restored from the same data with the same `bump_revision`. For `members`
    and `term`, see `raftkv.storage.backup.restore`.
    Raises SnapshotDamaged, InvalidRequest (the directory has a log), StorageFailed.
    """
    identity = Identity(zlib.crc32(cluster.encode()), member, rng.getrandbits(62) | 1)
    machine = await backup.restore(
        disk, data, identity, tuple(voters), bump_revision, members, term
    )
    return machine.revision


def bump_by_clock(revision: int, now: float) -> int:
    """Compute the revision bump that reaches `now` in microseconds, but at least one billion.

    A fixed amount would use revisions twice if one backup is restored twice. A store makes far
    fewer than a million revisions a second, so the clock is ahead of every earlier lineage.
    """
    return max(BUMP_MIN, int(now * 1_000_000) - revision)


def _load(disk: Disk) -> tuple[Recovered, Machine, Configuration]:
    """Read the log and apply all of its entries. Raises Corrupt, OSError."""
    reason = recorded_loss(disk)
    if reason:
        raise DataLost(reason)
    found = replay(disk)
    if found is None:
        raise DataLost("there is no log in this directory")
    meta = found.snapshot_meta
    machine = Machine.restore(found.snapshot_data) if meta else Machine()
    configuration = Configuration(meta.voters, meta.learners) if meta else Configuration(())
    for entry in found.entries:
        if meta is not None and entry.index <= meta.index:
            continue
        if entry.kind == MEMBERSHIP:
            configuration, context = decode(entry.data)
            commands = [unpack(context)] if context else []
        else:
            commands = unpack(entry.data) if entry.data else []
            if commands and not machine.auth.admits(commands[0]):
                continue
        for command in commands:
            machine.apply(command)
    if machine.members.is_removed(found.identity.member):
        raise DataLost("this member was removed from its cluster")
    return found, machine, configuration


def _describe(
    found: Recovered, machine: Machine, configuration: Configuration, met: dict[int, int]
) -> MemberData:
    identity, meta = found.identity, found.snapshot_meta
    info = machine.members.get(identity.member)
    published = {each.id: each.incarnation for each in machine.members if each.incarnation}
    return MemberData(
        state="ok",
        cluster=identity.cluster,
        member=identity.member,
        name=info.name if info else "",
        incarnation=identity.incarnation,
        lineage=machine.members.lineage,
        term=found.entries[-1].term if found.entries else meta.term if meta else 0,
        index=found.last_index,
        revision=machine.revision,
        voters=configuration.voters,
        learners=configuration.learners,
        incarnations=met | published,
    )
