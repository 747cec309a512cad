"""Chooses which API server a client uses, and fails over when one stops responding.

A paused or unreachable server does not close its connections, and an idle watch looks the same as a
dead one. So a client that waits for a silent server pings it, as HTTP/2 clients do. If the ping is
not answered while another server does answer, all connections to the silent one are closed. If no
server answers, the client stays: the machine may just be overloaded.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from math import inf
from typing import Final

import trio
from attrs import define, field

from k8slite.client.dialler import Dialler
from k8slite.client.errors import Unreachable
from raftkv.base.host import Address
from raftkv.base.http.client import STREAM_ERRORS, Connection, ConnectionLost, encode_request
from raftkv.base.starvation import stretched

log = logging.getLogger(__name__)

CONNECT_SECONDS_MAX: Final = 5.0
PING_PATH: Final = "/version"
"""Everybody may read it, and it does not need the store."""
CALM_PERIODS: Final = 20
SLOWDOWN_MAX: Final = 16
NOTICE_PERIODS: Final = 1.5


@define(eq=False)
class _Server:
    address: Address
    spare: bool
    connections: list[Connection] = field(factory=list)
    attempts: list[trio.CancelScope] = field(factory=list)
    """Connections that are being opened."""
    pinged: Connection | None = None
    """The idle connection for pings."""

    def is_awaited(self) -> bool:
        return bool(self.attempts) or any(each.busy for each in self.connections)

    def heard_at(self) -> float:
        return max((each.heard_at for each in self.connections), default=-inf)


class Endpoints:
    """Interchangeable API servers in order of preference. A failed one moves to the end.

    `spare` holds addresses at which further servers may appear. Errors do not mention them.
    """

    def __init__(
        self,
        dialler: Dialler,
        addresses: Sequence[Address],
        spare: Sequence[Address] = (),
        connect_seconds: float = CONNECT_SECONDS_MAX,
        ping_path: str = PING_PATH,
    ) -> None:
        assert addresses, "a client needs at least one endpoint"
        self._dialler = dialler
        self._ping_path = ping_path
        self._connect_seconds = connect_seconds
        self._servers = {each: _Server(each, each in spare) for each in (*addresses, *spare)}

    def avoid(self, address: Address) -> None:
        """Try this server last from now on."""
        self._servers[address] = self._servers.pop(address)

    async def connect(self) -> Connection:
        """Connect to the first server that accepts. Raises Unreachable."""
        reasons = []
        for server in list(self._servers.values()):
            reason = "no connection in time"
            with trio.move_on_after(stretched(self._connect_seconds)) as attempt:
                server.attempts.append(attempt)
                try:
                    return await self._open(server)
                except STREAM_ERRORS as error:
                    reason = str(error)
                finally:
                    server.attempts.remove(attempt)
            self.avoid(server.address)
            if not server.spare:
                reasons.append(f"{server.address}: {reason}")
        raise Unreachable("no apiserver can be reached: " + "; ".join(reasons))

    async def _open(self, server: _Server) -> Connection:
        connection = Connection(await self._dialler.open(server.address), server.address)
        server.connections = [each for each in server.connections if not each.closed]
        server.connections.append(connection)
        return connection

    async def aclose(self) -> None:
        for server in list(self._servers.values()):
            if server.pinged is not None:
                await server.pinged.aclose()

    async def monitor(self, period: float, headers: Sequence[tuple[str, str]]) -> None:
        """Ping each server that has left a request unanswered for `period` seconds, forever.

        Changes in quick succession mean that all servers are slow, and each change adds load. So
        the period doubles with each further change, until there has been none for a while. A single
        change leaves it as it is: Leases count on the usual time for the next fault.
        """
        usual, calm_at, pinged = period, 0.0, False
        while True:
            if trio.current_time() >= calm_at:
                period = usual
            await trio.sleep_until(self._next_look(stretched(period), pinged))
            pinged = False
            for server in list(self._servers.values()):
                since = trio.current_time() - stretched(period)
                if server.is_awaited() and server.heard_at() <= since:
                    changed = await self._check(server, period, headers)
                    pinged = True
                    if changed:
                        if trio.current_time() < calm_at:
                            period = min(2 * period, SLOWDOWN_MAX * usual)
                        calm_at = trio.current_time() + CALM_PERIODS * period

    def _next_look(self, period: float, has_pinged: bool) -> float:
        """Return the next time to check for unresponsive servers.

        A client that only pings, or waits for nothing, takes all the time that it is allowed.
        """
        now = trio.current_time()
        heard = [each.heard_at() for each in self._servers.values() if each.is_awaited()]
        if has_pinged or not heard:
            return now + NOTICE_PERIODS * period
        return max(min(heard) + period, now) + (NOTICE_PERIODS - 1) / 2 * period

    async def _check(
        self, server: _Server, period: float, headers: Sequence[tuple[str, str]]
    ) -> bool:
        """Ping the server, and fail over if only another one responds. Returns whether it did."""
        asked_at = trio.current_time()
        replacement = None
        async with trio.open_nursery() as nursery:

            async def ping() -> None:
                # A refusal ends the check too: that server closes its connections by itself.
                await self._ping(server, headers)
                nursery.cancel_scope.cancel()

            nursery.start_soon(ping)
            await trio.sleep(stretched(2 * period))
            replacement = await self._find_other(server, stretched(2 * period), headers)
            nursery.cancel_scope.cancel()
        if replacement is None or server.heard_at() > asked_at:
            return False
        log.warning("apiserver=%s is silent, changing to %s", server.address, replacement.address)
        self._servers = {replacement.address: replacement, **self._servers}
        self.avoid(server.address)
        for attempt in server.attempts:
            attempt.cancel()
        for connection in server.connections:
            await connection.abort("the server does not answer pings")
        return True

    async def _find_other(
        self, silent: _Server, seconds: float, headers: Sequence[tuple[str, str]]
    ) -> _Server | None:
        """Return the first other server that answers a ping within `seconds`."""
        for other in list(self._servers.values()):
            with trio.move_on_after(seconds):
                if other is not silent and await self._ping(other, headers):
                    return other
        return None

    async def _ping(self, server: _Server, headers: Sequence[tuple[str, str]]) -> bool:
        """Return whether the server answers, with whatever status. Waits without a limit."""
        connection, server.pinged = server.pinged, None
        try:
            if connection is not None and not connection.is_fresh():
                await connection.aclose()
                connection = None
            connection = connection or await self._open(server)
            await connection.request(
                encode_request("GET", self._ping_path, str(server.address), headers, None)
            )
            await connection.receive_all()
        except (ConnectionLost, *STREAM_ERRORS):
            return False
        else:
            server.pinged, connection = connection, None
            return True
        finally:
            if connection is not None:
                await connection.aclose()
