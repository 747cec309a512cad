"""Opens watches over WebSocket. wsproto parses and checks the frames."""

from __future__ import annotations

from contextlib import asynccontextmanager

import orjson
import trio
from wsproto.connection import Connection, ConnectionType
from wsproto.events import CloseConnection, Message

from tests.k8slite.apiserver.support import ADMIN

HEADERS = {
    "Host": "test",
    "Connection": "Upgrade",
    "Upgrade": "websocket",
    "Origin": "https://test",
    "Sec-WebSocket-Version": "13",
    "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ==",
}


class SocketWatcher:
    """Reads a watch like `support.Watcher`. It has `ended` if the server sent a close frame."""

    def __init__(self, stream):
        self.stream = stream
        self.status = 0
        self.headers = {}
        self.close_code = None
        self._connection = Connection(ConnectionType.CLIENT)

    @property
    def ended(self):
        return self.close_code == 1000

    async def start(self, path, headers):
        """Send the request, without the headers that are None, and read the response's head."""
        given = {**HEADERS, **headers}
        lines = [f"{name}: {value}" for name, value in given.items() if value is not None]
        await self.stream.send_all("\r\n".join([f"GET {path} HTTP/1.1", *lines, "", ""]).encode())
        received = b""
        while b"\r\n\r\n" not in received:
            received += await self._receive_some()
        head, _, rest = received.partition(b"\r\n\r\n")
        first, *fields = head.decode().split("\r\n")
        self.status = int(first.split()[1])
        self.headers = {name.lower(): value for name, value in (f.split(": ", 1) for f in fields)}
        self._connection.receive_data(rest)

    async def _receive_some(self):
        data = await self.stream.receive_some()
        if not data:
            raise EOFError
        return bytes(data)

    async def send(self, event):
        await self.stream.send_all(self._connection.send(event))

    async def receive(self):
        """Return the next message as str or bytes, or a pong. Raises EOFError at the end."""
        parts = []
        while True:
            for event in self._connection.events():
                if isinstance(event, CloseConnection):
                    self.close_code = event.code
                    raise EOFError
                if not isinstance(event, Message):
                    assert not parts, "a control frame interrupts a message"
                    return event
                parts.append(event.data)
                if event.message_finished:
                    return ("" if isinstance(event.data, str) else b"").join(parts)
            self._connection.receive_data(await self._receive_some())

    async def next(self):
        message = await self.receive()
        assert isinstance(message, str)
        return orjson.loads(message)

    async def brief(self):
        event = await self.next()
        return event["type"], event["object"]["metadata"].get("name", "")


@asynccontextmanager
async def open_socket_watch(server, path, *, token=ADMIN, headers=None):
    """Like `support.open_watch`, over WebSocket."""
    async with await trio.open_tcp_stream(*server.address) as stream:
        watcher = SocketWatcher(stream)
        bearer = f"Bearer {token}" if token else None
        await watcher.start(path, {"Authorization": bearer, **(headers or {})})
        yield watcher
