"""The HTTP requests and responses that handlers work with, and the encoding of response heads.

No I/O: see `connection`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from functools import lru_cache
from typing import NamedTuple, Protocol
from urllib.parse import parse_qsl

import orjson
import trio

from k8slite.api.meta import Obj
from k8slite.apiserver.http.audit_decision import Decision
from k8slite.apiserver.user import User
from raftkv.base.host import Address
from raftkv.base.tls import TlsStream

REASONS: dict[int, bytes] = {
    100: b"Continue",
    101: b"Switching Protocols",
    200: b"OK",
    201: b"Created",
    202: b"Accepted",
    204: b"No Content",
    301: b"Moved Permanently",
    304: b"Not Modified",
    400: b"Bad Request",
    401: b"Unauthorized",
    403: b"Forbidden",
    404: b"Not Found",
    405: b"Method Not Allowed",
    406: b"Not Acceptable",
    409: b"Conflict",
    410: b"Gone",
    413: b"Request Entity Too Large",
    415: b"Unsupported Media Type",
    422: b"Unprocessable Entity",
    429: b"Too Many Requests",
    431: b"Request Header Fields Too Large",
    500: b"Internal Server Error",
    501: b"Not Implemented",
    502: b"Bad Gateway",
    503: b"Service Unavailable",
    504: b"Gateway Timeout",
}


class Peer(NamedTuple):
    """The peer: its address and, with TLS, its verified client certificate (DER)."""

    address: Address | None
    certificate: bytes | None


class AuditRecord(Protocol):
    """What the steps of a request add to its audit events (see `audit/record.py`)."""

    decision: Decision

    def as_user(self, user: User, constraint: str) -> None: ...

    def name_object(self, name: str) -> None: ...

    def decoded(self, obj: Obj) -> None: ...

    def annotate(self, key: str, value: str) -> None: ...


_NONE: Mapping[bytes, list[bytes]] = {}


class Request:
    """One request with its complete body. Header names are lower case.

    `received_at` is in seconds since 1970. `audit` is set if the request is audited. `answer_type`
    is the negotiated media type, if it is not JSON. `seconds` is the client's timeout, 0 if there
    is none. The values of a repeated header are joined by commas in `headers`, and separate in
    `repeated`. A client that gives up may cancel the handler, unless `outlives_client` is set.
    """

    __slots__ = (
        "_query", "answer_type", "audit", "body", "headers", "impersonator", "method",
        "outlives_client", "path", "peer", "query_string", "received_at", "repeated", "seconds",
    )  # fmt: skip

    def __init__(
        self,
        method: str,
        path: str,
        query_string: str,
        headers: Mapping[bytes, bytes],
        body: bytes,
        peer: Peer,
        repeated: Mapping[bytes, list[bytes]] = _NONE,
    ) -> None:
        self.method = method
        self.path = path
        self.query_string = query_string
        self.headers = headers
        self.repeated = repeated
        self.body = body
        self.peer = peer
        self._query: dict[str, list[str]] | None = None
        self.audit: AuditRecord | None = None
        self.impersonator: User | None = None
        """The authenticated user, if the request acts as another."""
        self.received_at = 0.0
        self.answer_type = ""
        self.seconds = 0.0
        self.outlives_client = False

    def header(self, name: bytes) -> str:
        """Return a header's value as text, empty if absent."""
        return self.headers.get(name, b"").decode("latin-1")

    def values(self, name: bytes) -> tuple[str, ...]:
        """Return all values of a repeated header."""
        sent = self.repeated.get(name) or (self.headers.get(name),)
        return tuple(value.decode("latin-1") for value in sent if value is not None)

    @property
    def query(self) -> dict[str, list[str]]:
        """All parameters, each with its values in order."""
        if self._query is None:
            query: dict[str, list[str]] = {}
            if self.query_string:
                for key, value in parse_qsl(self.query_string, keep_blank_values=True):
                    query.setdefault(key, []).append(value)
            self._query = query
        return self._query

    def param(self, name: str) -> str:
        """Return a parameter's first value, empty if absent."""
        if not self.query_string:
            return ""
        values = self.query.get(name)
        return values[0] if values else ""


class Response:
    """A complete response. `tail` is sent after the body, which saves copying a large body."""

    __slots__ = ("body", "content_type", "headers", "status", "tail")

    def __init__(
        self,
        status: int,
        body: bytes,
        content_type: bytes = b"application/json",
        headers: tuple[tuple[bytes, bytes], ...] = (),
        tail: bytes = b"",
    ) -> None:
        self.status = status
        self.body = body
        self.content_type = content_type
        self.headers = headers
        self.tail = tail


class Writer(Protocol):
    """Writes the body of a streamed response."""

    def send_now(self, framed: bytes) -> bytes | None:
        """Write without blocking. Returns None if all was written, else the argument for `send`."""
        ...

    async def send(self, framed: bytes) -> None:
        """Write bytes that already are HTTP chunks (see `chunk`)."""
        ...


class StreamResponse:
    """A response whose body is produced while it is sent, in HTTP chunks.

    The body ends when `run` returns. `run` is cancelled when the client disconnects. `abandon` is
    called instead if that happened before `run` started. `endless` responses are not waited for at
    shutdown.
    """

    __slots__ = ("abandon", "content_type", "endless", "headers", "run", "status")

    def __init__(
        self,
        status: int,
        run: Callable[[Writer], Awaitable[None]],
        content_type: bytes = b"application/json",
        headers: tuple[tuple[bytes, bytes], ...] = (),
        abandon: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        self.abandon = abandon
        self.endless = False
        self.status = status
        self.run = run
        self.content_type = content_type
        self.headers = headers


class UpgradeResponse:
    """A 101 response. Afterwards `run` owns the raw connection.

    `run(receive, send)`: receive() returns bytes, empty at the end; send(data) writes. `abandon` is
    called instead if the client disconnected before.
    """

    __slots__ = ("abandon", "headers", "run")

    def __init__(
        self,
        run: Callable[
            [Callable[[], Awaitable[bytes]], Callable[[bytes], Awaitable[None]]], Awaitable[None]
        ],
        headers: tuple[tuple[bytes, bytes], ...],
        abandon: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        self.run = run
        self.headers = headers
        self.abandon = abandon


Handler = Callable[[Request], Awaitable[Response | StreamResponse | UpgradeResponse]]


def chunk(data: bytes) -> bytes:
    """Encode data as one HTTP/1.1 chunk."""
    return b"%x\r\n%b\r\n" % (len(data), data)


def head(
    status: int,
    content_type: bytes,
    headers: tuple[tuple[bytes, bytes], ...],
    length: int | None,
    *,
    close: bool,
) -> bytes:
    """Encode the status line and headers of a response.

    A `length` of None selects chunked encoding, and an empty `content_type` means no body.
    """
    given = b"\r\n".join([_first_lines(status, content_type, close), *map(b": ".join, headers)])
    if given.find(b"\nCache-Control: ") < 0:
        given += b"\r\nCache-Control: no-cache, private"
    if length is None:
        return given + b"\r\nTransfer-Encoding: chunked\r\n\r\n"
    return b"%b\r\nContent-Length: %d\r\n\r\n" % (given, length)


@lru_cache(maxsize=64)
def _first_lines(status: int, content_type: bytes, close: bool) -> bytes:
    lines = [b"HTTP/1.1 %d %b" % (status, REASONS.get(status, b"Status"))]
    if content_type:
        lines.append(b"Content-Type: " + content_type)
    if close:
        lines.append(b"Connection: close")
    return b"\r\n".join(lines)


def json_response(
    status: int, obj: object, headers: tuple[tuple[bytes, bytes], ...] = ()
) -> Response:
    """Return a response with an object as JSON."""
    return encoded(status, orjson.dumps(obj), headers)


def encoded(status: int, body: bytes, headers: tuple[tuple[bytes, bytes], ...] = ()) -> Response:
    """Return a response with JSON and a final newline, since some clients compare responses by
    bytes.
    """
    return Response(status, body, headers=headers, tail=b"\n")


def peer_of(stream: trio.abc.Stream, address: Address | None = None) -> Peer:
    """Return the peer of a stream after its handshake."""
    certificate: bytes | None = None
    if isinstance(stream, TlsStream):
        certificate = stream.certificate()
    return Peer(address, certificate)
