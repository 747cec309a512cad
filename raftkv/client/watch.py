"""A watch that survives lost connections: it resumes after its last revision, at any member.

Owns: the next revision, and a bounded buffer between the connection and the reader.

When the buffer is full, the watch is cancelled on the server. The reader empties the buffer and
then resumes from the next revision. So a slow reader misses nothing, unless its history is
compacted first: then it gets Compacted.
"""

from __future__ import annotations

import logging
from collections import deque

import trio

from raftkv.base.streams import Wakeup
from raftkv.client.connection import Connection, ConnectionLost, Recipient
from raftkv.client.router import Router
from raftkv.client.types import WatchBatch
from raftkv.errors import Compacted, KvError, LeaderChanged, NotApplied
from raftkv.wire.protocol import BOOKMARKS, is_error, raise_error

log = logging.getLogger(__name__)

BUFFERED_EVENTS_MAX = 20_000


class Watch:
    """The events of a range, made by `KvClient.watch`. Only one task at a time may iterate."""

    def __init__(
        self, client: Router, key: bytes, end: bytes | None, start_revision: int, options: int
    ) -> None:
        self._client = client
        self._key = key
        self._end = end
        self._options = options | BOOKMARKS
        self._next = start_revision  # 0: from now on; replaced by the server's revision
        self._connection: Connection | None = None
        self._id = 0
        self._buffer: deque[WatchBatch] = deque()
        self._buffered = 0
        self._error: KvError | None = None
        self._news = Wakeup()
        self._progress_wanted = False

    @property
    def next_revision(self) -> int:
        """The revision at which the watch resumes. Earlier events are delivered or buffered."""
        return self._next

    # --- for the reader -------------------------------------------------------------------------

    def __aiter__(self) -> Watch:
        return self

    async def __anext__(self) -> WatchBatch:
        """The next batch. Raises Compacted, or another KvError that ended the watch."""
        while True:
            if self._buffer:
                batch = self._buffer.popleft()
                self._buffered -= len(batch.events)
                return batch
            if self._error is not None:
                error = self._error
                if not isinstance(error, NotApplied | LeaderChanged):
                    raise error
                self._error = None
                await self._client.pause()
            if self._connection is None:
                await self.open()
                continue
            await self._news.wait()

    async def open(self) -> None:
        """Create the watch on any member, from the next revision on.

        If events have already filled the buffer when this returns, the watch is cancelled again.
        """
        while True:
            connection = await self._client.near_connection(is_binding=True)
            watch_id = connection.new_watch_id()
            connection.watches[watch_id] = self
            self._connection, self._id = connection, watch_id
            try:
                request = ("watch", watch_id, self._key, self._end, self._next, self._options)
                result = await self._client.call(connection, request, Recipient.ANY_MEMBER)
            except ConnectionLost:
                continue
            except trio.Cancelled:
                self.close()
                raise
            if is_error(result):
                self._detach()
                try:
                    raise_error(result)
                except NotApplied as error:
                    log.debug("watch refused address=%s error=%s", connection.address, error)
                    self._client.avoid(connection)
                    await self._client.pause()
                    continue
            if self._next == 0:
                self._next = result[0] + 1
            if self._progress_wanted and self._connection is not None:
                self._connection.post("watch_progress", self._id)
            return

    def request_progress(self) -> None:
        """Request a batch with the revision up to which everything was reported."""
        self._progress_wanted = True
        if self._connection is not None:
            self._connection.post("watch_progress", self._id)

    def close(self) -> None:
        """Cancel the watch on the server. No more batches follow."""
        connection = self._connection
        if connection is not None and connection.alive:
            connection.post("watch_cancel", self._id)
        self._detach()

    def _detach(self) -> None:
        if self._connection is not None:
            self._connection.watches.pop(self._id, None)
        self._connection = None

    # --- for the connection ---------------------------------------------------------------------

    def happened(self, batch: WatchBatch) -> None:
        """Buffer events that the connection has received."""
        self._next = batch.revision + 1
        self._put(batch)

    def progressed(self, revision: int) -> None:
        """Record that all events up to this revision have been received."""
        self._progress_wanted = False
        self._next = max(self._next, revision + 1)
        self._put(WatchBatch(revision, []))

    def bookmarked(self, revision: int) -> None:
        """Skip revisions without events, so that compacting them cannot end this watch."""
        self._next = max(self._next, revision + 1)

    def canceled(self, error: KvError) -> None:
        """Record the error with which the server has ended the watch."""
        self._error = error
        if not isinstance(error, Compacted) and self._connection is not None:
            self._client.avoid(self._connection)
        self._detach()
        self._news.set()

    def connection_lost(self) -> None:
        """Handle a lost connection, so that the watch resumes on another one."""
        if self._connection is not None:
            self._client.avoid(self._connection)
        self._connection = None
        self._news.set()

    def _put(self, batch: WatchBatch) -> None:
        self._buffer.append(batch)
        self._buffered += len(batch.events)
        if self._buffered > BUFFERED_EVENTS_MAX:
            self.close()
        self._news.set()
