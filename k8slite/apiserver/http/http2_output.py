"""Sends the responses of an HTTP/2 connection.

All streams add their frames to one output buffer, which the tracker's flusher writes. A stream
whose flow control window is used up keeps its data to itself, so it never delays another stream.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import Final

import trio

from k8slite.apiserver.http.connection_tracker import ConnectionTracker
from k8slite.apiserver.http.http2_messages import unchunked
from k8slite.apiserver.http.transfer import (
    PIECE_BYTES,
    SEND_BYTES_PER_SECOND,
    SEND_SECONDS,
    STALLED_SECONDS,
)
from raftkv.base.grpc.http2 import Http2Server
from raftkv.base.streams import Wakeup, send_nowait

TURN_BYTES: Final = 128 * 1024
"""How much a stream sends before others get a turn. Streams wait while more than this is unsent."""
TASK_BYTES: Final = 16 * 1024
"""Roughly the memory of a waiting task, which counts towards the limit for unsent responses."""


class Output:
    """Writes a connection's frames to its socket, and calls `drained` when none is left."""

    def __init__(
        self,
        transport: trio.abc.Stream,
        http2: Http2Server,
        connections: ConnectionTracker,
        drained: Callable[[], None],
    ) -> None:
        self.http2 = http2
        self.downloads = connections.downloads
        self.room = trio.lowlevel.ParkingLot()
        """The tasks that wait for the socket or for a flow control window."""
        self._transport = transport
        self._flusher = connections.flusher
        self._drained = drained
        self._marked = False
        self._rest: bytes | None = None  # what `run` has to send, or is sending
        self._rest_bytes = 0  # TLS keeps the rest to itself
        self._blocked = Wakeup()

    @property
    def unsent(self) -> int:
        return self.http2.unsent + self._rest_bytes

    def mark(self) -> None:
        """Schedule a flush, which also sends whatever is added until then."""
        if not self._marked:
            self._marked = True
            self._flusher.mark(self)

    def flush(self) -> None:
        """Send as much as possible without blocking. `run` sends the rest."""
        self._marked = False
        if self._rest is not None:
            return
        if self.http2.unsent:
            data = self.http2.take_output()
            self._rest = send_nowait(self._transport, data)
            if self._rest is not None:
                self._rest_bytes = len(data)
                self._blocked.set()
                return
        if self.room:
            self.room.unpark_all()
        self._drained()

    async def run(self) -> None:
        """Send what `flush` has left. Returns if the client does not read it in time."""
        try:
            while True:
                while self._rest is None:
                    await self._blocked.wait()
                with trio.move_on_after(
                    SEND_SECONDS + self.unsent / SEND_BYTES_PER_SECOND
                ) as scope:
                    await self._transport.send_all(self._rest)
                if scope.cancelled_caught:
                    return
                self._rest, self._rest_bytes = None, 0
                self.room.unpark_all()
                self.flush()
        finally:
            self._rest = b""  # The socket is about to be closed: `flush` must leave it alone.


class BodyWriter:
    """The Writer of one response. Like a TLS stream, it keeps what `send_now` could not send."""

    __slots__ = ("_output", "_pending", "_stream", "closed")

    def __init__(self, output: Output, stream: int) -> None:
        self.closed = False
        self._output = output
        self._stream = stream
        self._pending = b""

    def send_now(self, framed: bytes) -> bytes | None:
        data = self._pending + unchunked(framed)
        self._pending = data[self._send_turn(data, 0) :]
        return b"" if self._pending else None

    async def send(self, framed: bytes) -> None:
        data, self._pending = self._pending + unchunked(framed), b""
        await self.send_data(data)

    async def send_data(self, data: bytes) -> None:
        """Send bytes of the body. Raises BrokenResourceError if the client does not read them."""
        await trio.lowlevel.checkpoint_if_cancelled()
        at = self._send_turn(data, 0)
        if at == len(data):
            return
        stalled_at, piece_end = inf, 0

        def give_up() -> bool:
            if trio.current_time() > stalled_at:
                scope.cancel()
            return scope.cancel_called

        scope = trio.move_on_after(SEND_SECONDS + len(data) / SEND_BYTES_PER_SECOND)
        with scope, self._output.downloads.holding(len(data) + TASK_BYTES, give_up):
            while at < len(data):
                if at >= piece_end:
                    stalled_at = trio.current_time() + STALLED_SECONDS
                    piece_end = at + PIECE_BYTES
                await self._output.room.park()  # The flush of its own turn also wakes the task.
                at = self._send_turn(data, at)
            return
        raise trio.BrokenResourceError("the client does not read its answer")

    def _send_turn(self, data: bytes, at: int) -> int:
        """Send from an offset as far as is possible now, and return the new offset."""
        output, http2 = self._output, self._output.http2
        if http2.unsent >= TURN_BYTES:
            output.flush()
        if self.closed or http2.unsent >= TURN_BYTES:
            return at
        end = min(len(data), at + TURN_BYTES)
        while at < end and (room := http2.room(self._stream)) > 0:
            piece = data[at : at + room]
            http2.send_data(self._stream, piece)
            at += len(piece)
            output.mark()
        return at
