"""A member's state for each client: one with a connection, or one within this process."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import trio

from raftkv.base.kv import thresholds
from raftkv.base.kv.results import KEY, MOD_REVISION, VALUE, Event, revision_of
from raftkv.base.streams import Flusher
from raftkv.outbox import DirectOutbox, Outbox
from raftkv.server.access import Caller, Replies
from raftkv.wire.protocol import EVENTS

EVENT_BYTES = 64
"""What an event takes besides its key and values."""


class Session(Replies):
    """One client connection. `caller`: who makes the requests that are read next."""

    __slots__ = ("caller", "greeted", "number", "stream", "unsynced", "watches")

    def __init__(self, number: int, stream: trio.abc.Stream, flusher: Flusher) -> None:
        self.number = number
        self.stream = stream
        self.outbox = Outbox(flusher)
        self.greeted = False
        self.watches: dict[int, int] = {}  # the client's watch id -> the hub's watch id
        self.unsynced: dict[int, None] = {}  # the hub's ids of those that may not be synced
        self.caller = Caller(self.outbox)


class DirectSession(Session):
    """A client within this process, for watches.

    It needs no socket, and its events are not copied: they refer to the values in the store.
    """

    __slots__ = ("_dispatch", "deliver")
    outbox: DirectOutbox

    def __init__(self, number: int, dispatch: Callable[[Session, list[Any], bool], None]) -> None:
        self.number = number
        self.outbox = DirectOutbox()
        self.greeted = True
        self.watches = {}
        self.unsynced = {}
        self.caller = Caller(self.outbox)
        self._dispatch = dispatch
        self.deliver: Callable[[Sequence[int], Sequence[Event]], bool] = lambda *_: False

    async def send(self, request: list[Any]) -> None:
        """Make a request. Waits while the answers to earlier ones are not received."""
        await trio.lowlevel.checkpoint()
        await self.outbox.wait_room()
        self._dispatch(self, [request], False)

    async def receive(self) -> Sequence[Any]:
        """The next answer or push message. It is empty when the member has stopped."""
        return await self.outbox.take()

    def push(self, watches: list[int], events: Sequence[Event], prev_kv: bool) -> None:
        """Add events, in messages of whole revisions that end after about `push_bytes`."""
        rows: list[Event] = []
        size = 0
        for kind, pair, previous in events:
            if size >= thresholds.current.push_bytes and pair[MOD_REVISION] != revision_of(
                rows[-1]
            ):
                self._add(watches, rows, size)
                rows, size = [], 0
            size += EVENT_BYTES + len(pair[KEY]) + len(pair[VALUE])
            size += len(previous[VALUE]) if prev_kv and previous else 0
            rows.append((kind, pair, previous if prev_kv else None))
        self._add(watches, rows, size)

    def _add(self, watches: list[int], rows: list[Event], size: int) -> None:
        if not (self.outbox.idle and self.deliver(watches, rows)):
            self.outbox.add([0, watches, EVENTS, revision_of(rows[-1]), rows], size)
