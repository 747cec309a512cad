"""The events that one watcher has yet to read.

Usually the queue stays empty and the watcher's task asleep, because its group writes to the
connection directly. The task takes over while it sends the initial events, or if the socket is
full. A watcher that falls too far behind is closed, and its client lists again. Events are shared
by all queues, so slow watchers together hold at most the latest BACKLOG_BYTES_MAX of events.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

import trio

from k8slite.apiserver.watching.events import Pair
from raftkv.base.streams import Wakeup

BACKLOG_BYTES_MAX = 32 * 1024 * 1024
"""A watcher is closed if this many bytes of events followed one that it has not read."""


class Connection(NamedTuple):
    """The connection to a watcher's client."""

    frame: Callable[[list[Pair]], bytes]
    """Encodes events in the form that the client requested."""
    send_now: Callable[[bytes], bytes | None]
    """Writes without blocking. Returns None if all was written, else the rest."""


class Subscription:
    """The queue of one watcher, for at most `limit` events. Only the watcher's task reads it."""

    def __init__(self, limit: int, *, bookmarks: bool = False) -> None:
        self.closed = False
        self.after = 0
        """Events up to this revision are skipped."""
        self.latest = 0
        """The revision of the last event that was sent or queued."""
        self.sending = trio.CancelScope()
        """Encloses each write to the client; cancelled when the watcher is closed."""
        self.idle: Connection | None = None
        """Set while events can be written directly, without overtaking others."""
        self.unsent: bytes | None = None
        """What the watcher's task must send first."""
        self._bookmarks = bookmarks
        self._bookmark_due = 0
        self._limit = limit
        self._queue: list[Pair] = []
        self._news = Wakeup()

    def put(self, pair: Pair) -> None:
        """Queue an event. Closes the watcher if it is too slow."""
        event, queue = pair[1], self._queue
        if self.closed or event.revision <= self.after:
            return
        if queue and (len(queue) >= self._limit or event.at - queue[0][1].at > BACKLOG_BYTES_MAX):
            self.close()
            return
        queue.append(pair)
        self.latest = event.revision
        self._wake()

    def hand_over(self, unsent: bytes) -> None:
        """Let the watcher's task finish a direct write."""
        self.unsent = unsent
        self._wake()

    def offer_bookmark(self, revision: int) -> None:
        """Send a bookmark with this revision after the queued events, if the client wants them."""
        if self._bookmarks:
            self._bookmark_due = revision
            self._wake()

    def close(self) -> None:
        """End the watch and drop queued events."""
        self.closed = True
        self.sending.cancel()
        self._queue = []
        self._wake()

    def _wake(self) -> None:
        self.idle = None
        self._news.set()

    async def take(self, connection: Connection | None = None) -> list[Pair]:
        """Wait for events and return all. Meanwhile events are written to `connection` instead.

        Also returns, perhaps without events, if closed, for `unsent` bytes, or for a bookmark.
        """
        if self._queue or self.closed or self._bookmark_due or self.unsent is not None:
            await trio.lowlevel.checkpoint()
        else:
            self._news.clear()
            self.idle = connection
            try:
                await self._news.wait()
            finally:
                self.idle = None
        queue, self._queue = self._queue, []
        return queue

    def take_bookmark(self) -> int:
        """Return the revision of a due bookmark, or 0 if there is none or events must be sent
        first.
        """
        if self._queue or self.closed:
            return 0
        revision, self._bookmark_due = self._bookmark_due, 0
        return max(revision, self.latest) if revision else 0
