"""Parses HTTP/1.1 requests with httptools.

Pure: no I/O. Feed it data as it arrives; complete requests are in `ready`, in order. Limits the
size of head and body, and thereby the memory that a client can use.
"""

from __future__ import annotations

import re
from collections import deque
from urllib.parse import unquote

import httptools

from k8slite.apiserver.http.message import Peer, Request

__all__ = ["HEAD_BYTES_MAX", "BadRequest", "RequestParser"]

HEAD_BYTES_MAX = 256 * 1024
HEADER_NAMES_MAX = 200
PIPELINE_MAX = 64
TARGET_BYTES_MAX = 2048  # of a plain GET
TOO_LARGE = "431 Request Header Fields Too Large"
PLAIN_GET = re.compile(rb"GET (/[\w/.:-]*)(?:\?([\w%&+,.=-]*))?(?= )")


class BadRequest(Exception):
    """The connection must be closed after this error.

    `status`: 400 (invalid HTTP), 413 (body too large), 429 (no memory for it) or
    431 (head too large).
    """

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status
        self.message = message


class RequestParser:
    """The parser of one connection. `keep_alive`: whether another request may follow."""

    def __init__(self, peer: Peer, body_bytes_max: int) -> None:
        self.ready: deque[Request] = deque()
        self.begun = False
        """Whether a request has begun and is incomplete."""
        self.keep_alive = True
        self.wants_continue = False
        self.upgraded: bytes | None = None
        self._peer = peer
        self._body_bytes_max = body_bytes_max
        self._parser = httptools.HttpRequestParser(self)
        self._url = b""
        self._headers: dict[bytes, bytes] = {}
        self._repeated: dict[bytes, list[bytes]] = {}
        self._body: list[bytes] = []
        self._body_bytes = 0
        self._head_bytes = 0
        self._unfinished_bytes = 0
        self._problem: BadRequest | None = None
        self._known: tuple[bytes, dict[bytes, bytes], dict[bytes, list[bytes]]] | None = None
        """Of the last GET that arrived in one piece: the bytes after its target, its headers."""

    def feed(self, data: bytes | bytearray) -> None:
        """Parse data of the connection. After BadRequest the parser cannot be used any more."""
        data = bytes(data)
        between = self.keep_alive and not (self.begun or self.ready)
        plain = PLAIN_GET.match(data, 0, TARGET_BYTES_MAX) if between else None
        if plain is None:
            self._parse(data)
            return
        # Clients send the same headers again and again, and parsing takes a call for each.
        rest = data[plain.end() :]
        if self._known is not None and self._known[0] == rest:
            path, query = map(bytes.decode, plain.groups(b""))
            _, headers, repeated = self._known
            self.ready.append(Request("GET", path, query, headers, b"", self._peer, repeated))
            return
        self._parse(data)
        if len(self.ready) == 1 and not (self.begun or self._body_bytes) and self.upgraded is None:
            self._known = rest, self._headers, self._repeated

    def close(self) -> None:
        """Free the memory now. The parser is part of a cycle, and garbage is collected rarely."""
        self.ready.clear()
        self._body.clear()
        del self._parser

    def _parse(self, data: bytes) -> None:
        # httptools collects a header line without any callback, however long it gets.
        self._unfinished_bytes += len(data)
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserUpgrade as upgrade:
            self.upgraded = bytes(data[upgrade.args[0] :])
        except httptools.HttpParserError as error:
            raise self._problem or BadRequest(400, "400 Bad Request") from error
        if self._unfinished_bytes > HEAD_BYTES_MAX:
            self._refuse(431, TOO_LARGE)
        if self._problem is not None:
            raise self._problem
        if len(self.ready) > PIPELINE_MAX:
            raise BadRequest(400, "too many pipelined requests")

    # callbacks of httptools

    def on_message_begin(self) -> None:
        self.begun = True
        self._url = b""
        self._headers = {}
        self._repeated = {}
        self._body_bytes = 0
        self._head_bytes = 0

    def on_url(self, url: bytes) -> None:
        self._url += url

    def on_header(self, name: bytes, value: bytes) -> None:
        self._head_bytes += len(name) + len(value)
        name = name.lower()
        known = self._headers.get(name)
        if len(self._headers) >= HEADER_NAMES_MAX:
            self._refuse(431, TOO_LARGE)
        elif known is None:
            self._headers[name] = value
        else:
            self._headers[name] = known + b", " + value
            self._repeated.setdefault(name, [known]).append(value)

    def on_headers_complete(self) -> None:
        headers = self._headers
        if self._head_bytes + len(self._url) > HEAD_BYTES_MAX:
            self._refuse(431, TOO_LARGE)
        length = headers.get(b"content-length", b"")
        if length.isdigit() and int(length) > self._body_bytes_max:
            self._refuse(413, f"Request entity too large: limit is {self._body_bytes_max}")
        if b"expect" in headers:
            self.wants_continue = headers[b"expect"].lower() == b"100-continue"

    def on_body(self, body: bytes) -> None:
        self.wants_continue = False
        self._unfinished_bytes = 0
        self._body_bytes += len(body)
        if self._body_bytes > self._body_bytes_max:
            self._refuse(413, f"Request entity too large: limit is {self._body_bytes_max}")
        else:
            self._body.append(body)

    def on_message_complete(self) -> None:
        self.begun = False
        self.wants_continue = False
        self._unfinished_bytes = 0
        self.keep_alive = self._parser.should_keep_alive()
        target = httptools.parse_url(self._url)
        path = (target.path or b"/").decode("latin-1")
        self.ready.append(
            Request(
                self._parser.get_method().decode(),
                unquote(path) if "%" in path else path,
                (target.query or b"").decode("latin-1"),
                self._headers,
                b"".join(self._body),
                self._peer,
                self._repeated,
            )
        )
        self._body.clear()

    def _refuse(self, status: int, message: str) -> None:
        if self._problem is None:
            self._problem = BadRequest(status, message)
