"""One end of a SPDY connection with bidirectional streams.

Owns the connection's frames and its streams. One task, `run`, reads. Kubernetes uses SPDY without
flow control, so a stream that is not read blocks the connection once its `Queue` is full.
Pings are sent meanwhile, to detect a lost peer.
"""

from __future__ import annotations

import trio

from k8slite.streaming import spdy
from k8slite.streaming.bytes import ByteStream, HangUp
from k8slite.streaming.pace import Queue

STREAMS_MAX = 1000
INCOMING_MAX = 64
SEND_BYTES = 32 * 1024


class SpdyStream:
    """A stream. Created by the session when the client opens it, or with `open` by the client."""

    def __init__(self, session: SpdySession, stream_id: int, headers: dict[str, str]) -> None:
        self.stream_id = stream_id
        self.headers = headers
        self.queue = Queue()
        self._session = session
        self.is_sent = False  # our direction has ended

    async def receive(self) -> bytes:
        """Receive data; b"" when the peer has ended its direction or the stream."""
        return await self.queue.get()

    async def send(self, data: bytes) -> None:
        """Send data on the stream. Raises HangUp if the stream or the connection has ended."""
        if not data:
            return
        if self.is_sent:
            raise HangUp("the stream is closed")
        self._session.touch()
        await self._session.write(spdy.data_frames(self.stream_id, data, SEND_BYTES))

    async def send_eof(self) -> None:
        """Close the sending side of the stream. Raises HangUp."""
        if not self.is_sent:
            self.is_sent = True
            data = self._session.writer.data(self.stream_id, b"", fin=True)
            self._session.forget(self)
            await self._session.write(data)

    async def reset(self, status: int = spdy.CANCEL) -> None:
        """Reset the stream. Raises HangUp."""
        if self.stream_id in self._session.streams:
            self.end()
            await self._session.write(self._session.writer.reset(self.stream_id, status))

    def end(self) -> None:
        """Remove the stream from its session once both directions have ended."""
        self.is_sent = True
        self.queue.close()
        self._session.forget(self)


class SpdySession:
    """One end of a SPDY connection.

    Start `run` in a nursery, get streams with `accept` (or `open`, as the client), and finally call
    `close`.
    """

    def __init__(self, stream: ByteStream, *, client: bool = False) -> None:
        self._stream = stream
        self._client = client
        self._parser = spdy.Parser()
        self.writer = spdy.Writer()
        self.streams: dict[int, SpdyStream] = {}
        self._incoming, self._accepted = trio.open_memory_channel[SpdyStream](INCOMING_MAX)
        self._last_id = 0
        self._pings = -1 if client else 0

    async def write(self, frame: bytes) -> None:
        """Send frames created by `writer`. There must be no checkpoint between creating and
        writing. Raises HangUp.
        """
        await self._stream.send(frame)

    def touch(self) -> None:
        """Reset the idle timer because data was transferred."""
        self._stream.touch()

    async def run(self) -> None:
        """Read until the peer disconnects or sends invalid data; then all streams are ended."""
        try:
            while data := await self._stream.receive():
                for frame in self._parser.feed(data):
                    await self._take(frame)
        except (spdy.SpdyError, HangUp):
            pass
        finally:
            for stream in list(self.streams.values()):
                stream.end()
            self._incoming.close()

    async def accept(self) -> SpdyStream | None:
        """Return the next stream that the client opens, or None after the last."""
        try:
            return await self._accepted.receive()
        except trio.EndOfChannel:
            return None

    async def open(self, headers: dict[str, str]) -> SpdyStream:
        """Open a stream, as the client. Raises HangUp."""
        self._last_id += 2 if self._last_id else 1
        stream = self.streams[self._last_id] = SpdyStream(self, self._last_id, headers)
        await self.write(self.writer.syn_stream(self._last_id, headers))
        return stream

    async def ping(self) -> None:
        """Send a PING frame. Raises HangUp if the connection has ended."""
        self._pings += 2  # even numbers for the server, odd ones for the client
        await self.write(self.writer.ping(self._pings))

    async def close(self) -> None:
        """Send GOAWAY. Does not raise if the peer has disconnected."""
        try:
            await self.write(self.writer.go_away(self._last_id))
        except HangUp:
            return

    async def _take(self, frame: spdy.Frame) -> None:
        if isinstance(frame, spdy.Data):
            await self._data(frame)
        elif isinstance(frame, spdy.SynStream):
            await self._open(frame)
        elif isinstance(frame, spdy.Reset):
            stream = self.streams.get(frame.stream_id)
            if stream is not None:
                stream.end()
        elif isinstance(frame, spdy.Ping) and frame.ping_id % 2 != self._client:
            await self.write(self.writer.ping(frame.ping_id))

    async def _data(self, frame: spdy.Data) -> None:
        stream = self.streams.get(frame.stream_id)
        if stream is None:
            return  # data for a stream that was reset meanwhile
        if frame.data:
            self._stream.touch()
            await stream.queue.put(frame.data, self.ping)
        if frame.fin:
            stream.queue.close()
            self.forget(stream)

    async def _open(self, frame: spdy.SynStream) -> None:
        if self._client or frame.stream_id % 2 == 0 or frame.stream_id <= self._last_id:
            raise spdy.SpdyError(f"stream {frame.stream_id} after {self._last_id}")
        self._last_id = frame.stream_id
        stream = SpdyStream(self, frame.stream_id, frame.headers)
        if frame.fin:
            stream.queue.close()
        try:
            if len(self.streams) >= STREAMS_MAX:
                raise trio.WouldBlock
            self._incoming.send_nowait(stream)
        except trio.WouldBlock:  # too many streams: rejected
            await self.write(self.writer.reset(frame.stream_id, spdy.REFUSED))
            return
        self.streams[frame.stream_id] = stream
        await self.write(self.writer.syn_reply(frame.stream_id, {}))

    def forget(self, stream: SpdyStream) -> None:
        """Remove a stream when both directions have ended."""
        if stream.is_sent and stream.queue.is_closed:
            self.streams.pop(stream.stream_id, None)
