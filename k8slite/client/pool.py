"""A pool of connections to the API servers.

Owns the idle connections. If all connections are in use, callers wait. Sends no requests itself.
"""

from __future__ import annotations

import trio

from k8slite.client.endpoints import Endpoints
from raftkv.base.host import Address
from raftkv.base.http.client import Connection
from raftkv.base.starvation import is_starved

STARVED_HANDSHAKES = 2
"""How many connections a starved client opens at once. Dozens of TLS handshakes would keep a
starved server from everything else for seconds, and most callers can reuse a connection by then."""
JUST_USED_SECONDS = 0.5


class Pool:
    """A limited number of connections to equivalent endpoints.

    `donor` is a pool whose connection it takes over, if that has just been used. A watch then goes
    on where its list ended, which saves a component a third of the TLS handshakes of its start.
    """

    def __init__(
        self, endpoints: Endpoints, *, connections_max: int, donor: Pool | None = None
    ) -> None:
        assert connections_max > 0
        self._donor = donor
        self._endpoints = endpoints
        self._idle: list[Connection] = []
        self._slots = trio.Semaphore(connections_max)
        self._handshakes = trio.Semaphore(STARVED_HANDSHAKES)

    async def acquire(self, *, fresh: bool = False) -> Connection:
        """Take a connection for one request. The caller must hand it back with `release`.

        `fresh` forces a new connection, for retrying after a reused one has failed. Raises
        Unreachable.
        """
        await self._slots.acquire()
        try:
            connection = None if fresh else await self._reuse()
            if connection is None and is_starved():
                async with self._handshakes:
                    connection = None if fresh else await self._reuse()
                    return connection or await self._endpoints.connect()
            return connection or await self._endpoints.connect()
        except BaseException:
            self._slots.release()
            raise

    async def release(self, connection: Connection) -> None:
        """Return a connection to the pool, or close it if it cannot be reused."""
        self._slots.release()
        if connection.reusable:
            self._idle.append(connection)
        else:
            await connection.aclose()

    async def avoid(self, address: Address) -> None:
        """Prefer other endpoints to an unresponsive one, and close its idle connections."""
        self._endpoints.avoid(address)
        dead = [c for c in self._idle if c.address == address]
        self._idle = [c for c in self._idle if c.address != address]
        for connection in dead:
            await connection.aclose()

    async def aclose(self) -> None:
        idle, self._idle = self._idle, []
        for connection in idle:
            await connection.aclose()

    async def _reuse(self) -> Connection | None:
        while self._idle:
            connection = self._idle.pop()
            if connection.is_fresh():
                return connection
            await connection.aclose()
        return self._donor._give() if self._donor else None

    def _give(self) -> Connection | None:
        """Take a just-used idle connection, if any. An older one's server may have failed since."""
        since = trio.current_time() - JUST_USED_SECONDS
        if self._idle and self._idle[-1].heard_at > since and self._idle[-1].is_fresh():
            return self._idle.pop()
        return None
