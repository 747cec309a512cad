"""The Maintenance service: status, checksums, backups, alarms, and the leader.

`Defragment` does nothing, since memory freed by compaction is reused. The only alarm, NOSPACE, is
raised by a write that does not fit into the quota. Clients can disarm it, but not activate it.

A `Snapshot` has etcd's format (`raftkv.storage.etcd_backup`), so both etcd and `raftkv snapshot
restore` accept it.
"""

from __future__ import annotations

import contextlib
import subprocess
from collections.abc import AsyncIterator
from typing import Any, Final

import trio

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.server_call import Call
from raftkv.base.grpc.service import Handler, Method
from raftkv.base.grpc.status import GrpcError, Status
from raftkv.base.python import module_command
from raftkv.client.connection import Connection
from raftkv.errors import FutureRevision, InvalidRequest, NotLeader, Unavailable
from raftkv.etcd.alarms import alarm_owner, is_out_of_space
from raftkv.etcd.member import Member
from raftkv.etcd.outcomes import bad_leader_transferee
from raftkv.wire.protocol import DISARM, error_of, is_error

NOSPACE: Final = 1
GET: Final = 0
DEACTIVATE: Final = 2
NEVER_COMPACTED: Final = -1
RETRY_SECONDS: Final = 0.05
"""Pause between attempts to start a backup while a large command is half applied."""
EXIT_SECONDS: Final = 5.0
"""How long the snapshot exporter may take to exit after its output has been read."""
EXPORTER: Final = module_command("raftkv.cli", "snapshot", "export", "-", "-")

StatusResponse: Final = MESSAGES["StatusResponse"]
HashResponse: Final = MESSAGES["HashResponse"]
HashKVResponse: Final = MESSAGES["HashKVResponse"]
SnapshotResponse: Final = MESSAGES["SnapshotResponse"]
AlarmMember: Final = MESSAGES["AlarmMember"]
AlarmResponse: Final = MESSAGES["AlarmResponse"]
DefragmentResponse: Final = MESSAGES["DefragmentResponse"]
MoveLeaderResponse: Final = MESSAGES["MoveLeaderResponse"]


def maintenance_methods(member: Member) -> dict[str, Method]:
    service = Maintenance(member)
    handlers: dict[str, Handler] = {
        "Status": service.status,
        "Hash": service.hash,
        "HashKV": service.hash_kv,
        "Snapshot": service.snapshot,
        "Alarm": service.alarm,
        "Defragment": service.defragment,
        "MoveLeader": service.move_leader,
        "Downgrade": service.downgrade,
    }
    return {
        f"/etcdserverpb.Maintenance/{name}": Method(
            MESSAGES[f"{name}Request"], member.identified(handler), streams=name == "Snapshot"
        )
        for name, handler in handlers.items()
    }


class Maintenance:
    """Requests about this member, whether it is the leader or not."""

    def __init__(self, member: Member) -> None:
        self._member = member

    async def status(self, call: Call, request: Any) -> Any:
        member = self._member
        status = await member.status()
        errors = []
        if not status["leader"]:
            errors.append("etcdserver: no leader")
        if await is_out_of_space(member, status):
            errors.append(f"memberID:{alarm_owner(status)} alarm:NOSPACE ")
        return StatusResponse(
            header=member.header(status["revision"]),
            version=status["version"],
            dbSize=status["db_size"],
            dbSizeInUse=status["db_size"],
            dbSizeQuota=status["quota"],
            leader=status["leader"],
            raftIndex=status["raft_commit"],
            raftTerm=status["term"],
            raftAppliedIndex=status["raft_applied"],
            errors=errors,
            isLearner=status["id"] in status["learners"],
            storageVersion=status["version"],
            downgradeInfo={},
        )

    async def hash(self, call: Call, request: Any) -> Any:
        revision, _, checksum = await self._hash(0)
        return HashResponse(header=self._member.header(revision), hash=checksum)

    async def hash_kv(self, call: Call, request: Any) -> Any:
        if request.revision < 0:
            raise FutureRevision
        revision, compacted, checksum = await self._hash(request.revision)
        return HashKVResponse(
            header=self._member.header(self._member.local.revision),
            hash=checksum,
            compact_revision=compacted or NEVER_COMPACTED,
            hash_revision=revision,
        )

    async def _hash(self, revision: int) -> list[int]:
        found: list[int] = await self._member.read("hash", revision, near=True)
        return found

    async def snapshot(self, call: Call) -> None:
        """Send a snapshot that etcd can restore.

        Another process converts it from a backup, which saves time and memory in the member.
        """
        member = self._member
        await member.require_root()
        # A backup should also include the writes that other members have acknowledged.
        (committed,) = await member.read_while_led("revision") or (0,)
        await member.caught_up(committed)
        version = member.local.status()["version"]
        async with member.connection() as connection, _exporter() as exporter:
            revision = await member.in_time(_open_snapshot(connection))
            while True:
                (piece,) = _result(await connection.call("snapshot_read"))
                if not piece:
                    break
                await exporter.send_all(piece)
            await exporter.send_stream.aclose()
            header = member.header(revision)
            async for blob in exporter.receive_stream:
                await call.send(SnapshotResponse(header=header, blob=blob, version=version))

    async def alarm(self, call: Call, request: Any) -> Any:
        if request.action != GET:
            await self._member.require_root()
        if request.action not in (GET, DEACTIVATE):
            raise GrpcError(
                Status.UNIMPLEMENTED,
                "etcdserver: alarms can't be set: NOSPACE is raised when a write exceeds the quota",
            )
        member, alarms = self._member, []
        status = await member.status()
        if request.alarm in (0, NOSPACE) and await is_out_of_space(member, status):
            owner = alarm_owner(status)
            if request.action == DEACTIVATE and request.memberID not in (0, owner):
                return AlarmResponse(header=member.header())
            if request.action == DEACTIVATE:
                await self._disarm(status)
            alarms.append(AlarmMember(memberID=owner, alarm=NOSPACE))
        return AlarmResponse(header=member.header(), alarms=alarms)

    async def _disarm(self, status: dict[str, Any]) -> None:
        if status["db_size"] > status["quota"]:
            raise GrpcError(
                Status.FAILED_PRECONDITION,
                "etcdserver: NOSPACE stays on while the store is above its quota: delete keys "
                "and compact, and it ends by itself",
            )
        await self._member.read(DISARM)

    async def defragment(self, call: Call, request: Any) -> Any:
        await self._member.require_root()
        return DefragmentResponse(header=self._member.header())

    async def move_leader(self, call: Call, request: Any) -> Any:
        """Transfer leadership and wait for the new leader. Only the leader accepts this call."""
        member = self._member
        await member.require_root()
        if member.local.leader != member.local.id:
            raise NotLeader
        status = await member.status()
        if request.targetID not in status["members"]:
            raise bad_leader_transferee()
        if request.targetID != member.local.id:
            async with self._member.connection() as connection:
                result = await connection.call("move_leader", request.targetID)
            if is_error(result):
                error = error_of(result)
                raise bad_leader_transferee() if isinstance(error, InvalidRequest) else error
            await member.wait_leader(request.targetID)
        return MoveLeaderResponse(header=member.header())

    async def downgrade(self, call: Call, request: Any) -> Any:
        await self._member.require_root()
        raise GrpcError(Status.UNIMPLEMENTED, "etcdserver: there is no older version to go down to")


@contextlib.asynccontextmanager
async def _exporter() -> AsyncIterator[trio.StapledStream[Any, Any]]:
    """A process that reads a backup and then writes it as a snapshot of etcd.

    Raises Unavailable if it cannot be started or fails.
    """
    try:
        process = await trio.lowlevel.open_process(
            EXPORTER, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
    except OSError as error:  # out of processes, file descriptors or memory
        raise Unavailable(f"{Unavailable.text}: {error}") from error
    assert process.stdio is not None
    try:
        async with process.stdio:
            yield process.stdio
            with trio.move_on_after(EXIT_SECONDS):
                await process.wait()
        if process.returncode != 0:
            raise Unavailable(f"{Unavailable.text}: the snapshot could not be made")
    except trio.BrokenResourceError as error:
        raise Unavailable(f"{Unavailable.text}: the snapshot could not be made") from error
    finally:
        if process.returncode is None:
            process.kill()
            with trio.CancelScope(shield=True):
                await process.wait()


async def _open_snapshot(connection: Connection) -> int:
    """Start a backup and return its revision. Waits while a command is half applied."""
    while True:
        with contextlib.suppress(Unavailable):
            revision: int = _result(await connection.call("snapshot_open"))[0]
            return revision
        await trio.sleep(RETRY_SECONDS)


def _result(result: Any) -> Any:
    if is_error(result):
        raise error_of(result)
    return result
