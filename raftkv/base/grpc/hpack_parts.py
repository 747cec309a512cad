"""The parts of HPACK (RFC 7541) that the `hpack` library has, but does not export. Pure.

They are derived from its public classes, so a release that moves its internals cannot break them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from hpack import Decoder, Encoder, NeverIndexedHeaderTuple

_LITERAL: Final = b"\x11"
"""The start of a field that is never indexed, and whose name is the static table's first."""

STATIC_TABLE: Final = [
    (bytes(name), bytes(value))
    for name, value in Decoder().decode(bytes(range(0x81, 0x81 + 61)), raw=True)
]


def encode_integer(value: int, bits: int) -> bytes:
    """Encode an integer with a prefix of `bits` bits, and set the flag above the prefix."""
    flag = 1 << bits
    if value < flag - 1:
        return bytes([flag | value])
    encoded, rest = [flag | (flag - 1)], value - (flag - 1)
    while rest >= 0x80:
        encoded.append(0x80 | rest & 0x7F)
        rest >>= 7
    return bytes([*encoded, rest])


def encode_huffman(text: bytes) -> bytes:
    """Encode a string, with its length."""
    if not text:  # The encoder would refer to the static table's field.
        return encode_integer(0, 7)
    return Encoder().encode([NeverIndexedHeaderTuple(STATIC_TABLE[0][0], text)])[len(_LITERAL) :]


def decode_huffman_as_field(data: bytes) -> bytes:
    """Decode a Huffman-coded string. Raises HPACKDecodingError."""
    decoder = Decoder(max_header_list_size=2 * len(data) + 64)  # A code has at least five bits.
    ((_, value),) = decoder.decode(_LITERAL + encode_integer(len(data), 7) + data, raw=True)
    return bytes(value)


def _fastest_huffman_decoder() -> Callable[[bytes], bytes]:
    try:
        from hpack.huffman_table import decode_huffman
    except ImportError:
        return decode_huffman_as_field
    return decode_huffman


decode_huffman: Final = _fastest_huffman_decoder()
