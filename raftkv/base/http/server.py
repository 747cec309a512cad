"""A small HTTP/1.1 server, for all components but the API server.

Passes each request to one handler, and writes its response, complete or chunked.
With `Upgrade` the connection leaves HTTP. A request that is invalid, too large or cut off is
refused, and never reaches the handler. Clients that send invalid data, or more than
PIPELINED_MAX pipelined requests, while they wait for a long response are disconnected.
"""

from __future__ import annotations

import logging
import ssl
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import AbstractContextManager, aclosing, nullcontext, suppress
from http import HTTPStatus
from typing import NamedTuple, Protocol
from urllib.parse import parse_qsl, unquote, urlsplit

import attrs
import trio

from raftkv.base.http.parser import CONTINUE, HEAD_BYTES_MAX, BadRequest, Parser
from raftkv.base.renewal import current
from raftkv.base.tls import TlsStream

log = logging.getLogger(__name__)

RECEIVE_BYTES = 16 * 1024
PIPELINED_MAX = 16
HANDSHAKE_SECONDS = 10.0
LINGER_SECONDS = 2.0
STREAM_ERRORS = (trio.BrokenResourceError, trio.ClosedResourceError, ssl.SSLError, OSError)


class Listener(Protocol):
    """The interface that the server needs from a listening socket."""

    async def accept(self) -> trio.abc.Stream:
        """The next connection. Raises trio.ClosedResourceError when the listener is closed."""
        ...


@attrs.frozen(kw_only=True)
class Limits:
    """The limits that a server imposes on its clients."""

    connections: int = 256
    """Further connections wait in the listen queue."""
    request_seconds: float = 120.0
    """The time for a whole request to arrive, counted from the previous response."""
    request_bytes: int = 64 * 1024
    """The size of a request's body, and of its head."""
    keep_alive: bool = True


KEEP_ALIVE = Limits()
ONE_REQUEST = Limits(connections=64, request_seconds=5.0, request_bytes=16 * 1024, keep_alive=False)
"""Limits that allow one request per connection: for health checks and metrics."""


class Identity(NamedTuple):
    """The common name and organizations of a certificate: user and groups."""

    user: str
    groups: tuple[str, ...] = ()


@attrs.frozen
class Request:
    """An HTTP request. `identity` comes from the client certificate, and is None without one.

    Header names are lower case; several values of a header are joined with commas. `values`: all
    query parameters in order. `query`: the last value of each.
    """

    method: str
    path: str
    query: dict[str, str]
    identity: Identity | None
    headers: dict[bytes, bytes] = attrs.field(factory=dict)
    values: tuple[tuple[str, str], ...] = ()
    body: bytes = b""
    version: str = "1.1"

    def all(self, name: str) -> tuple[str, ...]:
        """Return all values of a parameter."""
        return tuple(value for key, value in self.values if key == name)


@attrs.frozen
class Answer:
    """A handler's response. `body` is either bytes or an async generator of chunks."""

    status: int = 200
    body: bytes | AsyncGenerator[bytes] = b""
    content_type: str = "text/plain; charset=utf-8"
    headers: tuple[str, ...] = ()
    """Further headers, each as `Name: value`."""


@attrs.frozen
class Upgrade:
    """The connection is upgraded with a 101 response, and then handled by `run`.

    `run` gets the stream and the bytes that were already read from it. `abandon` is called
    instead if the client has disconnected before that.
    """

    headers: tuple[tuple[bytes, bytes], ...]
    run: Callable[[trio.abc.Stream, bytes], Awaitable[None]]
    abandon: Callable[[], Awaitable[None]] | None = None


@attrs.frozen
class Later:
    """An answer that may take long. `wait` is cancelled if the client disconnects."""

    wait: Callable[[], Awaitable[Answer]]


Handler = Callable[[Request], Awaitable[Answer | Upgrade | Later]]


class _Parser(Parser[tuple[Request, bool]]):
    """Parses a connection's data into pairs of a request and whether another may follow it."""

    def __init__(self, identity: Identity | None, limits: Limits) -> None:
        super().__init__(limits.request_bytes, min(limits.request_bytes, HEAD_BYTES_MAX))
        self._identity = identity

    def _request(self, method: str, body: bytes) -> tuple[Request, bool]:
        parts = urlsplit(self._url.decode("latin-1"))
        values = tuple(parse_qsl(parts.query, keep_blank_values=True))
        path = unquote(parts.path)
        query = dict(values)
        version = self._parser.get_http_version()
        request = Request(method, path, query, self._identity, self._headers, values, body, version)
        return request, self.keep_alive


class _Connection:
    """The request loop of one connection."""

    def __init__(
        self, stream: trio.abc.Stream, handler: Handler, identity: Identity | None, limits: Limits
    ) -> None:
        self._stream = stream
        self._handler = handler
        self._limits = limits
        self._parser = _Parser(identity, limits)
        self._over = False  # the client disconnected or sent invalid data during a response

    async def serve(self, first: bytes = b"") -> None:
        while await self._receive(first):
            first = b""
            request, keep = self._parser.ready.popleft()
            answer = await self._handler(request)
            if isinstance(answer, Later):
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._watch_hangup, nursery.cancel_scope)
                    answer = await answer.wait()
                    nursery.cancel_scope.cancel()
                if isinstance(answer, Later):
                    return
            if isinstance(answer, Upgrade):
                await self._hand_over(answer)
                return
            keep = keep and self._limits.keep_alive and self._parser.upgraded is None
            # HTTP/1.0 has no chunks, so only the end of the connection can end a streamed body.
            chunked, head_only = request.version != "1.0", request.method == "HEAD"
            keep = keep and (chunked or isinstance(answer.body, bytes))
            await self._write(answer, keep=keep, head_only=head_only, chunked=chunked)
            if not keep or self._over:
                return

    async def _receive(self, first: bytes) -> bool:
        """Read until a request is complete. Returns False if the connection must be closed."""
        parser = self._parser
        with trio.move_on_after(self._limits.request_seconds):
            try:
                parser.feed(first)
                while not parser.ready:
                    if parser.wants_continue:
                        parser.wants_continue = False
                        await self._stream.send_all(CONTINUE)
                    if data := await self._stream.receive_some(RECEIVE_BYTES):
                        parser.feed(data)
                    elif parser.begun:
                        raise BadRequest(400, "the request is incomplete")
                    else:
                        return False
                return True
            except BadRequest as error:
                await self._refuse(error)
        return False

    async def _refuse(self, error: BadRequest) -> None:
        text = error.message.removeprefix(f"{error.status} ").lower()
        await self._write(Answer(error.status, text.encode()), keep=False)
        if error.status in (413, 431):
            # Many clients read only when they have sent all. Closing before that would reset the
            # connection, and they would never see the refusal.
            with trio.move_on_after(LINGER_SECONDS) as silence:
                while await self._stream.receive_some(RECEIVE_BYTES):
                    silence.deadline = trio.current_time() + LINGER_SECONDS

    async def _hand_over(self, answer: Upgrade) -> None:
        lines = [b"HTTP/1.1 101 Switching Protocols"]
        lines += [b"%b: %b" % header for header in answer.headers]
        try:
            await self._stream.send_all(b"\r\n".join([*lines, b"", b""]))
        except BaseException:
            if answer.abandon is not None:
                with trio.CancelScope(shield=True):
                    await answer.abandon()
            raise
        await answer.run(self._stream, self._parser.upgraded or b"")

    async def _write(
        self, answer: Answer, *, keep: bool, head_only: bool = False, chunked: bool = True
    ) -> None:
        head = [
            f"HTTP/1.1 {answer.status} {HTTPStatus(answer.status).phrase}",
            f"Content-Type: {answer.content_type}",
            f"Connection: {'keep-alive' if keep else 'close'}",
            *answer.headers,
        ]
        if isinstance(answer.body, bytes):
            head.append(f"Content-Length: {len(answer.body)}")
            body = b"" if head_only else answer.body
            await self._stream.send_all("\r\n".join([*head, "", ""]).encode() + body)
            return
        if chunked:
            head.append("Transfer-Encoding: chunked")
        async with aclosing(answer.body) as pieces:
            await self._stream.send_all("\r\n".join([*head, "", ""]).encode())
            if head_only:
                return
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._watch_hangup, nursery.cancel_scope)
                async for piece in pieces:
                    if piece:
                        data = b"%x\r\n%b\r\n" % (len(piece), piece) if chunked else piece
                        await self._stream.send_all(data)
                if chunked:
                    await self._stream.send_all(b"0\r\n\r\n")
                nursery.cancel_scope.cancel()

    async def _watch_hangup(self, scope: trio.CancelScope) -> None:
        """Cancel a streaming response if the client disconnects, as following a log may never end.

        Requests that arrive meanwhile are handled after this response.
        """
        parser = self._parser
        with suppress(*STREAM_ERRORS, BadRequest):
            while data := await self._stream.receive_some(RECEIVE_BYTES):
                before = parser.upgraded
                parser.feed(data)
                if parser.upgraded is not before or len(parser.ready) > PIPELINED_MAX:
                    break
        self._over = True
        scope.cancel()


def identity_of(stream: TlsStream | trio.SSLStream[trio.abc.Stream]) -> Identity | None:
    """The identity in the peer's verified certificate; None without one."""
    certificate = stream.getpeercert()
    if not certificate:
        return None
    fields = [pair for group in certificate.get("subject", ()) for pair in group]
    user = next((text for key, text in reversed(fields) if key == "commonName"), "")
    return Identity(user, tuple(text for key, text in fields if key == "organizationName"))


async def serve_stream(
    stream: trio.abc.Stream, handler: Handler, limits: Limits, first: bytes = b""
) -> None:
    """Serve one connection, of which `first` has been read. The caller closes it."""
    try:
        await _Connection(stream, handler, None, limits).serve(first)
    except* STREAM_ERRORS as group:
        log.debug("connection ended: %r", group.exceptions[0])


async def serve(
    listener: Listener,
    handler: Handler,
    tls: ssl.SSLContext | None = None,
    *,
    limits: Limits = KEEP_ALIVE,
    guard: Callable[[], AbstractContextManager[object]] = nullcontext,
) -> None:
    """Serve connections until the listener is closed; then all of them are closed, too.

    `tls` None: plain HTTP, without identities. `guard` surrounds each connection, and may catch the
    handler's errors, which otherwise end the server.
    """
    slots = trio.Semaphore(limits.connections)

    async def serve_one(stream: trio.abc.Stream) -> None:
        identity: Identity | None = None
        try:
            if tls is not None:
                secured = TlsStream(stream, current(tls))
                with trio.fail_after(HANDSHAKE_SECONDS):
                    await secured.do_handshake()
                identity = identity_of(secured)
                stream = secured
            with guard():
                await _Connection(stream, handler, identity, limits).serve()
        except* (trio.TooSlowError, *STREAM_ERRORS) as group:
            log.debug("connection ended: %r", group.exceptions[0])
        finally:
            slots.release()
            with trio.CancelScope(shield=True):
                await trio.aclose_forcefully(stream)

    async with trio.open_nursery() as nursery:
        while True:
            await slots.acquire()
            try:
                nursery.start_soon(serve_one, await listener.accept())
            except trio.ClosedResourceError:
                nursery.cancel_scope.cancel()
                return
            except OSError as error:  # no file descriptors left, for example
                slots.release()
                log.warning("accept failed: %s", error)
                await trio.sleep(0.1)
