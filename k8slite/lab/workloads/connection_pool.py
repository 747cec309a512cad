"""Keeps the idle connections of an `http` load, and chooses the one that is reused next."""

from __future__ import annotations

import contextlib
from typing import Final, NamedTuple

import trio

from k8slite.lab.journal import Readiness, Record
from raftkv.base.http.client import STREAM_ERRORS, Connection

POOL_SIZE: Final = 8
"""How many keep-alive connections take turns. A single connection would test only one pod."""
PEEK_SECONDS: Final = 0.001


class Idle(NamedTuple):
    connection: Connection
    pod: str | None


class ConnectionPool:
    """Idle connections, the oldest first. It listens to the journal for terminating pods."""

    def __init__(self, *, least: int, per_pod: int) -> None:
        self._least = least
        self._per_pod = per_pod
        self._idle: list[Idle] = []
        self._terminating: set[str] = set()

    def saw_record(self, record: Record) -> None:
        if type(record) is Readiness and record.reason == "Terminating":
            self._terminating.add(record.name)
        elif type(record) is Readiness:
            self._terminating.discard(record.name)

    async def put(self, connection: Connection, pod: str | None) -> None:
        """Keep a connection if it can be reused and its pod has few others, or else close it."""
        limit = self._per_pod if pod else 2 * POOL_SIZE
        if connection.reusable and sum(idle.pod == pod for idle in self._idle) < limit:
            self._idle.append(Idle(connection, pod))
        else:  # plain TCP has nothing to flush, and a forced close costs more
            await connection.stream.aclose()

    async def take(self) -> Idle | None:
        """Take the oldest connection, unless there are too few or its server has closed it.

        Terminating pods come first, so that a request is open when they get SIGTERM.
        """
        urgent = [idle for idle in self._idle if idle.pod in self._terminating]
        if not urgent and len(self._idle) < self._least:
            return None
        idle = (urgent or self._idle)[0]
        self._idle.remove(idle)
        async with contextlib.AsyncExitStack() as closing:
            closing.push_async_callback(idle.connection.aclose)
            with contextlib.suppress(*STREAM_ERRORS), trio.move_on_after(PEEK_SECONDS) as silence:
                await idle.connection.stream.receive_some(1)
            if silence.cancelled_caught:
                closing.pop_all()
                return idle
        return None

    async def aclose(self) -> None:
        while self._idle:
            await self._idle.pop().connection.aclose()
