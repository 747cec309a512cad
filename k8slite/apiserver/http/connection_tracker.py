"""Limits the number of connections of an API server, and the time they may be idle.

Owns the count of open connections, and a list of those without a complete request: they are in the
TLS handshake, sending, or idle. When the limit is reached, the one that has been in this list for
longest is closed in favour of a new one. So idle and slow clients cannot lock out others. Running
requests are limited separately.

One task (`run`) checks the timeouts of all connections. A timeout for each request would cost more
than reading it. Likewise one task reads all sockets, and one writes all responses.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf

import trio

from k8slite.apiserver.http.buffers import Buffers
from raftkv.base.polling import Poller
from raftkv.base.streams import Flusher


class ConnectionTracker:
    """The connections of one server."""

    def __init__(self, connections_max: int) -> None:
        self.poller = Poller()
        self.flusher = Flusher()
        self.uploads = Buffers()
        self.downloads = Buffers()
        self.open = 0
        self.closing = False
        """Whether the server is waiting for its last connections to end."""
        self.keep_alive = True
        """Whether a connection stays open after a response."""
        self.has_timeouts = True
        """False where the clock can jump, since clients would seem to be silent for that long."""
        self.multiplexed: dict[Callable[[], None], None] = {}
        """For each HTTP/2 connection, the function that sends its GOAWAY."""
        self._connections_max = connections_max
        self._leaving = 0
        self._quiet: dict[int, tuple[trio.CancelScope, float]] = {}
        """Waiting connections by number, oldest first, with their deadlines."""
        self._idle: set[int] = set()
        """Those of them that have had a response, and have not begun another request."""
        self._closes_at = inf
        self._look_at = inf
        self._sooner = trio.Event()
        self._next = 0
        self._endless = 0
        self._empty = trio.Event()

    def enter(self) -> bool:
        """Count a new connection. Returns False if it must be refused, as all others are busy."""
        if self.open - self._leaving >= self._connections_max and not self.make_room():
            return False
        self.open += 1
        return True

    def leave(self) -> None:
        """Count a connection that has ended."""
        self.open -= 1
        self._look()

    def make_room(self) -> bool:
        """Close the connection that has waited for longest. Returns False if none is waiting."""
        if not self._quiet:
            return False
        number = next(iter(self._quiet))
        self._quiet.pop(number)[0].cancel()
        self._leaving += 1
        return True

    def quiet(self, scope: trio.CancelScope, seconds: float = inf, *, idle: bool = False) -> int:
        """Register a connection that waits for its client for at most `seconds`, inside `scope`.

        `idle` means that no request is on its way, as far as is known. Returns a number for `busy`.
        """
        self._next += 1
        self._wait(self._next, scope, seconds)
        if idle:
            self._idle.add(self._next)
        if self.closing and trio.current_time() >= self._closes_at:
            scope.cancel()
        return self._next

    def begun(self, number: int, seconds: float) -> None:
        """Set a new deadline, since the client has begun to send a request."""
        self._idle.discard(number)
        if number in self._quiet:
            self._wait(number, self._quiet[number][0], seconds)

    def _wait(self, number: int, scope: trio.CancelScope, seconds: float) -> None:
        ends_at = min(trio.current_time() + seconds if self.has_timeouts else inf, self._closes_at)
        self._quiet[number] = scope, ends_at
        if ends_at < self._look_at:
            self._look_at = ends_at
            self._sooner.set()

    async def run(self) -> None:
        """Run the poller, the flusher and the deadline checks that open connections depend on."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.poller.run)
            nursery.start_soon(self.flusher.run)
            await self._enforce_deadlines()

    async def _enforce_deadlines(self) -> None:
        while True:
            self._sooner = trio.Event()
            with trio.move_on_at(self._look_at):
                await self._sooner.wait()
            now = trio.current_time()
            if now < self._look_at:
                continue
            self._look_at = inf
            for scope, ends_at in self._quiet.values():
                if ends_at <= now:
                    scope.cancel()
                else:
                    self._look_at = min(self._look_at, ends_at)

    def busy(self, number: int) -> None:
        """Mark a connection as busy because a complete request has arrived."""
        self._idle.discard(number)
        if self._quiet.pop(number, None) is None:
            self._leaving -= 1

    def endless(self, more: int) -> None:
        """Adjust the count of long-running responses, such as exec sessions and followed logs."""
        self._endless += more
        self._look()

    def _look(self) -> None:
        if self.closing and self.open <= self._endless:
            self._empty.set()

    def go_away(self) -> None:
        """Tell the HTTP/2 clients to send their next requests on new connections."""
        for go_away in self.multiplexed:
            go_away()

    async def drain(self, grace_seconds: float = 0.0) -> None:
        """Close idle connections, and wait until only long-running responses remain.

        A client that has just connected, is sending, or reuses the connection of a watch that ends
        now, could not tell whether its request was executed. So it gets `grace_seconds` for it.
        """
        self.closing, self.keep_alive = True, False
        self.go_away()
        self._closes_at = trio.current_time() + grace_seconds
        for number, (scope, _) in list(self._quiet.items()):
            if number in self._idle or not grace_seconds:
                scope.cancel()
            else:
                self._wait(number, scope, grace_seconds)
        self._look()
        await self._empty.wait()
