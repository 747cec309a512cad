"""Parses HTTP/1.1 requests with httptools.

Pure: no I/O. Feed it data as it arrives; complete requests are in `ready`, in order. Limits the
size of head and body, and thereby the memory that a client can use.

httptools skips the body of a request that asks for an upgrade. Such an upgrade is declined here
(RFC 9110, 7.8): the request is parsed again without it, so that it is ready only with its body.
"""

from __future__ import annotations

from collections import deque
from typing import Generic, TypeVar

import httptools

HEAD_BYTES_MAX = 256 * 1024
HEADER_NAMES_MAX = 200
PIPELINE_MAX = 64
TOO_LARGE = "431 Request Header Fields Too Large"
CONTINUE = b"HTTP/1.1 100 Continue\r\n\r\n"
R = TypeVar("R")


class BadRequest(Exception):
    """The connection must be closed after this error.

    `status`: 400 (invalid HTTP), 413 (body too large), 417 (unknown expectation), 429 (no memory
    for it), 431 (head too large) or 501 (unknown transfer coding).
    """

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status
        self.message = message


class Parser(Generic[R]):
    """The parser of one connection. A subclass makes the requests of its server in `_request`.

    `keep_alive`: whether another request may follow. `wants_continue`: whether the client waits for
    `CONTINUE`. `upgraded`: the data after a request for an upgrade, once there was one.
    """

    def __init__(self, body_bytes_max: int, head_bytes_max: int = HEAD_BYTES_MAX) -> None:
        self.ready: deque[R] = deque()
        self.begun = False
        """Whether a request has begun and is incomplete."""
        self.keep_alive = True
        self.wants_continue = False
        self.upgraded: bytes | None = None
        self._head_bytes_max = head_bytes_max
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
        self._in_body = False
        self._declined = b""
        """The head of a request that is to be parsed again, without its upgrade."""

    def _request(self, method: str, body: bytes) -> R:
        """The request that is complete now, with `_url`, `_headers` and `_repeated`."""
        raise NotImplementedError

    def close(self) -> None:
        """Free the memory now. The parser is part of a cycle, and garbage is collected rarely."""
        self.ready.clear()
        self._body.clear()
        del self._parser

    def feed(self, data: bytes | bytearray) -> None:
        """Parse data of the connection. After BadRequest, `ready` must not be used any more."""
        # httptools collects a header line without any callback, however long it gets.
        self._unfinished_bytes += len(data)
        while data and self.upgraded is None:
            try:
                self._parser.feed_data(data)
                break
            except httptools.HttpParserUpgrade as upgrade:
                rest = bytes(data[upgrade.args[0] :])
            except httptools.HttpParserError as error:
                raise self._problem or BadRequest(400, "400 Bad Request") from error
            if self._declined:
                data, self._declined = self._declined + rest, b""
                self._parser = httptools.HttpRequestParser(self)
            else:
                self.upgraded = rest
        if self._unfinished_bytes > self._head_bytes_max:
            self._refuse(431, TOO_LARGE)
        if self._problem is not None:
            raise self._problem
        if len(self.ready) > PIPELINE_MAX:
            raise BadRequest(400, "too many pipelined requests")

    # callbacks of httptools

    def on_message_begin(self) -> None:
        self.begun, self._in_body = True, False
        self._url = b""
        self._headers = {}
        self._repeated = {}
        self._body_bytes = 0
        self._head_bytes = 0

    def on_url(self, url: bytes) -> None:
        self._url += url

    def on_header(self, name: bytes, value: bytes) -> None:
        if self._in_body:  # A trailer must not count as a header.
            return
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
        headers, self._in_body = self._headers, True
        if self._head_bytes + len(self._url) > self._head_bytes_max:
            self._refuse(431, TOO_LARGE)
        length = int(headers.get(b"content-length", 0))
        if length > self._body_bytes_max:
            self._refuse(413, f"Request entity too large: limit is {self._body_bytes_max}")
        coding = headers.get(b"transfer-encoding")
        if coding is not None and coding.strip().lower() != b"chunked":
            self._refuse(501, "Unsupported transfer encoding")
        if expected := headers.get(b"expect"):
            if expected.strip().lower() != b"100-continue":
                self._refuse(417, "417 Expectation Failed")
            self.wants_continue = self._parser.get_http_version() != "1.0"
        if (length or coding) and self._parser.should_upgrade():
            if self._parser.get_method() == b"CONNECT":
                self._refuse(400, "CONNECT has no body")
            else:
                self._declined = self._head_without_upgrade()

    def on_body(self, body: bytes) -> None:
        self.wants_continue = False
        self._unfinished_bytes = 0
        self._body_bytes += len(body)
        if self._body_bytes > self._body_bytes_max:
            self._refuse(413, f"Request entity too large: limit is {self._body_bytes_max}")
        else:
            self._body.append(body)

    def on_message_complete(self) -> None:
        if self._declined:
            return
        self.begun = False
        self.wants_continue = False
        self._unfinished_bytes = 0
        self.keep_alive = self._parser.should_keep_alive()
        self.ready.append(self._request(self._parser.get_method().decode(), b"".join(self._body)))
        self._body.clear()

    def _head_without_upgrade(self) -> bytes:
        parser = self._parser
        version = parser.get_http_version().encode()
        lines = [b"%b %b HTTP/%b" % (parser.get_method(), self._url, version)]
        for name, joined in self._headers.items():
            if name not in (b"upgrade", b"connection", b"proxy-connection"):
                lines += (b"%b: %b" % (name, value) for value in self._repeated.get(name, [joined]))
        if not parser.should_keep_alive():
            lines.append(b"connection: close")
        return b"\r\n".join([*lines, b"", b""])

    def _refuse(self, status: int, message: str) -> None:
        if self._problem is None:
            self._problem = BadRequest(status, message)
