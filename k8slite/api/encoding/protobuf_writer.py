"""Encodes objects in the Kubernetes protobuf format, which `protobuf_reader` describes."""

from __future__ import annotations

import base64
import struct
from collections.abc import Callable, Iterable
from functools import cache, lru_cache
from typing import Any

import orjson

from k8slite.api.encoding.protobuf_reader import MAGIC, schema_parts
from k8slite.api.meta import Obj, parse_time
from k8slite.api.schema import Field, Type, get_type, type_of_gvk
from raftkv.base.varint import varint

_VARINT, _FIXED64, _BYTES = 0, 1, 2
_META = "meta.k8s.io/"
_CLOSING = b"\x1a\x00\x22\x00"
"""The last fields of an envelope: no content encoding, no content type."""


def encode(obj: Obj) -> bytes | None:
    """Encode an object, list or Status with its envelope; None if it has no message type."""
    api_version = obj.get("apiVersion") or ""
    kind = obj.get("kind") or ""
    body = _whole(obj, api_version, kind)
    return None if body is None else enveloped(api_version, kind, body)


def enveloped(api_version: str, kind: str, message: bytes) -> bytes:
    """Wrap a message in the Kubernetes protobuf envelope."""
    return b"".join((_opening(api_version, kind), varint(len(message)), message, _CLOSING))


@cache
def _opening(api_version: str, kind: str) -> bytes:
    return MAGIC + bytes_field(1, _text(1, api_version) + _text(2, kind)) + _tag(2)


def write_list(metadata: Obj, items: Iterable[bytes]) -> bytes:
    """Encode a list message from its already encoded items."""
    out = [_metadata({"metadata": metadata}, "ListMeta", 1)]
    tag = _tag(2)
    for item in items:
        out += tag, varint(len(item)), item
    return b"".join(out)


def watch_frame(event: str, body: bytes) -> bytes:
    """Encode a length-prefixed WatchEvent that contains the enveloped object."""
    message = _text(1, event) + bytes_field(2, bytes_field(1, body))
    return len(message).to_bytes(4, "big") + message


def _whole(obj: Obj, api_version: str, kind: str) -> bytes | None:
    group, _, version = api_version.rpartition("/")
    items = obj.get("items")
    if kind.startswith("PartialObjectMetadata") and api_version.startswith(_META):
        if items is None:
            return _metadata(obj, "ObjectMeta", 1)
        at = 2 if version == "v1" else 1  # the field numbers of the versions differ
        listed = b"".join(bytes_field(at, _metadata(item, "ObjectMeta", 1)) for item in items)
        return _metadata(obj, "ListMeta", 3 - at) + listed
    type_ = message_type(group, version, kind)
    if type_ is not None:
        return write_message(type_, obj)
    type_ = message_type(group, version, kind.removesuffix("List"))
    if type_ is None or items is None:
        return None
    return write_list(obj.get("metadata") or {}, (write_message(type_, item) for item in items))


@lru_cache(maxsize=512)
def message_type(group: str, version: str, kind: str) -> Type | None:
    """Return the type, if it has a protobuf message, so that its fields have numbers."""
    type_ = type_of_gvk(group, version, kind)
    numbered = type_ is not None and any(field.numbers for field in type_.fields.values())
    return type_ if numbered else None


def _metadata(obj: Obj, type_name: str, number: int) -> bytes:
    return bytes_field(
        number, write_message(get_type(f"meta.v1.{type_name}"), obj.get("metadata") or {})
    )


def write_message(type_: Type, obj: Obj) -> bytes:
    """Encode the object's message. Unknown fields are omitted."""
    out = b""
    writers = _writers(type_)
    for name, value in obj.items():
        if value is not None and name in writers:
            out += writers[name](value)
    return out


_Write = Callable[[Any], bytes]
"""Encodes the value of one field, including its tag."""


@cache
def _writers(type_: Type) -> dict[str, _Write]:
    """Return the encoder for each JSON name."""
    return {
        name: _writer(each, each.numbers) for name, each in type_.fields.items() if each.numbers
    }


def _writer(field: Field, numbers: tuple[int, ...]) -> _Write:
    number, shape = numbers[0], field.shape
    if len(numbers) > 1:
        # Structs that JSON inlines are messages here. Each field gets its own: readers merge them.
        inner = _writer(field, numbers[1:])
        return lambda value: bytes_field(number, inner(value))
    if not shape:
        return _one(field, number)
    if shape[0] == "[":
        one = _one(field, number)
        return lambda value: b"".join(map(one, value))
    # A map of lists: the value is a message with repeated items.
    many = _one(field, 1) if len(shape) > 1 else None
    one = _one(field, 2)

    def write(value: Obj) -> bytes:
        out = []
        for key, item in value.items():
            if many is None:
                entry = one(item)
            else:
                entry = bytes_field(2, b"".join([many(each) for each in item]))
            out.append(bytes_field(number, _text(1, key) + entry))
        return b"".join(out)

    return write


def _one(field: Field, number: int) -> _Write:
    """Encode a single value. None only occurs in lists and maps."""
    code = field.code
    tag = _tag(number)
    if code == "s":

        def text(value: str | None) -> bytes:
            data = (value or "").encode()
            return tag + varint(len(data)) + data

        return text
    if code == "@":
        type_ = field.type

        def message(value: Obj | None) -> bytes:
            data = write_message(type_, value) if value else b""
            return tag + varint(len(data)) + data

        return message
    if code in "ilb":
        whole = varint(number << 3 | _VARINT)
        return lambda value: whole + varint(int(value or 0))
    if code == "n":
        fixed = varint(number << 3 | _FIXED64)
        return lambda value: fixed + struct.pack("<d", value or 0)
    if code == "a":
        return lambda value: bytes_field(number, b"" if value is None else _any(field, value))
    encode_value = _ENCODERS[code]
    return lambda value: bytes_field(number, b"" if value is None else encode_value(value))


def _any(field: Field, value: Any) -> bytes:
    """Encode a value as raw JSON, except for schema fields that allow several types."""
    part = schema_parts(field)
    if part is None:
        return bytes_field(1, orjson.dumps(value))
    if isinstance(value, dict):
        return bytes_field(part.schema, write_message(field.owner, value))
    if isinstance(value, list):
        many = [v.encode() if isinstance(v, str) else write_message(field.owner, v) for v in value]
        return b"".join(bytes_field(2, each) for each in many)
    return _number(1, int(value))


@lru_cache(maxsize=4096)
def _time(value: str) -> bytes:
    seconds = parse_time(value)
    whole = int(seconds // 1)
    nanos = round((seconds - whole) * 1e6) * 1000
    return _number(1, whole) + (_number(2, nanos) if nanos else b"")


def _int_or_string(value: int | str) -> bytes:
    if isinstance(value, str):
        return _number(1, 1) + _text(3, value)
    return _number(1, 0) + _number(2, value)


_ENCODERS: dict[str, Callable[[Any], bytes]] = {
    "B": base64.b64decode,
    "t": _time,
    "u": _time,
    "q": lambda value: _text(1, str(value)),
    "x": _int_or_string,
}


@lru_cache(maxsize=4096)
def _tag(field: int) -> bytes:
    return varint(field << 3 | _BYTES)


def _number(field: int, value: int) -> bytes:
    return varint(field << 3 | _VARINT) + varint(value)


def bytes_field(field: int, value: bytes) -> bytes:
    return varint(field << 3 | _BYTES) + varint(len(value)) + value


def _text(field: int, value: str) -> bytes:
    return bytes_field(field, value.encode())
