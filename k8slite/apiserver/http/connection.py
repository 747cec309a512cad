"""Serves one connection: reads and parses requests, calls the handler, writes responses in order.

Owns the stream from the handshake to its end. One task per connection calls the handler. The socket
is read by the connection tracker's poller, and responses are written by its flusher: under load,
the server then reads many requests, handles them, and writes all responses. Each of these steps
finds its code in the CPU caches, which is much faster than taking each request through all three.

All waits for a client are limited: the handshake, receiving a request, sending a response, and idle
time. The handler must return a response for every request.

A connection that turns out to speak HTTP/2 is passed to `http2_connection`.
"""

from __future__ import annotations

import ssl
from collections.abc import Awaitable, Iterator
from contextlib import contextmanager, suppress
from math import inf

import trio

from k8slite.apiserver.http.buffers import SMALL_BYTES_MAX
from k8slite.apiserver.http.connection_tracker import ConnectionTracker
from k8slite.apiserver.http.message import (
    Handler,
    Peer,
    Request,
    Response,
    StreamResponse,
    UpgradeResponse,
    head,
    peer_of,
)
from k8slite.apiserver.http.parser import RequestParser
from k8slite.apiserver.http.transfer import (
    BROKEN,
    GZIP_BYTES_MIN,
    IDLE_SECONDS,
    PIECE_BYTES,
    RECEIVE_SECONDS,
    SEND_BYTES_PER_SECOND,
    SEND_SECONDS,
    STALLED_SECONDS,
    TOO_MANY_UPLOADS,
    abandon,
    compressed,
    refusal,
)
from k8slite.apiserver.http.websocket_stream import WebSocketResponse
from k8slite.streaming.bytes import Endpoint, wait_delivered
from raftkv.base.host import Address
from raftkv.base.http.parser import CONTINUE, BadRequest
from raftkv.base.streams import Wakeup, send_nowait
from raftkv.base.tls import TlsStream

HANDSHAKE_SECONDS = 10.0
HTTP2_METHOD = b"PRI"  # begins the preface of HTTP/2, and no request of HTTP/1.1
LINGER_SECONDS = 2.0  # how long the rest of a body that is too large is read and dropped
PENDING_BYTES_MAX = 64 * 1024  # of pipelined data; then the socket is not read until it is handled


class ChunkWriter:
    """The Writer of a streamed response."""

    __slots__ = ("_stream",)

    def __init__(self, stream: trio.abc.Stream) -> None:
        self._stream = stream

    def send_now(self, framed: bytes) -> bytes | None:
        return send_nowait(self._stream, framed)

    async def send(self, framed: bytes) -> None:
        await _send_all(self._stream, framed)


async def _send_all(stream: trio.abc.Stream, data: bytes) -> None:
    """Send with a timeout. Raises BrokenResourceError if the client does not read."""
    rest = send_nowait(stream, data)
    if rest is None:
        await trio.lowlevel.checkpoint_if_cancelled()
        return
    with trio.move_on_after(SEND_SECONDS + len(rest) / SEND_BYTES_PER_SECOND) as scope:
        await stream.send_all(rest)
    if scope.cancelled_caught:
        raise trio.BrokenResourceError("the client does not read its answer")


async def serve_connection(
    transport: trio.abc.Stream,
    handler: Handler,
    *,
    tls: ssl.SSLContext | None,
    body_bytes_max: int,
    address: Address | None = None,
    crowd: ConnectionTracker | None = None,
    h2c: bool = False,
    cancels_abandoned: bool = False,
) -> None:
    """Serve until the client disconnects or sends invalid HTTP. Raises nothing because of a client.

    If `crowd` is given, the caller must run it. With TLS, ALPN selects the protocol. Without TLS,
    `h2c` lets clients begin with HTTP/2 ("prior knowledge"). With `cancels_abandoned`, an HTTP/1.1
    client that disconnects cancels its request, as an HTTP/2 client always does.
    """
    if crowd is None:
        async with trio.open_nursery() as nursery:
            crowd = ConnectionTracker(1)
            nursery.start_soon(crowd.run)
            await serve_connection(
                transport,
                handler,
                tls=tls,
                body_bytes_max=body_bytes_max,
                address=address,
                crowd=crowd,
                h2c=h2c,
                cancels_abandoned=cancels_abandoned,
            )
            nursery.cancel_scope.cancel()
        return
    stream: trio.abc.Stream = transport
    try:
        first, is_http2 = b"", False
        if tls is not None:
            stream = secure = TlsStream(transport, tls)
            with _waiting(crowd, HANDSHAKE_SECONDS):
                await secure.do_handshake()
            is_http2 = secure.selected_alpn_protocol() == "h2"
        elif h2c:
            with _waiting(crowd, IDLE_SECONDS):
                first = await _first_bytes(stream)
            is_http2 = first == HTTP2_METHOD
        peer = peer_of(stream, address)
        if is_http2:
            from k8slite.apiserver.http.http2_connection import Http2Connection

            await Http2Connection(stream, handler, peer, body_bytes_max, crowd).serve(first)
        else:
            kind = _CancellingConnection if cancels_abandoned else _Connection
            await kind(stream, handler, peer, body_bytes_max, crowd).serve(first)
    except BROKEN:
        return
    finally:
        await trio.aclose_forcefully(stream)


@contextmanager
def _waiting(connections: ConnectionTracker, seconds: float) -> Iterator[None]:
    """Limit a wait for the client. Raises BrokenResourceError if the tracker ends it."""
    with trio.CancelScope() as scope:
        number = connections.quiet(scope, seconds)
        try:
            yield
        finally:
            connections.busy(number)
    if scope.cancelled_caught:
        raise trio.BrokenResourceError("the client is silent")


async def _first_bytes(stream: trio.abc.Stream) -> bytes:
    """Read just enough to tell the protocols apart."""
    first = b""
    while (missing := len(HTTP2_METHOD) - len(first)) and (
        data := await stream.receive_some(missing)
    ):
        first += data
    return first


def _wire_form(request: Request, answer: Response, close: bool) -> bytes:
    length = len(answer.body) + len(answer.tail)
    data = head(answer.status, answer.content_type, answer.headers, length, close=close)
    return data if request.method == "HEAD" else b"".join((data, answer.body, answer.tail))


class _Connection:
    _drops_abandoned = False

    def __init__(
        self,
        stream: trio.abc.Stream,
        handler: Handler,
        peer: Peer,
        body_bytes_max: int,
        connections: ConnectionTracker,
    ) -> None:
        self._stream = stream
        self._connections = connections
        self._handler = handler
        self._parser = RequestParser(peer, body_bytes_max)
        self._scope = trio.CancelScope()
        """Cancelled by the tracker when it closes a connection that waits for a request."""
        self._streaming = trio.CancelScope()
        self._news = Wakeup()
        self._resume_reading = Wakeup()
        self._paused = False
        self._ended = False
        self._problem: BadRequest | None = None
        self._lingers = False
        """Whether data is dropped. Many clients read only when they have sent their whole request:
        closing before that would reset the connection, and they would never see the refusal."""
        self._waiting = False
        self._used = False
        """Whether it has had a request."""
        self._ahead = 0
        """Bytes that have arrived since the task last waited for a request."""
        self._held = 0
        """Bytes that have arrived since the last response."""
        self._unsent: bytes | None = None
        self._flushing = False
        """Whether the flusher is going to send `_unsent`. Otherwise the task must."""

    async def serve(self, first: bytes) -> None:
        """Serve requests until the connection ends. `first` was already read from it."""
        try:
            if first:
                self._take(first)
            async with trio.open_nursery() as nursery:
                # A new task, because every resumption passes through all callers of a coroutine.
                nursery.start_soon(self._serve, nursery.cancel_scope)
                await self._read()
        finally:
            self._release()
            self._parser.close()

    async def _serve(self, connection: trio.CancelScope) -> None:
        with suppress(*BROKEN):
            again = True
            while again:
                again = False
                with trio.CancelScope() as self._scope:
                    again = await self._serve_in_turn()
                await self._finish_sending()
        connection.cancel()

    async def _read(self) -> None:
        with suppress(*BROKEN):
            feed = self._connections.poller.feed
            while await feed(self._stream, self._take, drops_abandoned=self._drops_abandoned):
                await self._resume_reading.wait()
        self._lingers = False
        self._end()

    def _take(self, data: bytes | bytearray) -> bool:
        """Parse received data. Returns whether to read on."""
        parser = self._parser
        if self._lingers:
            return True
        self._held += len(data)
        if self._held > SMALL_BYTES_MAX:
            self._connections.uploads.hold(self._refuse_upload, self._held)
        if self._ended:
            return False
        if parser.ready or not self._waiting:
            self._ahead += len(data)
        try:
            parser.feed(data)
        except BadRequest as error:
            self._problem = error
            parser.ready.clear()
            self._lingers = error.status == 413
            self._end()
            return self._lingers
        self._news.set()
        self._paused = parser.upgraded is not None or self._ahead > PENDING_BYTES_MAX
        return not self._paused

    def _refuse_upload(self) -> bool:
        """Reject an unfinished upload with 429 to free its buffer, and return whether that worked.

        Bodies are read before authentication, so without this any client could exhaust memory.
        """
        if self._parser.ready or not self._waiting:
            return False
        self._problem = BadRequest(429, TOO_MANY_UPLOADS)
        self._end()
        return True

    def _release(self) -> None:
        if self._held > SMALL_BYTES_MAX:
            self._connections.uploads.hold(self._refuse_upload, 0)
        self._held = 0

    def _read_on(self) -> None:
        self._paused = False
        self._resume_reading.set()

    def _end(self) -> None:
        """Mark the end of input.

        Complete requests are still answered, but streams are cancelled.
        """
        self._ended = True
        self._streaming.cancel()
        self._news.set()

    def flush(self) -> None:
        """Send buffered output without blocking. The flusher calls this."""
        if self._flushing and self._unsent is not None:
            self._flushing = False
            self._unsent = send_nowait(self._stream, self._unsent)
            if self._unsent is not None:
                self._news.set()

    async def _finish_sending(self) -> None:
        if self._unsent is not None:
            data, self._unsent, self._flushing = self._unsent, None, False
            await _send_all(self._stream, data)

    async def _serve_in_turn(self) -> bool:
        """Serve the connection's requests in order.

        Returns True if the scope was cancelled too late, when a request had already arrived.
        """
        parser = self._parser
        while True:
            if not parser.ready:
                await self._receive()
            if self._scope.cancel_called:
                return bool(parser.ready)
            if self._unsent is not None:
                await self._finish_sending()
            if not parser.ready:
                if self._problem is not None:
                    await self._refuse(self._problem)
                if self._ended:
                    return False
                continue
            request = parser.ready.popleft()
            self._used = True
            answer = await self._handle(request)
            request.body = b""  # this connection may now be idle, or stream, for a long time
            self._release()
            close = (
                parser.upgraded is not None
                or not (parser.keep_alive or parser.ready)
                or not self._connections.keep_alive
            )
            if isinstance(answer, Response):
                if len(answer.body) >= GZIP_BYTES_MIN:
                    await self._send_large(request, answer, close)
                else:
                    self._unsent, self._flushing = _wire_form(request, answer, close), True
                    self._connections.flusher.mark(self)
                del answer  # an idle connection must not keep a large list
            elif isinstance(answer, WebSocketResponse):
                await self._upgrade(answer)
            elif isinstance(answer, StreamResponse):
                self._connections.endless(answer.endless)
                try:
                    await self._stream_answer(answer, close)
                finally:
                    self._connections.endless(-answer.endless)
            else:
                self._connections.endless(1)
                try:
                    await self._upgrade(answer)
                finally:
                    self._connections.endless(-1)
                return False
            if close:
                return False

    def _handle(self, request: Request) -> Awaitable[Response | StreamResponse | UpgradeResponse]:
        return self._handler(request)

    async def _receive(self) -> None:
        """Wait for a complete request, for the end, or for data that the task must send."""
        parser, connections = self._parser, self._connections
        begun = parser.begun
        seconds = RECEIVE_SECONDS if begun else IDLE_SECONDS
        number = connections.quiet(self._scope, seconds, idle=self._used and not begun)
        self._waiting, self._ahead = True, 0
        if self._paused:
            self._read_on()
        try:
            while not (parser.ready or self._ended):
                if parser.wants_continue:
                    parser.wants_continue = self._flushing = False
                    self._unsent = (self._unsent or b"") + CONTINUE
                if self._unsent is not None and not self._flushing:
                    return
                if parser.begun and not begun:
                    begun = True
                    connections.begun(number, RECEIVE_SECONDS)
                await self._news.wait()
        finally:
            self._waiting = False
            connections.busy(number)

    async def _send_large(self, request: Request, answer: Response, close: bool) -> None:
        """Send a large response without copying it.

        Raises BrokenResourceError for a slow client.
        """
        stalled_at = inf

        def give_up() -> bool:
            if trio.current_time() > stalled_at:
                scope.cancel()
            return scope.cancel_called

        scope = trio.move_on_after(SEND_SECONDS + len(answer.body) / SEND_BYTES_PER_SECOND)
        with scope, self._connections.downloads.holding(len(answer.body), give_up):
            answer = await compressed(request, answer)
            body = memoryview(answer.body)
            length = len(answer.body) + len(answer.tail)
            first = head(answer.status, answer.content_type, answer.headers, length, close=close)
            pieces: list[bytes | memoryview] = [first]
            if request.method != "HEAD":
                pieces += (body[at : at + PIECE_BYTES] for at in range(0, len(body), PIECE_BYTES))
                pieces.append(answer.tail)
            for piece in pieces:
                stalled_at = trio.current_time() + STALLED_SECONDS
                await self._stream.send_all(piece)
            return
        raise trio.BrokenResourceError("the client does not read its answer")

    async def _refuse(self, error: BadRequest) -> None:
        answer = refusal(error)
        body = answer.body + answer.tail
        data = head(answer.status, answer.content_type, (), len(body), close=True)
        await _send_all(self._stream, data + body)
        with trio.move_on_after(LINGER_SECONDS):
            while self._lingers:
                await self._news.wait()

    async def _stream_answer(self, answer: StreamResponse, close: bool) -> None:
        begun = False
        try:
            await _send_all(
                self._stream,
                head(answer.status, answer.content_type, answer.headers, None, close=close),
            )
            begun = True
        finally:
            if not begun:
                await abandon(answer)
        if self._paused and self._parser.upgraded is not None:
            self._read_on()  # the upgrade was ignored, and the client's end must be noticed
        with trio.CancelScope() as self._streaming:
            if self._ended:
                self._streaming.cancel()
            await answer.run(ChunkWriter(self._stream))
        if self._ended:
            raise trio.BrokenResourceError("the client has gone")
        await _send_all(self._stream, b"0\r\n\r\n")

    async def _upgrade(self, answer: UpgradeResponse | WebSocketResponse) -> None:
        lines = [b"HTTP/1.1 101 Switching Protocols\r\n"]
        lines.extend(b"%b: %b\r\n" % header for header in answer.headers)
        begun = False
        try:
            await self._stream.send_all(b"".join(lines) + b"\r\n")
            begun = True
        finally:
            if not begun:
                await abandon(answer)
        client = Endpoint(self._stream, self._parser.upgraded or b"")
        if isinstance(answer, WebSocketResponse):
            await answer.serve(client.receive, ChunkWriter(self._stream))
        else:
            await answer.run(client.receive, client.send)
        await wait_delivered(self._stream)


class _CancellingConnection(_Connection):
    """Cancels the handler when the client disconnects, as Go's HTTP server does."""

    _drops_abandoned = True
    _is_abandoned = False
    _handling: tuple[Request, trio.CancelScope] | None = None

    async def _read(self) -> None:
        await super()._read()
        self._is_abandoned = True
        if self._handling is not None:
            request, scope = self._handling
            if not request.outlives_client:
                scope.cancel()

    async def _handle(self, request: Request) -> Response | StreamResponse | UpgradeResponse:
        with trio.CancelScope() as scope:
            self._handling = request, scope
            if self._is_abandoned:
                scope.cancel()
            return await self._handler(request)
        raise trio.BrokenResourceError("the client has gone")
