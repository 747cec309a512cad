"""Decodes HPACK header blocks (RFC 7541) for the gRPC server. Pure.

A client with deadlines sends a different `grpc-timeout` in each request, so its blocks cannot be
cached, and the `hpack` library's decoder takes about an eighth of a request's CPU time. This
decoder uses the library's tables, but makes no object and no log call per field.
"""

from __future__ import annotations

import functools
from typing import Final

from hpack import HPACKDecodingError
from hpack.huffman_table import decode_huffman
from hpack.table import HeaderTable

TABLE_BYTES_MAX: Final = 4_096
FIELD_OVERHEAD_BYTES: Final = 32
STATIC_FIELDS: Final = len(HeaderTable.STATIC_TABLE)
CACHED_BLOCKS_MAX: Final = 64
CACHED_STRING_BYTES_MAX: Final = 16

_decode_short_huffman = functools.lru_cache(1_024)(decode_huffman)


class HeaderDecoder:
    """Decodes the header blocks of one connection, which must be passed in order."""

    def __init__(self, header_bytes_max: int) -> None:
        self._header_bytes_max = header_bytes_max
        self._table = [_field(*each) for each in HeaderTable.STATIC_TABLE]  # then the dynamic ones
        self._dynamic_bytes = 0
        self._dynamic_bytes_max = TABLE_BYTES_MAX
        self._cache: dict[bytes, dict[bytes, bytes]] = {}  # valid until the table changes

    def decode(self, block: bytes) -> dict[bytes, bytes]:
        """Return a block's headers, which must not be modified. Raises HPACKDecodingError."""
        headers = self._cache.get(block)
        if headers is None:
            if len(self._cache) >= CACHED_BLOCKS_MAX:
                self._cache.clear()
            headers = self._cache[block] = {}  # A block that changes the table removes itself.
            try:
                self._read_fields(block, headers)
            except IndexError:
                raise HPACKDecodingError("a field is truncated or has an unknown index") from None
        return headers

    def _read_fields(self, block: bytes, headers: dict[bytes, bytes]) -> None:
        table, at, end, total = self._table, 0, len(block), 0
        while at < end:
            first = block[at]
            if 0x80 < first < 0xFF:  # an index in one byte, which most fields are
                name, value, size = table[first - 0x81]
                at += 1
            elif first == 0xFF:
                index, at = _integer(block, at, 0x7F)
                name, value, size = table[index - 1]
            elif first == 0x80:
                raise HPACKDecodingError("a field has the index 0")
            elif first & 0xE0 == 0x20:
                self._dynamic_bytes_max, at = _integer(block, at, 0x1F)
                if headers or self._dynamic_bytes_max > TABLE_BYTES_MAX:
                    raise HPACKDecodingError("a table size is too large or follows a field")
                self._table_changed()
                continue
            else:
                is_added = first & 0x40
                index, at = _integer(block, at, 0x3F if is_added else 0x0F)
                name, at = (table[index - 1][0], at) if index else _string(block, at)
                value, at = _string(block, at)
                _, _, size = field = _field(name, value)
                if is_added:
                    table.insert(STATIC_FIELDS, field)
                    self._dynamic_bytes += size
                    self._table_changed()
            headers[name] = value
            total += size
        if total > self._header_bytes_max:
            raise HPACKDecodingError(f"they are larger than {self._header_bytes_max} bytes")

    def _table_changed(self) -> None:
        self._cache.clear()
        while self._dynamic_bytes > self._dynamic_bytes_max:
            self._dynamic_bytes -= self._table.pop()[2]


def _field(name: bytes, value: bytes) -> tuple[bytes, bytes, int]:
    return name, value, len(name) + len(value) + FIELD_OVERHEAD_BYTES


def _integer(block: bytes, at: int, mask: int) -> tuple[int, int]:
    """Read an integer that starts in the `mask` bits of a byte. Return it and the next offset."""
    number = block[at] & mask
    if number < mask:
        return number, at + 1
    for shift in (0, 7, 14, 21):
        at += 1
        number += (block[at] & 0x7F) << shift
        if block[at] < 0x80:
            return number, at + 1
    raise HPACKDecodingError("an integer is too large")


def _string(block: bytes, at: int) -> tuple[bytes, int]:
    """Read a string. Return it and the next offset."""
    length, start = _integer(block, at, 0x7F)
    data = block[start : start + length]
    if len(data) < length:
        raise HPACKDecodingError("a string is truncated")
    if block[at] & 0x80:
        is_short = length <= CACHED_STRING_BYTES_MAX
        data = _decode_short_huffman(data) if is_short else decode_huffman(data)
    return data, start + length
