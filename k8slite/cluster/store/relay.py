"""Passes the requests of a member's own API server on to the leader, with etcd's failure modes.

An etcd follower forwards a proposal once, to the leader that it knows, and then waits to see it
committed. If that leader is dead, nobody tells the follower, so the write times out long after the
election. A read starts over with each new leader. The client is `raftkv/client/local_member.py`.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Any, Final

import trio

from raftkv.base.host import Host
from raftkv.base.nursery import open_background
from raftkv.client import KvClient
from raftkv.client.forwarding import LOCAL, address_of_member, open_forwarder
from raftkv.client.local_member import RELAY
from raftkv.client.selection import UNREACHABLE
from raftkv.errors import (
    InvalidRequest,
    KvError,
    LeaderChanged,
    NoLeader,
    NotApplied,
    Timeout,
    TooManyRequests,
    UnknownOutcome,
)
from raftkv.server import Server
from raftkv.server.client_sessions import Session

REQUEST_SECONDS: Final = 5.0
"""etcd's time limit for a request, to which it adds two election timeouts."""
REQUESTS_MAX: Final = 5_000
LEADER_FAILED: Final = f"{Timeout.text}, possibly due to previous leader failure"


@asynccontextmanager
async def open_relay(server: Server, host: Host) -> AsyncIterator[None]:
    """Serve the operation `relay` during the block."""
    async with open_forwarder(server.forwarding, host.rng) as client, open_background() as nursery:
        server.sessions.add_operation(RELAY, _Relay(server, client, nursery).begin)
        yield


class _Relay:
    def __init__(self, server: Server, client: KvClient, nursery: trio.Nursery) -> None:
        self._server, self._client, self._nursery = server, client, nursery
        self._seconds = REQUEST_SECONDS + 2 * server.config.election_seconds
        self._waiting = 0

    def begin(self, session: Session, request_id: int, message: list[Any]) -> None:
        if len(message) < 4 or message[3] == RELAY:
            raise InvalidRequest("the arguments of relay are a boolean and another request")
        if self._waiting >= REQUESTS_MAX or self._nursery.cancel_scope.cancel_called:
            raise TooManyRequests
        self._waiting += 1
        self._nursery.start_soon(self._answer, session, request_id, message[2], tuple(message[3:]))

    async def _answer(
        self, session: Session, request_id: int, is_write: bool, request: tuple[Any, ...]
    ) -> None:
        send = self._write if is_write else self._read
        try:
            session.reply_packed(request_id, await send(request))
        except KvError as error:
            session.fail(request_id, error)
        finally:
            self._waiting -= 1

    async def _read(self, request: tuple[Any, ...]) -> Any:
        with trio.move_on_after(self._seconds):
            return await self._client.read(request)
        raise Timeout

    async def _write(self, request: tuple[Any, ...]) -> Any:
        leader = 0
        with trio.move_on_after(self._seconds):
            while True:
                if leader := self._server.leader:
                    # A member that no longer leads refuses. In etcd, it passes the proposal on.
                    with suppress(NotApplied):
                        return await self._propose(leader, request)
                await self._client.pause()
        if not leader:
            raise NoLeader
        is_successor = leader != self._server.leader == self._server.id
        raise Timeout(LEADER_FAILED if is_successor else "")

    async def _propose(self, leader: int, request: tuple[Any, ...]) -> Any:
        """Send a write once. If it or its result is lost, this never returns."""
        address = LOCAL if leader == self._server.id else address_of_member(leader)
        with suppress(*UNREACHABLE, LeaderChanged, UnknownOutcome):
            return await self._client.ask_member(address, request)
        return await trio.sleep_forever()
