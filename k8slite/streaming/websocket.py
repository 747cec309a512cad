"""WebSocket messages over a byte stream, after the handshake. Uses wsproto for the frames.

Owns the connection's state, replies to pings, and the closing handshake. One task reads; any task
may write. Messages are returned in parts as they arrive, so their length is not limited.
"""

from __future__ import annotations

from base64 import b64encode
from collections import deque
from collections.abc import Awaitable, Callable
from functools import cache
from operator import xor
from typing import NamedTuple

import trio
from wsproto.connection import Connection, ConnectionState, ConnectionType
from wsproto.events import BytesMessage, CloseConnection, Ping, TextMessage
from wsproto.utilities import LocalProtocolError, RemoteProtocolError

from k8slite.streaming.bytes import ByteStream, HangUp

NORMAL, TOO_BIG = 1000, 1009
FINAL_BINARY, MASKED = 0x82, 0x80  # in the first and the second byte of a frame
FINAL_TEXT = 0x81
MASK_BYTES, HEADER_BYTES_MAX = 4, 14
CHANNEL_BYTES = 32 * 1024 - 5
"""The most data in a channel's message. With its header and channel number, it fills two TLS
records exactly. Messages must not share a record: Kubernetes' Python client polls its socket before
each message, and would not notice one that OpenSSL has already decrypted."""


class Piece(NamedTuple):
    """A part of a message; `first` and `last` mark its beginning and end."""

    data: bytes
    first: bool
    last: bool


def server_frame(data: bytes, *, text: bool) -> bytes:
    """Encode a server's message as one frame. Text must be UTF-8, and is not decoded again."""
    first, length = FINAL_TEXT if text else FINAL_BINARY, len(data)
    if length < 126:
        return bytes((first, length)) + data
    marker, size = (126, 2) if length < 1 << 16 else (127, 8)
    return bytes((first, marker)) + length.to_bytes(size) + data


def _frame_layout(data: bytes) -> tuple[int, int] | None:
    """Return where a frame's payload starts and ends, or None if its header is incomplete."""
    if len(data) < 2:
        return None
    length, start = data[1] & ~MASKED, 2
    if length >= 126:
        start += 2 if length == 126 else 8
        length = int.from_bytes(data[2:start])
    if data[1] & MASKED:
        start += MASK_BYTES
    return (start, start + length) if len(data) >= start else None


def _is_binary_message(header: bytes, length: int) -> bool:
    """Return whether this is a valid header of a client's unfragmented binary message."""
    shortest = length if length < 126 else 126 if length < 1 << 16 else 127
    return header[0] == FINAL_BINARY and header[1] == MASKED | shortest


def _unmask(mask: memoryview, payload: memoryview) -> bytes:
    if len(payload) <= MASK_BYTES:
        return bytes(map(xor, mask, payload))
    data = bytearray(payload)
    for offset, byte in enumerate(mask):  # `translate` is Python's fastest loop over bytes.
        data[offset::MASK_BYTES] = data[offset::MASK_BYTES].translate(_xor_table(byte))
    return bytes(data)


@cache
def _xor_table(byte: int) -> bytes:
    return bytes(each ^ byte for each in range(256))


class WebSocket:
    """One end of a connection: the server's, unless `client` is set."""

    def __init__(self, stream: ByteStream, *, client: bool = False) -> None:
        self.stream = stream
        role = ConnectionType.CLIENT if client else ConnectionType.SERVER
        self._connection = Connection(role)
        self._pieces: deque[Piece] = deque()
        self._partial_header = b""
        self._frame_left = 0  # bytes of the frame that wsproto is parsing
        self._first = True
        self._ended = False

    async def receive(self) -> Piece | None:
        """Return the next part, or None if the peer has closed the connection or sent
        invalid data.
        """
        while not self._pieces:
            if self._ended:
                return None
            data = await self.stream.receive()
            if not data:
                self._ended = True
                continue
            try:
                await self._feed(data)
            except (HangUp, RemoteProtocolError, LocalProtocolError):
                self._ended = True
        return self._pieces.popleft()

    async def receive_bytes(self) -> bytes:
        """Return the data of all parts that have arrived, or b"" at the end."""
        while (first := await self.receive()) is not None:
            data = b"".join([piece.data for piece in (first, *self._pieces)])
            self._pieces.clear()
            if data:
                return data
        return b""

    async def _feed(self, data: bytes) -> None:
        """Decode a client's complete binary messages, and pass all other frames to wsproto.

        kubectl port-forward sends each SPDY header as two messages of four bytes, so wsproto's cost
        per message would be a large part of the cost of an upload.
        """
        rest = memoryview(data)
        while rest and not self._ended:
            if not self._frame_left:
                seen = len(self._partial_header)
                header = self._partial_header + rest[:HEADER_BYTES_MAX]
                if (layout := _frame_layout(header)) is None:
                    self._partial_header = header
                    await self._parse(bytes(rest))
                    return
                start, end = layout
                can_bypass = self._first and not seen and not self._connection.client
                if can_bypass and end <= len(rest) and _is_binary_message(header, end - start):
                    payload = _unmask(rest[start - MASK_BYTES : start], rest[start:end])
                    self._pieces.append(Piece(payload, True, True))
                    rest = rest[end:]
                    continue
                self._partial_header, self._frame_left = b"", end - seen
            part, rest = rest[: self._frame_left], rest[self._frame_left :]
            self._frame_left -= len(part)
            await self._parse(bytes(part))

    async def _parse(self, data: bytes) -> None:
        connection = self._connection
        connection.receive_data(data)
        answers = []
        for event in connection.events():
            if isinstance(event, (BytesMessage, TextMessage)):
                text = event.data
                raw = text.encode() if isinstance(text, str) else bytes(text)
                self._pieces.append(Piece(raw, self._first, event.message_finished))
                self._first = event.message_finished
            elif isinstance(event, Ping):
                if connection.state is ConnectionState.OPEN:
                    answers.append(connection.send(event.response()))
            elif isinstance(event, CloseConnection):
                self._ended = True
                if connection.state is ConnectionState.REMOTE_CLOSING:
                    answers.append(connection.send(event.response()))
                break
        if answers:
            await self.stream.send(b"".join(answers))

    async def send(self, data: bytes, *, text: bool = False) -> None:
        """Send a complete message. Text must be UTF-8. Raises HangUp."""
        if text:
            await self._write(TextMessage(data=data.decode()))
        else:
            await self._write(BytesMessage(data=data))

    async def send_on(self, channel: int, data: bytes, *, base64: bool) -> None:
        """Send data on a Kubernetes channel, as text or binary. Raises HangUp."""
        self.stream.touch()
        parts = [data[at : at + CHANNEL_BYTES] for at in range(0, len(data) or 1, CHANNEL_BYTES)]
        if base64:
            for part in parts:
                await self.send(bytes((0x30 + channel,)) + b64encode(part), text=True)
        else:
            await self._write(*(BytesMessage(data=bytes((channel,)) + part) for part in parts))

    async def ping(self) -> None:
        """Send a ping frame. Raises HangUp if the connection has ended."""
        await self._write(Ping())

    async def _write(self, *events: BytesMessage | TextMessage | Ping | CloseConnection) -> None:
        try:
            data = b"".join(map(self._connection.send, events))
        except LocalProtocolError as error:  # already closed by either side
            raise HangUp(str(error)) from None
        await self.stream.send(data)

    async def close(self, code: int = NORMAL, reason: str = "") -> None:
        """Send a close frame; reading continues until the peer's. Does not raise if the peer has
        disconnected.
        """
        try:
            await self._write(CloseConnection(code=code, reason=reason))
        except HangUp:
            return

    async def serve_one_way(
        self, send: Callable[[], Awaitable[None]], *, linger_seconds: float = 0.0
    ) -> None:
        """Run `send`, and then close. If the peer closes first, `send` is cancelled.

        The peer's messages are ignored, but its pings are answered. It gets `linger_seconds` to
        answer our close frame. If `send` raises, the error comes in a group, and no frame is sent.
        """

        async def listen() -> None:
            while await self.receive() is not None:
                pass
            nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(listen)
            await send()
            await self.close()
            nursery.cancel_scope.deadline = trio.current_time() + linger_seconds


class Tunnel(ByteStream):
    """A byte stream in a WebSocket's binary messages; message boundaries have no meaning."""

    def __init__(self, websocket: WebSocket) -> None:
        super().__init__(websocket.receive_bytes, websocket.send)
        self._websocket = websocket

    async def send(self, data: bytes) -> None:
        """Send data through the WebSocket. Raises HangUp if the connection has ended."""
        await self._websocket.send(data)
