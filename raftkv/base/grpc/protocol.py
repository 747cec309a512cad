"""The gRPC protocol above HTTP/2: message framing, and the status in trailers. Pure.

https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md
"""

from __future__ import annotations

import struct
from base64 import b64encode
from collections import deque
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple
from urllib.parse import quote, unquote

from google.protobuf.message import DecodeError

from raftkv.base.grpc.status import GrpcError, Status

Headers = list[tuple[bytes, bytes]]
Metadata = Sequence[tuple[str, str | bytes]]
"""Lower-case names; values of names that end in `-bin` are bytes."""

MESSAGE_BYTES_MAX: Final = 2 * 1024 * 1024
"""The largest request that a server accepts: etcd's largest, plus overhead."""
PREFIX: Final = struct.Struct(">BI")
MESSAGE_TEXT: Final = " !#$&'()*+,/:;=?@[]\"<>\\^`{|}"
"""Characters that are not escaped in grpc-message, besides letters and digits."""


HTTP_STATUS: Final = {
    "400": Status.INTERNAL,
    "401": Status.UNAUTHENTICATED,
    "403": Status.PERMISSION_DENIED,
    "404": Status.UNIMPLEMENTED,
    "429": Status.UNAVAILABLE,
    "502": Status.UNAVAILABLE,
    "503": Status.UNAVAILABLE,
    "504": Status.UNAVAILABLE,
}
"""The gRPC status for HTTP errors without one, for instance from a proxy."""


class NotSent(GrpcError):
    """The call was certainly not executed, so it can be retried."""


class Lost(GrpcError):
    """The connection or the stream ended before the server had sent a status."""


class Method(NamedTuple):
    """A method to call: its path, `/package.Service/Name`, and the class of its responses."""

    path: str
    answer: Any


def frame(message: Any) -> bytes:
    """Encode a message with its prefix, uncompressed."""
    return frame_bytes(message.SerializeToString())


def frame_bytes(data: bytes) -> bytes:
    """An encoded message with its prefix."""
    return PREFIX.pack(0, len(data)) + data


class Parts(deque[bytes]):
    """A large protobuf message, encoded as separate parts.

    Concatenating the parts gives the whole message's encoding, so a server can send them without
    joining them, and free each one once it is sent.
    """

    @property
    def size(self) -> int:
        return sum(map(len, self))

    def SerializeToString(self) -> bytes:  # the same interface as protobuf messages
        return b"".join(self)


def framed(message: Any) -> Parts:
    """A message or its `Parts`, with the prefix."""
    if not isinstance(message, Parts) or len(message) <= 2:
        return Parts([frame_bytes(message.SerializeToString())])
    message.appendleft(PREFIX.pack(0, message.size))
    return message


def decode(kind: Any, data: bytes) -> Any:
    """Decode a message of the class `kind`. Raises GrpcError."""
    try:
        return kind.FromString(data)
    except DecodeError as error:
        raise GrpcError(Status.INTERNAL, f"a message that cannot be read: {error}") from None


class MessageBuffer:
    """Collects data into complete messages of at most `bytes_max` bytes."""

    __slots__ = ("_buffer", "_bytes_max")

    def __init__(self, bytes_max: int) -> None:
        self._buffer = bytearray()
        self._bytes_max = bytes_max

    def __len__(self) -> int:
        return len(self._buffer)

    def add(self, data: bytes) -> list[bytes]:
        """Add data; return the messages that are now complete. Raises GrpcError."""
        self._buffer += data
        return split_messages(self._buffer, self._bytes_max)


def is_one_message(data: bytes) -> bool:
    size = len(data) - PREFIX.size
    return size >= 0 and PREFIX.unpack_from(data) == (0, size)


def split_messages(buffer: bytearray, bytes_max: int = MESSAGE_BYTES_MAX) -> list[bytes]:
    """Remove all complete messages from the buffer and return them.

    Raises GrpcError if one is compressed or too large.
    """
    found = []
    start = 0
    while len(buffer) >= start + PREFIX.size:
        compressed, size = PREFIX.unpack_from(buffer, start)
        if compressed:
            raise GrpcError(Status.UNIMPLEMENTED, "grpc: compressed messages are not supported")
        if size > bytes_max:
            text = f"grpc: received message larger than max ({size} vs. {bytes_max})"
            raise GrpcError(Status.RESOURCE_EXHAUSTED, text)
        end = start + PREFIX.size + size
        if len(buffer) < end:
            break
        found.append(bytes(memoryview(buffer)[start + PREFIX.size : end]))
        start = end
    if start:
        del buffer[:start]
    return found


def timeout_header(seconds: float) -> bytes:
    """The value of grpc-timeout: at most eight digits and a unit."""
    milliseconds = max(1, int(seconds * 1000))
    if milliseconds < 10**8:
        return b"%dm" % milliseconds
    return b"%dS" % min(int(seconds), 10**8 - 1)


def metadata_headers(metadata: Metadata) -> Headers:
    return [
        (name.encode(), b64encode(value) if isinstance(value, bytes) else value.encode())
        for name, value in metadata
    ]


def outcome_headers(status: Status, message: str = "") -> Headers:
    """The trailers that end a call; the message is percent-encoded."""
    headers = [(b"grpc-status", b"%d" % status)]
    if message:
        headers.append((b"grpc-message", quote(message, safe=MESSAGE_TEXT).encode()))
    return headers


def outcome(headers: Mapping[str, str]) -> GrpcError | None:
    """The error in a call's trailers; None for OK."""
    told = headers.get("grpc-status")
    if told is None:
        status = headers.get(":status", "")
        if status == "200":
            return GrpcError(Status.INTERNAL, "the call ended without a status")
        text = f"unexpected HTTP status code received from server: {status or 'none'}"
        return GrpcError(HTTP_STATUS.get(status, Status.UNKNOWN), text)
    if told == "0":
        return None
    try:
        code = Status(int(told))
    except ValueError:
        code = Status.UNKNOWN
    return GrpcError(code, unquote(headers.get("grpc-message", "")))
