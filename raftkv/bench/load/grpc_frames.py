"""A minimal gRPC client for the load generator. Pure.

Owns the streams, flow control windows and header table of one connection. It supports unary calls
without compression. A refused call ends the load. A complete gRPC library in Python would use more
CPU time per call than the server to be measured. (RFC 9113 for frames, RFC 7541 for headers, gRPC's
"PROTOCOL-HTTP2" for the messages in them.)
"""

from __future__ import annotations

import contextlib
import functools
import itertools
import random
from collections import deque
from collections.abc import Callable, Collection, Iterable
from struct import Struct
from urllib.parse import unquote

from hpack import Decoder, HPACKError

from raftkv.base.grpc.hpack_parts import encode_huffman, encode_integer

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
END_STREAM, ACK, END_HEADERS = 0x1, 0x1, 0x4
INITIAL_WINDOW_SIZE = 4
WINDOW_BYTES_MAX = (1 << 31) - 1
DEFAULT_WINDOW_BYTES = 65535
FRAME_HEADER_BYTES = 9
FRAME_BYTES_MAX = 16_384

FRAME = Struct(">HBBBI")  # length in two parts, kind, flags, stream
PREFIX = Struct(">BI")  # of a gRPC message: compressed?, length
DYNAMIC = 62  # index of the newest entry in the dynamic header table
TABLE_BYTES, ENTRY_OVERHEAD_BYTES = 4096, 32
DEADLINE_MICROSECONDS = 30_000_000

Field = tuple[bytes, bytes]


class Broken(Exception):
    """The server closed the connection or refused a call."""


def frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    size = len(payload)
    return FRAME.pack(size >> 8, size & 255, kind, flags, stream) + payload


class Connection:
    """Encodes calls, which the caller numbers, and decodes responses as `(number, path, size)`.

    Calls to the paths in `with_deadline` carry a `grpc-timeout` header. `on_data` gets the bytes of
    all responses, so it suits only a connection with a single call.
    """

    def __init__(
        self,
        token: str = "",
        with_deadline: Collection[bytes] = (),
        on_data: Callable[[bytes], None] | None = None,
    ) -> None:
        self._on_data = on_data
        self._decoder = Decoder()
        self._has_succeeded = False
        self._message = ""  # of the last error
        self._buffer = b""
        self._next_stream = 1
        self._calls: dict[int, tuple[int, bytes]] = {}
        self._sizes: dict[int, int] = {}
        self._headers = _HeaderTable(token, with_deadline)
        self._window = DEFAULT_WINDOW_BYTES  # bytes that the server accepts now
        self._waiting: deque[tuple[int, bytes, bytes]] = deque()
        self._received = 0  # bytes since the last window update

    def begin(self) -> bytes:
        """Build the preface and settings, with windows so large that the server never blocks."""
        setting = INITIAL_WINDOW_SIZE.to_bytes(2, "big") + WINDOW_BYTES_MAX.to_bytes(4, "big")
        widen = WINDOW_BYTES_MAX - DEFAULT_WINDOW_BYTES
        return (
            PREFACE
            + frame(SETTINGS, 0, 0, setting)
            + frame(WINDOW_UPDATE, 0, 0, widen.to_bytes(4, "big"))
        )

    def call(self, calls: Iterable[tuple[int, bytes, bytes]]) -> bytes:
        """Encode calls, given as `(number, path, message)`. Some may wait for the window."""
        self._waiting.extend(calls)
        return b"".join(self._sendable())

    def open_stream(self, path: bytes, messages: Iterable[bytes]) -> bytes:
        """Encode a call that stays open, with requests that fit into one frame."""
        stream = self._next_stream
        self._next_stream += 2
        self._calls[stream], self._sizes[stream] = (0, path), 0
        body = b"".join(PREFIX.pack(0, len(message)) + message for message in messages)
        self._window -= len(body)
        headers = frame(HEADERS, END_HEADERS, stream, self._headers.encode(path))
        return headers + frame(DATA, 0, stream, body)

    def _sendable(self) -> list[bytes]:
        parts = []
        while self._waiting and self._window >= len(self._waiting[0][2]) + PREFIX.size:
            number, path, message = self._waiting.popleft()
            stream = self._next_stream
            self._next_stream += 2
            self._calls[stream] = (number, path)
            self._sizes[stream] = 0
            self._window -= len(message) + PREFIX.size
            body = PREFIX.pack(0, len(message)) + message
            parts.append(frame(HEADERS, END_HEADERS, stream, self._headers.encode(path)))
            while len(body) > FRAME_BYTES_MAX:
                parts.append(frame(DATA, 0, stream, body[:FRAME_BYTES_MAX]))
                body = body[FRAME_BYTES_MAX:]
            parts.append(frame(DATA, END_STREAM, stream, body))
        return parts

    def take(self, data: bytes) -> tuple[list[tuple[int, bytes, int]], bytes]:
        """Decode received data. Returns the responses, and data to send. Raises Broken."""
        buffer = self._buffer + data if self._buffer else data
        answers: list[tuple[int, bytes, int]] = []
        back: list[bytes] = []
        position = 0
        end = len(buffer)
        while position + FRAME_HEADER_BYTES <= end:
            high, low, kind, flags, stream = FRAME.unpack_from(buffer, position)
            start = position + FRAME_HEADER_BYTES
            after = start + (high << 8 | low)
            if after > end:
                break
            position = after
            if kind == DATA:
                self._sizes[stream] += after - start
                self._received += after - start
                if self._on_data is not None:
                    self._on_data(buffer[start:after])
            elif kind != HEADERS:
                self._control(kind, flags, stream, buffer[start:after], back)
            elif not self._has_succeeded or (flags & END_STREAM and not self._sizes[stream]):
                self._read_headers(buffer[start:after])
            if flags & END_STREAM and kind <= HEADERS:
                answers.append(self._answered(stream))
        self._buffer = buffer[position:]
        if self._received > WINDOW_BYTES_MAX // 2:
            back.append(frame(WINDOW_UPDATE, 0, 0, self._received.to_bytes(4, "big")))
            self._received = 0
        if self._waiting:
            back += self._sendable()
        return answers, b"".join(back)

    def _read_headers(self, block: bytes) -> None:
        """Extract an error's message from a header block.

        Successes after the first add nothing to the HPACK table, so their headers need not be
        decoded.
        """
        with contextlib.suppress(HPACKError):
            headers = {str(name): str(value) for name, value in self._decoder.decode(block)}
            self._message = unquote(headers.get("grpc-message", ""))

    def _answered(self, stream: int) -> tuple[int, bytes, int]:
        number, path = self._calls.pop(stream)
        size = self._sizes.pop(stream)
        if not size:  # only errors have trailers without a message
            raise Broken(f"{path.decode()} was refused: {self._message or 'no reason was given'}")
        self._has_succeeded = True
        return number, path, size

    def _control(self, kind: int, flags: int, stream: int, body: bytes, back: list[bytes]) -> None:
        if kind == WINDOW_UPDATE and stream == 0:
            self._window += int.from_bytes(body, "big")
        elif kind in (SETTINGS, PING) and not flags & ACK:
            back.append(frame(kind, ACK, 0, body if kind == PING else b""))
        elif kind == RST_STREAM and stream in self._calls:
            # Only an unanswered call fails: a reset may follow a complete answer (RFC 9113, 8.1).
            raise Broken(f"a call was reset, code {int.from_bytes(body, 'big')}")
        elif kind == GOAWAY:
            raise Broken(f"the server goes away: {body[8:].decode(errors='replace')}")


class _HeaderTable:
    """Encodes headers: in full at first, then by their index in the dynamic table."""

    COMMON = (
        (b":authority", b"bench"),
        (b"content-type", b"application/grpc"),
        (b"te", b"trailers"),
    )
    METHOD_POST, SCHEME_HTTP = b"\x83", b"\x86"

    def __init__(self, token: str, with_deadline: Collection[bytes]) -> None:
        self._common = [*self.COMMON, *([(b"token", token.encode())] if token else [])]
        self._with_deadline = with_deadline
        self._timeouts = itertools.cycle(_timeouts())
        self._entries: dict[Field, int] = {}  # the number of each insertion, oldest first
        self._newest: dict[bytes, Field] = {}  # by name
        self._inserted = self._bytes = 0
        self._blocks: dict[tuple[bytes, bytes], bytes] = {}  # valid until the next insertion

    def encode(self, path: bytes) -> bytes:
        timeout = next(self._timeouts) if path in self._with_deadline else b""
        block = self._blocks.get((path, timeout))
        if block is None:
            fields, inserted = [(b":path", path), *self._common], self._inserted
            if timeout:
                fields.append((b"grpc-timeout", timeout))
            block = self.METHOD_POST + self.SCHEME_HTTP + b"".join(map(self._field, fields))
            if inserted == self._inserted:
                self._blocks[path, timeout] = block
        return block

    def _field(self, field: Field) -> bytes:
        if field in self._entries:
            return _integer(self._index(field), 7)
        name, value = field
        same_name = self._newest.get(name, field)
        if same_name in self._entries:
            start = _integer(self._index(same_name), 6)
        else:
            start = _integer(0, 6) + _huffman(name)
        self._insert(field)
        return start + _huffman(value)

    def _index(self, field: Field) -> int:
        return DYNAMIC + self._inserted - self._entries[field]

    def _insert(self, field: Field) -> None:
        self._inserted += 1
        self._entries[field], self._newest[field[0]] = self._inserted, field
        self._blocks.clear()
        self._bytes += sum(map(len, field)) + ENTRY_OVERHEAD_BYTES
        while self._bytes > TABLE_BYTES:
            oldest = next(iter(self._entries))
            del self._entries[oldest]
            self._bytes -= sum(map(len, oldest)) + ENTRY_OVERHEAD_BYTES


@functools.cache
def _timeouts() -> list[bytes]:
    """Return values for `grpc-timeout` that vary like those of etcd's Go client.

    grpc-go sends the microseconds that are left until the deadline, and indexes each new value.
    A constant would let the server cache the whole header block, and so flatter it.
    """
    rng = random.Random(0)
    return [b"%du" % (DEADLINE_MICROSECONDS - rng.lognormvariate(3, 1)) for _ in range(4096)]


_integer = functools.cache(encode_integer)
_huffman = functools.cache(encode_huffman)
