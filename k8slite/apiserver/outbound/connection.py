"""A connection to a backend (kubelet, pod or service) for one request.

Owns the connection until it is detached or closed. The response's head is parsed, and its body is
passed on as it arrives, buffering at most twice READ_BYTES.
"""

from __future__ import annotations

import ssl
from collections.abc import Iterable

import httptools
import trio

from k8slite.api.status import ApiError
from k8slite.streaming.bytes import ByteStream, receive_batch, why
from raftkv.base.host import Address
from raftkv.base.http.client import HEAD_BYTES_MAX, request_line, response_parser
from raftkv.base.tls import TlsStream

READ_BYTES = 128 * 1024
Header = tuple[bytes, bytes]


class Backend:
    """A single-request connection to a backend, created by `open_backend`.

    Call `request` once, then read the body or use `byte_stream`.
    """

    def __init__(self, stream: trio.abc.Stream, address: Address) -> None:
        self.address = address
        self.status = 0
        self.headers: list[Header] = []
        self.is_complete = False
        self._stream = stream
        self._parser = response_parser(self)
        self._parts: list[bytes] = []
        self._has_head = False
        self._head_bytes = 0
        self._early = b""

    # callbacks of httptools

    def on_message_begin(self) -> None:
        self.headers = []

    def on_header(self, name: bytes, value: bytes) -> None:
        self.headers.append((name, value))

    def on_headers_complete(self) -> None:
        self.status = self._parser.get_status_code()
        self._has_head = self.status == 101 or self.status >= 200

    def on_body(self, body: bytes) -> None:
        self._head_bytes = 0
        self._parts.append(body)

    def on_message_complete(self) -> None:
        self.is_complete = self._has_head

    def header(self, name: bytes) -> bytes:
        """Return the last value of a response header (lower-case name), or b"" if absent."""
        return next((v for n, v in reversed(self.headers) if n.lower() == name), b"")

    async def request(
        self, method: str, target: str, headers: Iterable[Header], body: bytes = b""
    ) -> None:
        """Send the request and read the response's head. Raises an error in BROKEN."""
        lines = [request_line(method, target).encode()]
        lines += [b" ".join((b"%b: %b" % header).splitlines()) for header in headers]
        await self._stream.send_all(b"\r\n".join([*lines, b"", b""]) + body)
        while not self._has_head:
            if not await self.read():
                raise trio.BrokenResourceError("the connection was closed before the answer")

    def take(self) -> bytes:
        """Return the body received since the last call."""
        data = b"".join(self._parts)
        self._parts.clear()
        return data

    async def read(self) -> bool:
        """Receive more of the response, and return False at its end. Raises an error in BROKEN."""
        data = await receive_batch(self._stream, READ_BYTES, merge=True)
        self._head_bytes += len(data)
        if self._head_bytes > HEAD_BYTES_MAX:
            raise trio.BrokenResourceError("the answer's headers are too large")
        if not data and not (self.header(b"content-length") or self.header(b"transfer-encoding")):
            self.is_complete = self._has_head  # such a body ends with the connection
        if data:
            try:
                self._parser.feed_data(data)
            except httptools.HttpParserUpgrade as upgrade:
                self._early = data[upgrade.args[0] :]
            except httptools.HttpParserError as error:
                raise trio.BrokenResourceError("the answer is not HTTP") from error
        return bool(data)

    async def read_rest(self, bytes_max: int) -> bytes:
        """Return the rest of the body, up to this size. Raises an error in BROKEN."""
        parts: list[bytes] = []
        size = 0
        while size < bytes_max:
            data = self.take()
            parts.append(data)
            size += len(data)
            if self.is_complete or not await self.read():
                parts.append(self.take())
                break
        return b"".join(parts)[:bytes_max]

    def detach(self) -> trio.abc.Stream:
        """Return the raw stream after a 101 response, if the server has not sent any data yet."""
        return self._stream

    def byte_stream(self) -> ByteStream:
        """Return the connection after an upgrade."""
        return ByteStream.over(self._stream, self._early)

    async def aclose(self) -> None:
        """Close immediately."""
        await trio.aclose_forcefully(self._stream)


async def secured(stream: trio.abc.Stream, address: Address, tls: ssl.SSLContext | None) -> Backend:
    """Use an existing connection, with TLS if given. Raises an error in BROKEN."""
    if tls is None:
        return Backend(stream, address)
    secure = TlsStream(stream, tls, address.host)
    await secure.do_handshake()
    return Backend(secure, address)


def unreachable(address: Address, error: BaseException) -> ApiError:
    """Return the error for a backend that cannot be reached or has disconnected."""
    reason = "i/o timeout" if isinstance(error, trio.TooSlowError) else why(error)
    message = f"error trying to reach service: dial tcp {address}: {reason}"
    return ApiError(503, "ServiceUnavailable", message, {})
