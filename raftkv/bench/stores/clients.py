"""Clients that survive a failover, with one interface for raftkv's protocol and etcd's API."""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import AsyncIterator, Sequence
from typing import Final, NamedTuple, Protocol

import trio

from raftkv.base.grpc.channel import Channel, open_channel, tcp
from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.protocol import Method
from raftkv.base.grpc.status import GrpcError
from raftkv.base.host import Address, Tls, parse_address
from raftkv.base.linux.host import TcpNet
from raftkv.bench.load.observing import PUT, status_of
from raftkv.bench.processes import Running
from raftkv.client import KvClient, connect
from raftkv.client.selection import UNREACHABLE
from raftkv.client.types import range_result
from raftkv.errors import KvError
from raftkv.wire.protocol import SERIALIZABLE

RANGE: Final = Method("/etcdserverpb.KV/Range", MESSAGES["RangeResponse"])
PAGE_KEYS: Final = 2000
DEADLINE_SECONDS: Final = 5.0
"""The deadline of a put through etcd's API, which is the default of etcdctl."""
FAILED: Final = (KvError, GrpcError, *UNREACHABLE)


class MemberStatus(NamedTuple):
    is_leader: bool
    revision: int
    term: int
    is_connected: bool = True
    """Whether the member has a connection to every other member. etcd's API does not say."""
    version: str = ""
    """The release that the member reports."""


class Stored(NamedTuple):
    value: bytes
    version: int
    """How many puts of this key the member has applied."""


class Client(Protocol):
    """A client of all members of a cluster. Its methods raise the errors in `FAILED`."""

    async def put(self, key: bytes, value: bytes) -> None: ...

    async def page(self, member: int, start: bytes, end: bytes) -> dict[bytes, Stored]:
        """Read the first keys of a range from one member's own copy."""
        ...

    async def status(self, member: int) -> MemberStatus: ...


class _Native:
    """Uses raftkv's own client with its default settings."""

    def __init__(self, kv: KvClient) -> None:
        self._kv = kv

    async def put(self, key: bytes, value: bytes) -> None:
        await self._kv.put(key, value)

    async def page(self, member: int, start: bytes, end: bytes) -> dict[bytes, Stored]:
        request = ("range", start, end, PAGE_KEYS, 0, SERIALIZABLE)
        page = range_result(await self._kv.ask_member(self._kv.endpoints[member], request))
        return {each.key: Stored(each.value, each.version) for each in page.kvs}

    async def status(self, member: int) -> MemberStatus:
        status = await self._kv.status(self._kv.endpoints[member])
        unconnected = {*status["members"]} - {status["id"], *status["peers_connected"]}
        is_leader = status["role"] == "leader"
        release = status.get("release", "")
        return MemberStatus(is_leader, status["revision"], status["term"], not unconnected, release)


class _Grpc:
    """Sends each request to the next member in turn, as etcd's Go client does."""

    def __init__(self, channels: Sequence[Channel]) -> None:
        self._channels = channels
        self._turns = itertools.cycle(channels)

    async def put(self, key: bytes, value: bytes) -> None:
        with trio.fail_after(DEADLINE_SECONDS):
            await next(self._turns).unary(PUT, MESSAGES["PutRequest"](key=key, value=value))

    async def page(self, member: int, start: bytes, end: bytes) -> dict[bytes, Stored]:
        request = MESSAGES["RangeRequest"](
            key=start, range_end=end, limit=PAGE_KEYS, serializable=True
        )
        page = await self._channels[member].unary(RANGE, request)
        return {each.key: Stored(each.value, each.version) for each in page.kvs}

    async def status(self, member: int) -> MemberStatus:
        status = await status_of(self._channels[member])
        is_leader = status.leader == status.header.member_id
        return MemberStatus(
            is_leader, status.header.revision, status.raftTerm, True, status.version
        )


@contextlib.asynccontextmanager
async def open_cluster_client(running: Running) -> AsyncIterator[Client]:
    """Open a client that speaks the protocol of these members, and takes the load's routes."""
    addresses = [parse_address(each) for each in running.routes or running.endpoints]
    tls = running.contexts()
    if running.store == "raftkv":
        async with connect(*addresses, tls=tls) as kv:
            yield _Native(kv)
    else:
        async with open_channels(addresses, tls) as channels:
            yield _Grpc(channels)


@contextlib.asynccontextmanager
async def open_channels(
    addresses: Sequence[Address], tls: Tls | None
) -> AsyncIterator[list[Channel]]:
    """Open a gRPC channel to each address."""
    async with contextlib.AsyncExitStack() as stack:
        dials = [tcp(TcpNet(), address, tls and tls.client) for address in addresses]
        yield [await stack.enter_async_context(open_channel(dial)) for dial in dials]
