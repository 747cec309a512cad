"""The Lock and Election services, for clients that do not implement these themselves.

Both use the keys of `raftkv.client.election`, which are those of etcd's Go client: a contender
creates `NAME/LEASE`, and the one with the oldest key has won.
"""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable
from typing import Any, Final, cast

import trio

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.server_call import Call
from raftkv.base.grpc.service import Handler, Method
from raftkv.base.grpc.status import GrpcError, Status
from raftkv.base.kv.commands import Compare, Operation, Range
from raftkv.base.kv.results import CREATE_REVISION, Page
from raftkv.client import prefix_end
from raftkv.client.election import wait_first
from raftkv.errors import Compacted, KvError, LeaseNotFound
from raftkv.etcd.member import Member
from raftkv.etcd.translate import key_value

DEFAULT_TTL: Final = 60
"""The TTL of the lease that is made for a request without one. Nobody renews that lease."""
WITHDRAW_SECONDS: Final = 2.0
"""The limit for deleting a candidate's key, or two election timeouts if that is longer."""


def concurrency_methods(member: Member) -> dict[str, Method]:
    service = Concurrency(member)
    handlers: dict[str, tuple[str, Handler]] = {
        "v3lockpb.Lock/Lock": ("LockRequest", service.lock),
        "v3lockpb.Lock/Unlock": ("UnlockRequest", service.unlock),
        "v3electionpb.Election/Campaign": ("CampaignRequest", service.campaign),
        "v3electionpb.Election/Proclaim": ("ProclaimRequest", service.proclaim),
        "v3electionpb.Election/Leader": ("LeaderRequest", service.leader),
        "v3electionpb.Election/Observe": ("LeaderRequest", service.observe),
        "v3electionpb.Election/Resign": ("ResignRequest", service.resign),
    }
    methods = {}
    for path, (request, handler) in handlers.items():
        streams = path.endswith("Observe")
        led = member.led(handler, streams=streams)
        methods[f"/{path}"] = Method(MESSAGES[request], led, streams)
    return methods


class Concurrency:
    def __init__(self, member: Member) -> None:
        self._member = member

    async def lock(self, call: Call, request: Any) -> Any:
        won, revision = await self._contend(request.name, request.lease, b"")
        return self._response("LockResponse", revision, key=won.key)

    async def unlock(self, call: Call, request: Any) -> Any:
        revision, *_ = await self._member.execute(("delete", request.key, None, False))
        return self._response("UnlockResponse", revision)

    async def campaign(self, call: Call, request: Any) -> Any:
        won, revision = await self._contend(request.name, request.lease, request.value)
        return self._response("CampaignResponse", revision, leader=won)

    async def proclaim(self, call: Call, request: Any) -> Any:
        leader = _leader_of(request)
        revision, leads = await self._if_leads(
            leader, ("put", leader.key, request.value, leader.lease, False)
        )
        if not leads:
            raise GrpcError(Status.UNKNOWN, "election: not leader")
        return self._response("ProclaimResponse", revision)

    async def resign(self, call: Call, request: Any) -> Any:
        leader = _leader_of(request)
        revision, _ = await self._if_leads(leader, ("delete", leader.key, None, False))
        return self._response("ResignResponse", revision)

    async def leader(self, call: Call, request: Any) -> Any:
        pair, revision = await self._oldest(request.name)
        if pair is None:
            raise GrpcError(Status.UNKNOWN, "election: no leader")
        return self._response("LeaderResponse", revision, kv=key_value(pair))

    async def observe(self, call: Call) -> None:
        """Send the leader's key and value, now and whenever they change."""
        request = await call.receive()
        if request is None:
            return
        sent = None

        async def send(pair: Any, revision: int) -> None:
            nonlocal sent
            if pair is not None and pair != sent:
                sent = pair
                await call.send(self._response("LeaderResponse", revision, kv=key_value(pair)))

        while True:
            with contextlib.suppress(Compacted):
                await self._follow(request.name, send)

    async def _follow(self, name: bytes, send: Callable[[Any, int], Awaitable[None]]) -> None:
        """Pass on the current leader, and the leader after each change. Raises Compacted."""
        start, client = name + b"/", self._member.client
        pair, revision = await self._oldest(name)
        async with client.watch(start, prefix_end(start), start_revision=revision + 1) as watch:
            await send(pair, revision)
            async for batch in watch:
                for event in batch.events:
                    await send(*await self._oldest(name, event.kv.mod_revision))

    async def _contend(self, name: bytes, lease: int, value: bytes) -> tuple[Any, int]:
        """Wait until our key is the oldest. Returns it as a LeaderKey, and the revision."""
        member = self._member
        if lease < 0:
            raise LeaseNotFound
        if not lease:
            lease = member.rng.getrandbits(62) | 1
            await member.execute(("lease_grant", lease, DEFAULT_TTL))
        key = b"%b/%x" % (name, lease)
        try:
            get: Range = ("range", key, None, 0, 0, False, False)
            _, _, (_, found) = await member.execute(
                ("txn", [], [("put", key, value, lease, False), get], [])
            )
            (pair,), _, _, _ = cast("Page", found)
            _, _, created, _, _, _ = pair
            await wait_first(member.client, name, created)
            (revision,) = await member.read("revision")
        except BaseException:  # The client has gone or given up, and must not block others.
            seconds = max(WITHDRAW_SECONDS, 2 * member.election_seconds)
            with trio.move_on_after(seconds, shield=True), contextlib.suppress(KvError):
                await member.client.delete(key)
            raise
        return MESSAGES["LeaderKey"](name=name, key=key, rev=created, lease=lease), revision

    async def _if_leads(self, leader: Any, operation: Operation) -> tuple[int, bool]:
        leads: Compare = (leader.key, None, "create", "=", leader.rev)
        revision, succeeded, _ = await self._member.execute(("txn", [leads], [operation], []))
        return revision, succeeded

    async def _oldest(self, name: bytes, revision: int = 0) -> tuple[Any, int]:
        """The pair of the leader or None, and the revision."""
        start = name + b"/"
        operation: Range = ("range", start, prefix_end(start), 0, revision, False, False)
        pairs, _, _, now = await self._member.range(operation, serializable=False)
        return min(pairs, key=lambda pair: pair[CREATE_REVISION], default=None), revision or now

    def _response(self, message: str, revision: int, **fields: Any) -> Any:
        return MESSAGES[message](header=self._member.header(revision), **fields)


def _leader_of(request: Any) -> Any:
    if not request.HasField("leader") or request.leader.rev <= 0:
        raise GrpcError(Status.UNKNOWN, '"leader" field must be provided')
    return request.leader
