"""Converts between HTTP/2's header fields and the API server's requests and responses. Pure.

HPACK can carry any bytes, and proxied requests are written out again as HTTP/1.1. A line break or
an upper-case name could thus smuggle `X-Remote-User` to an aggregated API, so both are rejected.
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Final
from urllib.parse import unquote

import httptools

from raftkv.base.grpc.header_decoder import Field
from raftkv.base.grpc.http2 import encode_header
from raftkv.base.http.parser import HEADER_NAMES_MAX, TOO_LARGE, BadRequest

CONTINUE: Final = encode_header(b":status", b"100")
FIELD_OVERHEAD_BYTES: Final = 128
_NAME: Final = re.compile(rb"[a-z0-9!#$%&'*+.^_`|~-]+")
_METHOD: Final = re.compile(rb"[A-Z-]+")
_TARGET: Final = re.compile(rb"(/[^\x00- ?#\x7f]*|\*)(?:\?([^\x00- #\x7f]*))?")
_REQUIRED: Final = frozenset((b":method", b":scheme", b":path"))
_OF_HTTP1: Final = frozenset(
    (b"connection", b"keep-alive", b"proxy-connection", b"transfer-encoding", b"upgrade")
)
_NO_CACHE: Final = encode_header(b"cache-control", b"no-cache, private")
_NUL, _LF, _CR = b"\0\n\r"


class RequestHead(dict[bytes, bytes]):
    """A request's headers as HTTP/1.1 would have them, with the pseudo-headers as attributes.

    `length` is the announced size of the body, and `size` estimates the memory of the head.
    If there is a `problem`, the request must be refused.
    """

    __slots__ = ("length", "method", "path", "problem", "query", "repeated", "size")

    def __init__(self, fields: list[Field]) -> None:
        self.update(fields)
        self.method = self.path = self.query = ""
        self.length: int | None = None
        self.repeated: dict[bytes, list[bytes]] = {}
        self.problem: BadRequest | None = None
        self.size = FIELD_OVERHEAD_BYTES * len(fields)
        try:
            if len(self) < len(fields):
                self._join_repeated(fields)
            self._parse()
        except BadRequest as error:
            self.problem = BadRequest(error.status, error.message)  # without the frames' memory
            self.clear()
            self.repeated.clear()

    def _join_repeated(self, fields: list[Field]) -> None:
        values: dict[bytes, list[bytes]] = {}
        for name, value in fields:
            values.setdefault(name, []).append(value)
        self.repeated = {name: each for name, each in values.items() if len(each) > 1}
        for name, each in self.repeated.items():
            if name.startswith(b":"):
                raise _malformed("a pseudo-header is repeated")
            self[name] = (b"; " if name == b"cookie" else b", ").join(each)

    def _parse(self) -> None:
        values = b"".join(self.values())
        self.size += _checked_size(*self) + len(values)
        if _NUL in values or _LF in values or _CR in values:
            raise _malformed("a header contains a line break or NUL")
        self.method = _method(self.pop(b":method"))
        target = _TARGET.fullmatch(self.pop(b":path"))
        if target is None:
            raise _malformed("invalid :path")
        path = target[1].decode("latin-1")
        self.query = (target[2] or b"").decode("latin-1")
        self.path = unquote(path) if "%" in path else path
        del self[b":scheme"]
        if authority := self.pop(b":authority", b""):
            self[b"host"] = authority
        if (length := self.get(b"content-length")) is not None:
            if not length.isdigit() or len(length) > 19:
                raise _malformed("invalid Content-Length")
            self.length = int(length)
        if b"expect" in self and self[b"expect"].lower() != b"100-continue":
            raise BadRequest(417, "417 Expectation Failed")


def _malformed(reason: str) -> BadRequest:
    return BadRequest(400, f"400 Bad Request: {reason}")


@lru_cache(maxsize=64)
def _checked_size(*names: bytes) -> int:
    """Return the total size of a request's header names. Raises BadRequest for invalid ones."""
    if len(names) > HEADER_NAMES_MAX:
        raise BadRequest(431, TOO_LARGE)
    count = sum(name.startswith(b":") for name in names)
    if set(names[:count]) - {b":authority"} != _REQUIRED:
        raise _malformed("a request must begin with :method, :scheme and :path")
    for name in names[count:]:
        if name in _OF_HTTP1:
            raise _malformed(f"the header {name.decode()} needs HTTP/1.1")
        if not _NAME.fullmatch(name):
            raise _malformed("a header name is invalid or not in lower case")
    return sum(map(len, names))


@lru_cache(maxsize=64)
def _method(name: bytes) -> str:
    """Accept the same methods as over HTTP/1.1. Metrics are labelled with them."""
    try:
        httptools.HttpRequestParser(None).feed_data(name + b" /")
    except httptools.HttpParserError:
        raise _malformed("unknown :method") from None
    if not _METHOD.fullmatch(name):
        raise _malformed("invalid :method")
    return name.decode()


def response_head(
    status: int, content_type: bytes, headers: tuple[Field, ...], length: int | None
) -> bytes:
    """Encode a response's header block. Like `message.head`, but for HTTP/2."""
    block = _first_fields(status, content_type) + b"".join(map(_field, headers))
    if block.find(b"\0\x0dcache-control") < 0:
        block += _NO_CACHE
    return block if length is None else block + encode_header(b"content-length", b"%d" % length)


@lru_cache(maxsize=64)
def _first_fields(status: int, content_type: bytes) -> bytes:
    block = encode_header(b":status", b"%d" % status)
    return block + _field((b"content-type", content_type)) if content_type else block


@lru_cache(maxsize=64)
def _field(field: Field) -> bytes:
    name = field[0].lower()
    return b"" if name in _OF_HTTP1 else encode_header(name, field[1].strip())


@lru_cache(maxsize=1)  # The watchers of a group get the same bytes, one after the other.
def unchunked(framed: bytes) -> bytes:
    """Return the data in a sequence of complete HTTP/1.1 chunks."""
    pieces, at = [], 0
    while at < len(framed):
        start = framed.index(b"\n", at) + 1
        end = start + int(framed[at:start], 16)
        pieces.append(framed[start:end])
        at = end + 2
    return b"".join(pieces)
