"""Sends a streamed response over a WebSocket, with one message for each of its chunks.

The response writes the same HTTP chunks as on any other connection. Whatever wraps its writer, such
as an API fault, therefore works unchanged, and encoded events stay shared between watches.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator

import trio

from k8slite.apiserver.http.message import StreamResponse, Writer
from k8slite.streaming.bytes import ByteStream
from k8slite.streaming.websocket import WebSocket


class WebSocketResponse(StreamResponse):
    """A stream with the status 101. `to_frame` turns the data of a chunk into a WebSocket frame."""

    __slots__ = ("to_frame",)

    def __init__(
        self,
        run: Callable[[Writer], Awaitable[None]],
        content_type: bytes,
        headers: tuple[tuple[bytes, bytes], ...],
        to_frame: Callable[[bytes], bytes],
    ) -> None:
        super().__init__(101, run, content_type, headers)
        self.to_frame = to_frame

    async def serve(self, receive: Callable[[], Awaitable[bytes]], connection: Writer) -> None:
        """Send the stream after the handshake, until it ends or the client closes the WebSocket.

        Raises BrokenResourceError if the stream breaks off. The client then gets no close frame.
        """
        writer = MessageWriter(connection, self.to_frame)
        websocket = WebSocket(ByteStream(receive, writer.send_frames))
        try:
            await websocket.serve_one_way(lambda: self.run(writer))
        except ExceptionGroup as errors:
            # Before Python 3.11.4, `except*` would wrap the new exception in another group.
            if errors.split(trio.BrokenResourceError)[1] is not None:
                raise
            raise trio.BrokenResourceError("the stream broke off") from errors


class MessageWriter:
    """A Writer that sends chunks as WebSocket frames, and puts control frames only between them."""

    def __init__(self, connection: Writer, to_frame: Callable[[bytes], bytes]) -> None:
        self._connection = connection
        self._to_frame = to_frame
        self._turn = trio.StrictFIFOLock()
        self._unsent: bytes | None = None
        """The end of a frame that `send_now` has begun."""
        self._is_writing = False
        """Stays set after an interrupted write, since nothing may follow a part of a frame."""

    def send_now(self, framed: bytes) -> bytes | None:
        if self._is_writing or self._unsent is not None:
            return framed
        self._unsent = self._connection.send_now(self._frames(framed))
        return None if self._unsent is None else b""

    async def send(self, framed: bytes) -> None:
        await self.send_frames(self._frames(framed))

    async def send_frames(self, frames: bytes) -> None:
        """Send complete WebSocket frames. Raises BrokenResourceError."""
        async with self._turn:
            if self._is_writing:
                raise trio.BrokenResourceError("an earlier frame was cut short")
            self._is_writing = True
            begun, self._unsent = self._unsent or b"", None
            await self._connection.send(begun + frames)
            self._is_writing = False

    def _frames(self, framed: bytes) -> bytes:
        return b"".join(map(self._to_frame, _chunk_data(framed)))


def _chunk_data(framed: bytes) -> Iterator[bytes]:
    """Yield the data of each of these complete HTTP chunks."""
    position = 0
    while position < len(framed):
        start = framed.index(b"\r\n", position) + 2
        end = start + int(framed[position:start], 16)
        yield framed[start:end]
        position = end + 2
