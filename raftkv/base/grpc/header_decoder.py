"""Decodes HPACK header blocks (RFC 7541) for HTTP/2 servers. Pure.

A client with deadlines sends a different `grpc-timeout` in each request, so its blocks cannot be
cached, and the `hpack` library's decoder takes about an eighth of a request's CPU time. This
decoder uses the library's tables, but makes no object and no log call per field.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Mapping
from typing import Final

from hpack import HPACKDecodingError

from raftkv.base.grpc.hpack_parts import STATIC_TABLE, decode_huffman

TABLE_BYTES_MAX: Final = 4_096
FIELD_OVERHEAD_BYTES: Final = 32
STATIC_FIELDS: Final = len(STATIC_TABLE)
CACHED_BLOCKS_MAX: Final = 64
CACHED_BLOCK_BYTES_MAX: Final = 4_096
CACHED_STRING_BYTES_MAX: Final = 16

Field = tuple[bytes, bytes]
Collect = Callable[[list[Field]], Mapping[bytes, bytes]]
"""Builds the headers from a block's fields, in which names may repeat. Its results are cached."""

_decode_short_huffman = functools.lru_cache(1_024)(decode_huffman)


class HeaderDecoder:
    """Decodes the header blocks of one connection, which must be passed in order."""

    def __init__(self, header_bytes_max: int, collect: Collect = dict) -> None:
        self._collect = collect
        self._header_bytes_max = header_bytes_max
        self._table = [_entry(*each) for each in STATIC_TABLE]  # then the dynamic ones
        self._dynamic_bytes = 0
        self._dynamic_bytes_max = TABLE_BYTES_MAX
        self._cache: dict[bytes, Mapping[bytes, bytes]] = {}  # valid until the table changes
        self._is_cacheable = False  # of the block that is being decoded

    def decode(self, block: bytes) -> Mapping[bytes, bytes]:
        """Return a block's headers, which must not be modified. Raises HPACKDecodingError."""
        headers = self._cache.get(block)
        if headers is None:
            self._is_cacheable = True
            try:
                fields, size = self._read_fields(block)
            except IndexError:
                raise HPACKDecodingError("a field is truncated or has an unknown index") from None
            headers = self._collect(fields)
            if self._is_cacheable and size <= CACHED_BLOCK_BYTES_MAX:
                if len(self._cache) >= CACHED_BLOCKS_MAX:
                    self._cache.clear()
                self._cache[block] = headers
        return headers

    def _read_fields(self, block: bytes) -> tuple[list[Field], int]:
        fields: list[Field] = []
        table = self._table
        at = 0
        end = len(block)
        total = 0
        while at < end:
            first = block[at]
            if 0x80 < first < 0xFF:  # an index in one byte, which most fields are
                field, size = table[first - 0x81]
                at += 1
            elif first == 0xFF:
                index, at = _integer(block, at, 0x7F)
                field, size = table[index - 1]
            elif first == 0x80:
                raise HPACKDecodingError("a field has the index 0")
            elif first & 0xE0 == 0x20:
                self._dynamic_bytes_max, at = _integer(block, at, 0x1F)
                if fields or self._dynamic_bytes_max > TABLE_BYTES_MAX:
                    raise HPACKDecodingError("a table size is too large or follows a field")
                self._table_changed()
                continue
            else:
                is_added = first & 0x40
                index, at = _integer(block, at, 0x3F if is_added else 0x0F)
                name, at = (table[index - 1][0][0], at) if index else _string(block, at)
                value, at = _string(block, at)
                field, size = entry = _entry(name, value)
                if is_added:
                    table.insert(STATIC_FIELDS, entry)
                    self._dynamic_bytes += size
                    self._table_changed()
            fields.append(field)
            total += size
        if total > self._header_bytes_max:
            raise HPACKDecodingError(f"they are larger than {self._header_bytes_max} bytes")
        return fields, total

    def _table_changed(self) -> None:
        self._is_cacheable = False
        self._cache.clear()
        while self._dynamic_bytes > self._dynamic_bytes_max:
            self._dynamic_bytes -= self._table.pop()[1]


def _entry(name: bytes, value: bytes) -> tuple[Field, int]:
    return (name, value), len(name) + len(value) + FIELD_OVERHEAD_BYTES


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
