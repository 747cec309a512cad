"""Serves one HTTP/2 connection: collects requests, and runs a task for each complete one.

The tracker's poller reads the socket, and `http2_output` writes to it. Whatever would close an
HTTP/1.1 connection because of one request, such as a slow reader or an injected fault, resets only
that request's stream. A client that resets a stream or disconnects cancels the handler.

There are no protocol upgrades in HTTP/2. Clients open an HTTP/1.1 connection for exec, attach and
port-forward.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Final

import trio

from k8slite.apiserver.http.buffers import SMALL_BYTES_MAX
from k8slite.apiserver.http.connection_tracker import ConnectionTracker
from k8slite.apiserver.http.http2_messages import CONTINUE, RequestHead, response_head
from k8slite.apiserver.http.http2_output import BodyWriter, Output
from k8slite.apiserver.http.message import Handler, Peer, Request, Response, StreamResponse
from k8slite.apiserver.http.transfer import (
    BROKEN,
    GZIP_BYTES_MIN,
    IDLE_SECONDS,
    RECEIVE_SECONDS,
    TOO_MANY_UPLOADS,
    abandon,
    compressed,
    refusal,
)
from k8slite.recovery import RECOVERABLE, report
from k8slite.streaming.bytes import wait_delivered
from raftkv.base.grpc import http2
from raftkv.base.http.parser import BadRequest
from raftkv.base.streams import Wakeup

log = logging.getLogger(__name__)

STREAMS_MAX: Final = 100
"""kube-apiserver's default. Go clients open another connection for more."""
TASKS_MAX: Final = 4 * STREAMS_MAX
"""Includes the handlers that are still running although their streams were reset."""
RESETS_MAX: Final = 5_000
RESETS_SECONDS: Final = 5.0
UNSENT_BYTES_MAX: Final = 1024 * 1024
"""Beyond this the socket is not read, so a flood of pings cannot pile up replies."""
LINGER_SECONDS: Final = 0.25
"""How long a connection stays open after GOAWAY, so that a request in flight causes no reset."""
CLOSE_SECONDS: Final = 5.0
_CLOSE: Final = (b"Connection", b"close")


class _Stream:
    """One request, from its headers to the end of its response."""

    __slots__ = ("body", "ended", "head", "held", "id", "problem", "request", "scope", "writer")

    def __init__(self, number: int, head: RequestHead, peer: Peer, writer: BodyWriter) -> None:
        self.id = number
        self.head = head
        self.problem = head.problem
        self.request = Request(head.method, head.path, head.query, head, b"", peer, head.repeated)
        self.writer = writer
        self.body = bytearray()
        self.held = head.size
        """The bytes that count towards the limit for pending requests."""
        self.ended = False
        """Whether the client has sent its whole request."""
        self.scope = trio.CancelScope()

    @property
    def is_too_large(self) -> bool:
        return self.problem is not None and self.problem.status == 413


class Http2Connection:
    """The server's side of one connection, and the `Receiver` of its frames."""

    def __init__(
        self,
        transport: trio.abc.Stream,
        handler: Handler,
        peer: Peer,
        body_bytes_max: int,
        connections: ConnectionTracker,
    ) -> None:
        self._transport = transport
        self._handler = handler
        self._peer = peer
        self._body_bytes_max = body_bytes_max
        self._connections = connections
        self._http2 = http2.Http2Server(self, streams_max=STREAMS_MAX, collect=RequestHead)
        self._output = Output(transport, self._http2, connections, self._review_drain)
        self._streams: dict[int, _Stream] = {}
        self._incomplete: dict[_Stream, float] = {}
        """The requests that are still arriving, oldest first, with their deadlines."""
        self._has_incomplete = Wakeup()
        self._tasks = self._endless_tasks = 0
        self._held = self._held_reported = 0
        self._resets_since = self._received_at = trio.current_time()
        self._in_use = trio.CancelScope()
        """Cancelled to close the connection gracefully. The tracker may do so while it is idle."""
        self._quiet = 0
        """The tracker's number for this connection while it has no task."""
        self._going_away = self._is_endless = False
        self._no_tasks = Wakeup()

    async def serve(self, first: bytes) -> None:
        """Serve requests until the connection ends. `first` was already read from it."""
        connections = self._connections
        connections.multiplexed[self._go_away] = None
        self._quiet = connections.quiet(self._in_use, IDLE_SECONDS)
        try:
            async with trio.open_nursery() as self._handlers:
                try:
                    await self._run_socket(first)
                finally:
                    self._abort_all()
                if self._going_away:
                    with trio.move_on_after(CLOSE_SECONDS):
                        await wait_delivered(self._transport)
                await trio.aclose_forcefully(self._transport)
        finally:
            del connections.multiplexed[self._go_away]
            connections.uploads.hold(self._refuse_uploads, 0)
            connections.endless(-self._is_endless)
            if self._quiet:
                connections.busy(self._quiet)
            # Garbage is collected rarely, so break the cycles that hold the buffers.
            vars(self).clear()

    async def _run_socket(self, first: bytes) -> None:
        async def end_with(work: Callable[[], Awaitable[None]]) -> None:
            with suppress(*BROKEN):
                await work()
            nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._expire_incomplete)
            for work in (self._output.run, self._close_when_unused, partial(self._read, first)):
                nursery.start_soon(end_with, work)

    # --- receiving ------------------------------------------------------------------------------

    async def _read(self, first: bytes) -> None:
        try:
            self._take(first)
            poller = self._connections.poller
            while await poller.feed(self._transport, self._take, drops_abandoned=True):
                while self._output.unsent > UNSENT_BYTES_MAX:
                    await self._output.room.park()
        except http2.Violation as error:
            log.info("closing a connection that breaks HTTP/2: %s", error)
            self._abort_all()
            await self._linger()

    def _take(self, data: bytes | bytearray) -> bool:
        """Handle received data. Returns whether to read on. Raises Violation."""
        protocol = self._http2
        self._received_at = trio.current_time()
        if self._received_at - self._resets_since > RESETS_SECONDS:
            self._resets_since, protocol.resets = self._received_at, 0
        protocol.feed(bytes(data))
        if protocol.resets > RESETS_MAX:
            protocol.go_away(http2.ENHANCE_YOUR_CALM, "too many streams were reset")
            raise http2.Violation("too many streams were reset")
        if self._incomplete:
            self._has_incomplete.set()
        self._report_held()
        if protocol.unsent:
            self._output.mark()
        return self._output.unsent <= UNSENT_BYTES_MAX

    def opened(self, stream: int, headers: Mapping[bytes, bytes]) -> None:
        assert isinstance(headers, RequestHead)
        if self._tasks >= TASKS_MAX:
            self._http2.resets += 1
            self._http2.reset(stream, http2.REFUSED_STREAM)
            return
        new = _Stream(stream, headers, self._peer, BodyWriter(self._output, stream))
        self._streams[stream] = new
        self._incomplete[new] = self._received_at + RECEIVE_SECONDS
        self._held += new.held
        if new.problem is not None:
            self._start(new)
        elif headers.length and headers.length > self._body_bytes_max:
            self._refuse_large(new)
        elif b"expect" in headers:
            self._http2.send_headers(stream, CONTINUE)
        if self._connections.closing:  # it was still in its handshake when the others were told
            self._go_away()

    def received(self, stream: int, data: bytes, cost: int, ended: bool) -> None:
        known = self._streams[stream]
        is_wanted = known in self._incomplete
        if cost:
            self._http2.acknowledge(stream if is_wanted and not ended else 0, cost)
        if known.ended:
            self._http2.resets += 1
            self._reset(known, http2.STREAM_CLOSED)
        known.ended = ended
        if not is_wanted:
            return
        if data:
            known.body += data
            known.held += len(data)
            self._held += len(data)
        if len(known.body) > self._body_bytes_max:
            self._refuse_large(known)
        elif ended and known.head.length not in (None, len(known.body)):
            self._refuse(known, 400, "400 Bad Request: the body does not match Content-Length")
        elif ended:
            known.request.body = bytes(known.body)
            known.body.clear()
            self._start(known)

    def cancelled(self, stream: int) -> None:
        self._abort(self._streams[stream])

    def widened(self) -> None:
        if self._output.room:
            self._output.room.unpark_all()

    # --- limits ---------------------------------------------------------------------------------

    def _refuse(self, stream: _Stream, status: int, message: str) -> None:
        stream.problem = BadRequest(status, message)
        self._release(stream)
        self._start(stream)

    def _refuse_large(self, stream: _Stream) -> None:
        self._refuse(stream, 413, f"Request entity too large: limit is {self._body_bytes_max}")

    def _refuse_uploads(self) -> bool:
        """Reject the incomplete requests to free their buffers. Returns whether there were any."""
        streams = list(self._incomplete)
        for stream in streams:
            self._refuse(stream, 429, TOO_MANY_UPLOADS)
        return bool(streams)

    def _release(self, stream: _Stream) -> None:
        self._held -= stream.held
        stream.held, stream.request.body = 0, b""
        stream.body.clear()

    def _report_held(self) -> None:
        held = self._held if self._held > SMALL_BYTES_MAX else 0
        if held != self._held_reported:
            self._held_reported = held
            self._connections.uploads.hold(self._refuse_uploads, held)

    async def _expire_incomplete(self) -> None:
        while self._connections.has_timeouts:
            await self._has_incomplete.wait()
            while self._incomplete:
                oldest, deadline = next(iter(self._incomplete.items()))
                await trio.sleep_until(deadline)
                if oldest in self._incomplete:
                    self._refuse(oldest, 408, "408 Request Timeout")

    # --- responding -----------------------------------------------------------------------------

    def _start(self, stream: _Stream) -> None:
        del self._incomplete[stream]
        self._tasks += 1
        if self._quiet:
            self._connections.busy(self._quiet)
            self._quiet = 0
        self._handlers.start_soon(self._serve, stream, name="HTTP/2 request")

    async def _serve(self, stream: _Stream) -> None:
        try:
            if not stream.writer.closed:
                with stream.scope:
                    await self._respond(stream)
        except* BROKEN:
            pass
        except* RECOVERABLE as errors:
            report(errors, "a request")
        if not stream.writer.closed:
            self._reset(stream, http2.INTERNAL_ERROR)
        if stream.held:
            self._release(stream)
            self._report_held()
        self._tasks -= 1
        if not self._tasks:
            self._quiet = self._connections.quiet(self._in_use, IDLE_SECONDS)
            self._no_tasks.set()
        self._output.mark()

    async def _respond(self, stream: _Stream) -> None:
        request = stream.request
        answer = refusal(stream.problem) if stream.problem else await self._handler(request)
        request.outlives_client = False
        self._release(stream)
        self._report_held()
        if _CLOSE in answer.headers:
            self._go_away()
        if isinstance(answer, Response):
            if len(answer.body) >= GZIP_BYTES_MIN:
                with self._connections.downloads.holding(len(answer.body)):
                    answer = await compressed(request, answer)
            if not stream.writer.closed:
                await self._send_whole(stream, answer)
        elif isinstance(answer, StreamResponse) and not stream.writer.closed:
            await self._send_streamed(stream, answer)
        else:
            await abandon(answer)

    async def _send_whole(self, stream: _Stream, answer: Response) -> None:
        length = len(answer.body) + len(answer.tail)
        head = response_head(answer.status, answer.content_type, answer.headers, length)
        self._http2.send_headers(stream.id, head)
        if stream.request.method == "HEAD":
            self._end(stream)
        elif length <= self._http2.room(stream.id):
            self._end(stream, answer.body + answer.tail)
        else:
            self._output.mark()
            await stream.writer.send_data(answer.body)
            await stream.writer.send_data(answer.tail)
            self._end(stream)
        if not stream.ended and stream.is_too_large:
            # curl 7 discards a response that arrives together with the reset of its upload.
            self._output.mark()
            await trio.sleep(LINGER_SECONDS)
            self._http2.reset(stream.id, http2.NO_ERROR)

    async def _send_streamed(self, stream: _Stream, answer: StreamResponse) -> None:
        head = response_head(answer.status, answer.content_type, answer.headers, None)
        self._http2.send_headers(stream.id, head)
        self._output.mark()
        if stream.request.method == "HEAD":
            await abandon(answer)
        else:
            self._endless_tasks += answer.endless
            try:
                await answer.run(stream.writer)
            finally:
                self._endless_tasks -= answer.endless
            await stream.writer.send(b"")
        self._end(stream)

    def _end(self, stream: _Stream, data: bytes = b"") -> None:
        if not stream.writer.closed:
            stream.writer.closed = True
            del self._streams[stream.id]
            self._http2.send_data(stream.id, data, end=True)
            if not stream.ended and not stream.is_too_large:
                self._http2.reset(stream.id, http2.NO_ERROR)

    def _reset(self, stream: _Stream, code: int) -> None:
        self._http2.reset(stream.id, code)
        self._abort(stream)

    def _abort(self, stream: _Stream) -> None:
        stream.writer.closed = True
        del self._streams[stream.id]
        if self._incomplete.pop(stream, None) is not None:
            self._release(stream)
        if not stream.request.outlives_client:
            stream.scope.cancel()
        self._output.mark()

    def _abort_all(self) -> None:
        for stream in list(self._streams.values()):
            self._abort(stream)

    # --- closing --------------------------------------------------------------------------------

    def _go_away(self) -> None:
        """Accept no more requests, and close the connection after the last response."""
        if not self._going_away:
            self._going_away = True
            self._http2.go_away()
            self._output.mark()

    def _review_drain(self) -> None:
        """After GOAWAY, close the connection if it is done. Called when all output is written."""
        if not self._going_away or self._incomplete:
            return
        if not self._tasks:
            self._in_use.cancel()
        elif self._tasks == self._endless_tasks and not self._is_endless:
            self._is_endless = True
            self._connections.endless(1)

    async def _close_when_unused(self) -> None:
        with self._in_use:
            await trio.sleep_forever()
        self._go_away()
        for stream in list(self._incomplete):
            self._reset(stream, http2.REFUSED_STREAM)
        while self._tasks:  # a request has arrived at the last moment
            await self._no_tasks.wait()
        await self._linger()

    async def _linger(self) -> None:
        self._output.flush()
        with trio.move_on_after(CLOSE_SECONDS):
            while self._output.unsent:
                await self._output.room.park()
            await trio.sleep(LINGER_SECONDS)
