"""Decodes the gets and puts that can join a batch into tuples, and others into messages. Pure.

Making a protobuf message and asking it for each option costs as much as applying a put. So the
usual encodings, a key alone and a key with a value, are recognized by their bytes.
"""

from __future__ import annotations

from typing import Any, Final, TypeAlias

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.etcd.ranges import needs_all
from raftkv.wire.protocol import BATCH_ITEM_BYTES_MAX

RangeRequest: Final = MESSAGES["RangeRequest"]
PutRequest: Final = MESSAGES["PutRequest"]
KEY_TAG: Final = 0x0A
VALUE_TAG: Final = 0x12
SHORT: Final = 0x80
"""A length below this is encoded in one byte. A longer one has 7 bits in each byte."""

PlainGet: TypeAlias = tuple[bytes]
"""The key of a linearizable get of the newest value."""
PlainPut: TypeAlias = tuple[bytes, bytes, int]
"""key, value, lease"""


def decode_get(message: bytes) -> PlainGet | Any:
    """Decode a RangeRequest. Raises DecodeError."""
    if 2 < len(message) < SHORT and message[0] == KEY_TAG and message[1] == len(message) - 2:
        return (message[2:],)
    request = RangeRequest.FromString(message)
    has_option = (
        request.range_end
        or request.serializable
        or request.revision
        or request.keys_only
        or request.count_only
        or request.sort_order
        or request.sort_target
        or needs_all(request)
    )
    if has_option or not request.key or len(message) > BATCH_ITEM_BYTES_MAX:
        return request
    return (request.key,)


def decode_put(message: bytes) -> PlainPut | Any:
    """Decode a PutRequest. Raises DecodeError."""
    size = len(message)
    if size > BATCH_ITEM_BYTES_MAX:
        return PutRequest.FromString(message)
    if size > 2 and message[0] == KEY_TAG and 0 < message[1] < SHORT:
        key_end = 2 + message[1]
        if size > key_end + 2 and message[key_end] == VALUE_TAG:
            length, start = message[key_end + 1], key_end + 2
            if length >= SHORT:
                length, start = length - SHORT + SHORT * message[start], start + 1
            if start + length == size:
                return message[2:key_end], message[start:], 0
    request = PutRequest.FromString(message)
    has_option = request.prev_kv or request.ignore_value or request.ignore_lease
    if has_option or not request.key or request.lease < 0:
        return request
    return request.key, request.value, request.lease
