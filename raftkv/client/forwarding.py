"""Provides the client that a member uses to send requests to its own cluster.

It names members by their ids, not by addresses, and the member opens its connections: to itself
within the process, and to the others at their peer ports. So neither the client URLs nor the
certificates for clients matter. Its session makes sure that a repeated write is applied once.
"""

from __future__ import annotations

import contextlib
import errno
import random
from collections.abc import AsyncIterator
from typing import Any, Final, Protocol

import trio

from raftkv.base.host import Address, Listener
from raftkv.base.identity import StoreIdentity
from raftkv.base.nursery import open_background
from raftkv.client.client import KvClient
from raftkv.client.connection import Connection
from raftkv.client.login import Login
from raftkv.client.recognition import NotOurs, Recognition, introduction
from raftkv.errors import NotLeader

LOCAL: Final = Address("this member", 0)
MEMBER: Final = "member"


def address_of_member(member: int) -> Address:
    """Return the pseudo-address by which a forwarder refers to a member."""
    return Address(MEMBER, member)


class Forwarding(Protocol):
    """The interface that a forwarder needs from its member (`raftkv.server.Server`)."""

    @property
    def id(self) -> int: ...

    def own_token(self) -> str: ...

    async def open_requests(self, member: int) -> trio.abc.Stream:
        """A stream for requests to this or another member. Raises OSError."""
        ...

    def is_member(self, member: int, cluster: str, identity: StoreIdentity | None) -> bool:
        """Whether a peer with this cluster name and identity is that member of our store."""
        ...


class PeerNet:
    """A network whose addresses are `LOCAL` and those of `address_of_member`."""

    def __init__(self, local: Forwarding) -> None:
        self._local = local

    async def open_stream(self, address: Address) -> trio.abc.Stream:
        return await self._local.open_requests(address.port or self._local.id)

    async def listen(self, address: Address) -> Listener:
        raise OSError(errno.EOPNOTSUPP, "a forwarder does not listen")


class _MemberRecognition(Recognition):
    """Verifies which member a connection has reached.

    Older members are reached on their client ports, where no peer handshake has verified that.
    """

    def __init__(self, local: Forwarding) -> None:
        super().__init__()
        self._local = local

    async def check(self, connection: Connection, token: str | None, *, is_binding: bool) -> None:
        local = self._local
        cluster, identity = await introduction(connection, local.own_token())
        wanted = connection.address.port or local.id
        if connection.member != wanted or not local.is_member(wanted, cluster, identity):
            connection.abort()  # The member may have another address by the next attempt.
            raise NotOurs("a member of another store answers at its client address")
        connection.epoch = self.epoch


class _Forwarder(KvClient):
    async def ask_member(self, address: Address, request: tuple[Any, ...]) -> Any:
        """Make a request of one member, and never of another store's at its address."""
        await self._connect_ours(address, is_binding=True)
        return await super().ask_member(address, request)

    def _locate(self, hint: NotLeader) -> Address | None:
        return address_of_member(hint.leader) if hint.leader else None


@contextlib.asynccontextmanager
async def open_forwarder(local: Forwarding, rng: random.Random) -> AsyncIterator[KvClient]:
    """Open a client whose requests are anonymous unless `FORWARDED_TOKEN` is set."""
    async with open_background() as nursery:
        client = _Forwarder([LOCAL], PeerNet(local), None, rng, nursery, login=Login(""))
        client.recognition = _MemberRecognition(local)
        yield client
