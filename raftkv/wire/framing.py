"""Frames: split a byte stream into messages, and encode messages.

A frame is a 4-byte big-endian payload length followed by the payload: one msgpack array of
messages, each an array itself. A sender packs all waiting messages into one frame, which saves
framing, decoding and system calls.

Any input may be invalid. Memory is never allocated based on a length field alone.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

import msgpack

from raftkv.errors import ProtocolError

HEADER_BYTES = 4
EMPTY_BYTES = b"\xc4\x00"

_packer = msgpack.Packer(use_bin_type=True)
pack = _packer.pack
"""Encode one value as msgpack. The packer is shared, as creating one costs more than using it."""


def unpack(data: bytes | bytearray | memoryview) -> Any:
    """Decode the output of `pack`; tuples become lists. Raises ProtocolError."""
    try:
        return msgpack.unpackb(data, raw=False, strict_map_key=False)
    except (ValueError, TypeError, msgpack.UnpackException) as error:
        raise ProtocolError(f"not valid msgpack: {str(error) or type(error).__name__}") from error


def encode(messages: Sequence[Any]) -> bytes:
    """One frame with these messages."""
    return frame(pack(messages))


def frame(payload: bytes) -> bytes:
    """A frame with an encoded payload."""
    return len(payload).to_bytes(HEADER_BYTES, "big") + payload


def frame_head(message: Sequence[Any], size: int) -> bytes:
    """The beginning of a frame with one message, whose last item must be empty bytes.

    The caller sends `size` bytes after it, which replace them. So large data is not copied into a
    frame.
    """
    packed = pack([message])
    assert packed.endswith(EMPTY_BYTES)
    head = packed.removesuffix(EMPTY_BYTES) + b"\xc6" + size.to_bytes(4, "big")
    return (len(head) + size).to_bytes(HEADER_BYTES, "big") + head


def join_messages(packed: Sequence[bytes]) -> bytes:
    """One frame of messages that are encoded already.

    So an event can be sent to any number of watchers and is encoded once.
    """
    head = pack_array_header(len(packed))
    size = len(head) + sum(map(len, packed))
    return b"".join((size.to_bytes(HEADER_BYTES, "big"), head, *packed))


def pack_array_header(count: int) -> bytes:
    """The msgpack header of an array of `count` items."""
    return bytes((0x90 | count,)) if count < 16 else b"\xdd" + count.to_bytes(4, "big")


class FrameReader:
    """Splits a stream into frames.

    Do not use it after a ProtocolError.
    """

    __slots__ = ("_buffer", "_max_bytes", "_wanted")

    def __init__(self, max_bytes: int) -> None:
        """Create a reader that accepts payloads of up to `max_bytes`."""
        self._max_bytes = max_bytes
        self._buffer = bytearray()
        self._wanted = HEADER_BYTES  # buffered bytes needed to make progress

    @property
    def pending(self) -> int:
        """Bytes received of an incomplete frame."""
        return len(self._buffer)

    def feed(self, data: bytes | bytearray) -> list[tuple[int, list[Any]]]:
        """Add received bytes. Returns `(payload bytes, messages)` for each complete frame.

        Raises ProtocolError if a frame is too large or not an array of arrays.
        """
        buffer: bytes | bytearray = data
        if self._buffer:
            self._buffer += data
            if len(self._buffer) < self._wanted:
                return []
            buffer = self._buffer
        frames: list[tuple[int, list[Any]]] = []
        position = 0
        end = len(buffer)
        view = memoryview(buffer)
        try:
            while True:
                start = position + HEADER_BYTES
                if start > end:
                    self._wanted = HEADER_BYTES
                    break
                size = int.from_bytes(view[position:start], "big")
                if size > self._max_bytes:
                    raise ProtocolError(
                        f"a frame of {size} bytes is larger than the {self._max_bytes} allowed"
                    )
                if start + size > end:
                    self._wanted = HEADER_BYTES + size
                    break
                position = start + size
                frames.append((size, _messages(view[start:position])))
        finally:
            view.release()
        self._buffer = bytearray(buffer[position:]) if position < end else bytearray()
        return frames


def _messages(payload: memoryview) -> list[Any]:
    with payload:
        messages = unpack(payload)
    if type(messages) is not list:
        raise ProtocolError("a frame must hold an array of messages")
    for message in messages:
        if type(message) is not list or not message:
            raise ProtocolError("each message must be an array that is not empty")
    return messages


def flatten(frames: Iterable[tuple[int, list[Any]]]) -> list[Any]:
    """The messages of all frames, in order."""
    return [message for _, messages in frames for message in messages]
