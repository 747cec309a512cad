"""HTTP/2 clients for tests, built on the library h2, which checks frames and flow control."""

from __future__ import annotations

from contextlib import suppress
from urllib.parse import quote

import attrs
import trio
from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection

from k8slite.apiserver.http.message import REASONS, Peer, chunk
from k8slite.apiserver.http.parser import RequestParser
from raftkv.base.grpc.connection import _Machine


@attrs.define
class Reply:
    id: int
    status: int = 0
    headers: list = attrs.Factory(list)
    body: bytes = b""
    ended: bool = False
    reset: int | None = None
    reads: bool = True
    """Whether the client extends this stream's window."""


class Http2Client:
    """Sends requests without validating them. It reads only while a test waits for something."""

    def __init__(self, stream):
        self.stream, self.replies, self.events, self.closed = stream, {}, [], False
        self.h2 = H2Connection(
            H2Configuration(validate_outbound_headers=False, normalize_outbound_headers=False)
        )
        self.h2.state_machine = _Machine()
        self.h2.initiate_connection()
        self.h2.increment_flow_control_window(1 << 30)

    def begin(self, path, method="GET", headers=(), *, end=True):
        reply = Reply(self.h2.get_next_available_stream_id())
        head = [(":method", method), (":scheme", "http"), (":authority", "test"), (":path", path)]
        self.h2.send_headers(reply.id, [*head, *headers], end_stream=end)
        self.replies[reply.id] = reply
        return reply

    async def upload(self, reply, body, *, end=True):
        def room():
            return min(self.h2.local_flow_control_window(reply.id), 16_384)

        at = 0
        while at < len(body):
            await self.until(lambda: reply.ended or room())
            if reply.ended:
                return
            piece = body[at : at + room()]
            at += len(piece)
            self.h2.send_data(reply.id, piece, end_stream=end and at == len(body))
        await self.flush()

    async def call(self, path, method="GET", headers=(), body=b""):
        reply = self.begin(path, method, headers, end=not body)
        await self.upload(reply, body)
        return await self.finish(reply)

    async def finish(self, reply):
        await self.until(lambda: reply.ended or reply.reset is not None)
        return reply

    async def flush(self):
        if data := self.h2.data_to_send():
            with trio.CancelScope(shield=True), suppress(trio.BrokenResourceError):
                await self.stream.send_all(data)

    async def until(self, condition):
        await self.flush()
        while not condition():
            assert not self.closed, "the server closed the connection"
            data = b""
            with suppress(trio.BrokenResourceError):
                data = await self.stream.receive_some(65_536)
            self.closed = not data
            for event in self.h2.receive_data(data):
                self._handle(event)
            await self.flush()

    def seen(self, kind):
        return [event for event in self.events if isinstance(event, kind)]

    def _handle(self, event):
        reply = self.replies.get(getattr(event, "stream_id", 0))
        if isinstance(event, events.ResponseReceived | events.InformationalResponseReceived):
            reply.status, reply.headers = int(event.headers[0][1]), event.headers[1:]
        elif isinstance(event, events.DataReceived):
            reply.body += event.data
            if reply.reads:
                self.h2.acknowledge_received_data(event.flow_controlled_length, reply.id)
        elif isinstance(event, events.StreamEnded):
            reply.ended = True
        elif isinstance(event, events.StreamReset):
            reply.reset = event.error_code
        else:
            self.events.append(event)


class Translator(trio.abc.ReceiveStream):
    """Lets a test that speaks HTTP/1.1 run over HTTP/2. A reset stream reads as end of file."""

    def __init__(self, stream):
        self._client = Http2Client(stream)
        self._parser = RequestParser(Peer(None, None), 1 << 30)

    async def send_all(self, data):
        self._parser.feed(data)
        request = self._parser.ready.popleft()
        target = quote(request.path, safe="/:") + f"?{request.query_string}".removesuffix("?")
        names = [name for name in request.headers if name != b"host"]
        headers = [(name, value) for name in names for value in request.values(name)]
        self._reply = self._client.begin(target, request.method, headers, end=not request.body)
        await self._client.upload(self._reply, request.body)

    async def receive_some(self, max_bytes=None):
        client, reply, data = self._client, self._reply, b""
        await client.until(
            lambda: reply.status or reply.body or reply.ended or reply.reset or client.closed
        )
        if reply.status:
            self._is_chunked = b"content-length" not in dict(reply.headers)
            lines = [
                b"HTTP/1.1 %d %b" % (reply.status, REASONS.get(reply.status, b"Status")),
                *map(b": ".join, reply.headers),
            ]
            lines += [b"transfer-encoding: chunked"] * self._is_chunked
            data = b"\r\n".join([*lines, b"", b""])
        if reply.body:
            data += chunk(reply.body) if self._is_chunked else reply.body
        if reply.ended and self._is_chunked:
            data += chunk(b"")
        reply.status, reply.body, reply.ended = 0, b"", False
        return data

    async def aclose(self):
        await self._client.stream.aclose()
