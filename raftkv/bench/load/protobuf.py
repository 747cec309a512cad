"""The parts of protobuf's encoding that etcd's requests need. Pure."""

from __future__ import annotations

from raftkv.base.varint import varint


def field(number: int, value: bytes) -> bytes:
    """Encode a field of bytes, or of an encoded message."""
    return varint(number << 3 | 2) + varint(len(value)) + value
