"""The client side of an HTTP/1.1 connection, over any trio stream.

Handles the framing, and knows whether a failed request may have reached the server. One request at
a time. It never retries, and does not interpret bodies.
"""

from __future__ import annotations

import math
import re
from collections import deque
from collections.abc import Sequence
from typing import NamedTuple
from urllib.parse import quote

import httptools
import trio

from raftkv.base.host import Address

HEAD_BYTES_MAX = 1024 * 1024
"""The limit on a response's headers, or its trailers. The parser itself has none."""
RECEIVE_BYTES = 64 * 1024
IDLE_SECONDS_MAX = 25.0
"""Less than the shortest idle timeout of servers, so that they rarely close a reused connection."""
UNPRINTABLE = re.compile(r"[^!-~]+")
SINGLE_VALUED = frozenset(
    (
        "content-length",
        "content-range",
        "content-type",
        "date",
        "location",
        "retry-after",
        "set-cookie",
    )
)
"""Headers that have a single value. If one is repeated anyway, the last counts."""
STREAM_ERRORS = (trio.BrokenResourceError, trio.ClosedResourceError, OSError)


class ConnectionLost(Exception):
    """Raised when the stream fails. If `sent` is true, the request may have been executed."""

    def __init__(self, reason: str, *, sent: bool) -> None:
        super().__init__(reason)
        self.sent = sent


class ResponseHead(NamedTuple):
    """Status and headers (lower-case names; the values of a repeated one joined with commas)."""

    status: int
    headers: dict[str, str]


class Response(NamedTuple):
    """A complete response."""

    status: int
    headers: dict[str, str]
    body: bytes


def request_line(method: str, target: str) -> str:
    """The first line of a request. Characters that it must not contain are percent-encoded."""
    return f"{method} {UNPRINTABLE.sub(lambda found: quote(found[0]), target)} HTTP/1.1"


def encode_request(
    method: str,
    target: str,
    host: str,
    headers: Sequence[tuple[str, str]],
    body: bytes | None,
) -> bytes:
    """Encode a request. `target` is the percent-encoded path and query.

    Whatever the arguments contain, the result is one request with these headers.
    """
    lines = [request_line(method, target), f"Host: {host}"]
    lines += [f"{name}: {value}" for name, value in headers]
    if body is not None:
        lines.append(f"Content-Length: {len(body)}")
    unbroken = [line.replace("\r", " ").replace("\n", " ") for line in lines]
    head = "\r\n".join(unbroken).encode() + b"\r\n\r\n"
    return head + body if body else head


def response_parser(callbacks: object) -> httptools.HttpResponseParser:
    """Create a response parser that is as lenient as other Kubernetes clients.

    Some servers end lines with a bare line feed.
    """
    parser = httptools.HttpResponseParser(callbacks)
    parser.set_dangerous_leniencies(lenient_headers=True, lenient_optional_cr_before_lf=True)
    return parser


class Connection:
    """A connection for consecutive requests.

    `reusable`: after a complete response, whether another request can be sent. `lost`: the stream
    has failed or ended. After any exception the connection must be closed.
    """

    def __init__(self, stream: trio.abc.Stream, address: Address) -> None:
        self.address = address
        self.heard_at = -math.inf
        """When it last received a part of a response."""
        self._stream = stream
        self._parser = response_parser(self)
        self._chunks: deque[bytes] = deque()
        self._headers: dict[str, str] = {}
        self._head: ResponseHead | None = None
        self._head_bytes = 0
        self._complete = True
        self._keep_alive = False
        self._aborted = ""
        self.closed = False
        self.lost = False

    @property
    def stream(self) -> trio.abc.Stream:
        """The underlying stream, for a request that changes the protocol."""
        return self._stream

    @property
    def busy(self) -> bool:
        """Whether a response, or more of one, is due."""
        return not self._complete and not self.closed

    @property
    def reusable(self) -> bool:
        return self._complete and not self.closed and not self.lost and self._keep_alive

    def is_fresh(self) -> bool:
        """Whether an idle connection can be expected to carry another request."""
        idle_seconds = trio.current_time() - self.heard_at
        return self.reusable and idle_seconds < IDLE_SECONDS_MAX and not self.looks_closed()

    def looks_closed(self) -> bool:
        """Whether an idle connection has data to read, most likely because the server has closed
        it.

        Works only for real sockets; simulated streams return False.
        """
        inner = getattr(self._stream, "transport_stream", self._stream)
        sock = getattr(inner, "socket", None)
        return sock is not None and bool(sock.is_readable())

    async def request(self, data: bytes) -> ResponseHead:
        """Send an encoded request and return the response's head.

        Raises ConnectionLost.
        """
        assert self._complete, "a response is still being read"
        self._complete = False
        self._head, self._head_bytes = None, 0
        self._headers = {}
        self._chunks.clear()
        try:
            await self._stream.send_all(data)
        except STREAM_ERRORS as error:
            # A request whose last byte was not sent cannot have been executed.
            raise self._lose(f"send: {error!r}", sent=False) from error
        return await self._read_head()

    async def receive(self) -> bytes:
        """The next chunk of the body; b"" at its end. Raises ConnectionLost."""
        while not self._chunks and not self._complete:
            await self._feed()
        if not self._chunks:
            return b""
        data = b"".join(self._chunks) if len(self._chunks) > 1 else self._chunks[0]
        self._chunks.clear()
        return data

    async def receive_all(self) -> bytes:
        """The rest of the body. Raises ConnectionLost."""
        while not self._complete:
            await self._feed()
        data = b"".join(self._chunks)
        self._chunks.clear()
        return data

    async def aclose(self) -> None:
        """Close immediately, without flushing or reading the rest of a response."""
        if not self.closed:
            self.closed = True
            await trio.aclose_forcefully(self._stream)

    async def abort(self, reason: str) -> None:
        """Close it from another task. The task that uses it gets ConnectionLost."""
        self._aborted = reason
        await self.aclose()

    async def _read_head(self) -> ResponseHead:
        while self._head is None:
            await self._feed()
        return self._head

    async def _feed(self) -> None:
        try:
            data = await self._stream.receive_some(RECEIVE_BYTES)
        except STREAM_ERRORS as error:
            raise self._lose(f"receive: {error!r}", sent=True) from error
        if not data:
            self._end_of_stream()
            return
        self.heard_at = trio.current_time()
        if self._head_bytes > HEAD_BYTES_MAX:
            raise self._lose("the answer's headers are too large", sent=True)
        self._head_bytes += len(data)
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserUpgrade as error:
            raise self._lose(
                "the server switched protocols without a request", sent=True
            ) from error
        except httptools.HttpParserError as error:
            raise self._lose(f"not HTTP: {error}", sent=True) from error

    def _end_of_stream(self) -> None:
        framed = "content-length" in self._headers or "transfer-encoding" in self._headers
        if self._head is None or framed:
            raise self._lose("the server closed the connection", sent=True)
        self.lost = True  # the body ended with the connection: it is complete, but cannot be reused
        self._complete = True

    def _lose(self, reason: str, *, sent: bool) -> ConnectionLost:
        self.lost = True
        return ConnectionLost(self._aborted or reason, sent=sent)

    # Called by the parser.

    def on_header(self, name: bytes, value: bytes) -> None:
        key = name.decode("latin-1").lower()
        text = value.decode("latin-1")
        before = self._headers.get(key, text)
        self._headers[key] = text if before == text or key in SINGLE_VALUED else f"{before}, {text}"

    def on_headers_complete(self) -> None:
        status = self._parser.get_status_code()
        if status >= 200:
            self._head = ResponseHead(status, self._headers)
        else:
            self._headers = {}

    def on_body(self, data: bytes) -> None:
        self._head_bytes = 0
        self._chunks.append(data)

    def on_message_complete(self) -> None:
        if self._head is not None:
            self._complete = True
            # The parser only knows it during this callback.
            self._keep_alive = bool(self._parser.should_keep_alive())
