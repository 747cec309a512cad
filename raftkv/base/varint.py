"""Protobuf varints, which store seven bits per byte, least significant first (pure)."""

from __future__ import annotations

from typing import Final

_MASK: Final = (1 << 64) - 1


class ProtobufError(ValueError):
    """The bytes are no valid message."""


def varint(number: int) -> bytes:
    """Encode a number. A negative one is written in two's complement, with 64 bits."""
    if 0 <= number < 0x80:
        return bytes((number,))
    number &= _MASK
    encoded = bytearray()
    while number >= 0x80:
        encoded.append(number & 0x7F | 0x80)
        number >>= 7
    encoded.append(number)
    return bytes(encoded)


def read_varint(data: bytes, at: int) -> tuple[int, int]:
    """The unsigned number at an offset, and the offset after it. Raises ProtobufError."""
    number = shift = 0
    while at < len(data) and shift < 64:
        byte = data[at]
        at += 1
        number |= (byte & 0x7F) << shift
        if byte < 0x80:
            return number & _MASK, at
        shift += 7
    raise ProtobufError("unexpected EOF")
