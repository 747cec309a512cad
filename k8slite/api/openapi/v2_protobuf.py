"""Encodes the OpenAPI v2 document as protobuf, which client-go requests. Pure.

The messages are those of gnostic's `openapi.v2.Document`. Each has a table here: keyword in JSON,
field number, and encoder. Keywords with the prefix `x-` go into `vendor_extension`. Arbitrary
values are encoded as YAML, of which JSON is a subset. Keywords without a field are omitted.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable
from typing import Any

import orjson

from k8slite.api.encoding.protobuf_writer import bytes_field
from k8slite.api.meta import Obj
from k8slite.api.openapi.v2 import HEAD, Part, PerDocument, part
from raftkv.base.varint import varint

MEDIA_TYPE = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf"
ASKED_FOR = (MEDIA_TYPE, "application/com.github.proto-openapi.spec.v2@v1.0+protobuf")
"""The media type and its older, invalid form with an @. Clients use both."""

Write = Callable[[int, Any], bytes]
"""Encodes a value as the field with this number, possibly repeated."""
Table = dict[str, tuple[int, Write]]

_VARINT, _FIXED64, _BYTES = 0, 1, 2
_MALFORMED = (
    ArithmeticError,
    AttributeError,
    LookupError,
    RecursionError,
    TypeError,
    ValueError,
    struct.error,
)
"""Exceptions for documents with an unexpected structure."""


def encode(documents: Iterable[bytes]) -> bytes:
    """Return the result of `v2.swagger` for these documents, as a Document message."""
    definitions: dict[str, bytes] = {}
    paths: dict[str, bytes] = {}
    for each in map(_encode_part, documents):
        definitions = {**each.definitions, **definitions}
        paths |= each.paths
    inside = bytes_field(8, b"".join(paths.values())) + bytes_field(
        9, b"".join(definitions.values())
    )
    return _message(_DOCUMENT, HEAD) + inside


def is_readable(document: bytes) -> bool:
    """Return whether an OpenAPI v3 document of an aggregated server can be converted."""
    try:
        _encode_part(document)
    except _MALFORMED:
        return False
    return True


def forget_documents() -> None:
    """Forget the converted documents that are not built in, whose definitions may be gone."""
    part.others.cache_clear()
    _encode_part.others.cache_clear()


@PerDocument
def _encode_part(document: bytes) -> Part:
    """Encode each definition and path as an element of its containing message."""
    definitions, paths = part(document)
    return Part(
        {name: _definition(1, {name: orjson.loads(text)}) for name, text in definitions.items()},
        {path: _path(2, {path: orjson.loads(text)}) for path, text in paths.items()},
    )


def _string(number: int, value: Any) -> bytes:
    return bytes_field(number, str(value).encode())


def _strings(number: int, value: Any) -> bytes:
    return b"".join(_string(number, each) for each in value)


def _integer(number: int, value: Any) -> bytes:
    return varint(number << 3 | _VARINT) + varint(int(value))


def _double(number: int, value: Any) -> bytes:
    return varint(number << 3 | _FIXED64) + struct.pack("<d", value)


def _any(number: int, value: Any) -> bytes:
    return bytes_field(number, _string(2, orjson.dumps(value).decode()))


def _anys(number: int, value: Any) -> bytes:
    return b"".join(_any(number, each) for each in value)


def _of(table: Callable[[], Table]) -> Write:
    """Return an encoder for a message whose table may be defined later in the file."""
    return lambda number, value: bytes_field(number, _message(table(), value))


def _named(write: Write) -> Write:
    """Return an encoder for a map, whose entries have the fields name = 1 and value = 2."""

    def writes(number: int, value: Any) -> bytes:
        return b"".join(
            bytes_field(number, _string(1, name) + write(2, each)) for name, each in value.items()
        )

    return writes


def _inside(write: Write) -> Write:
    """Wrap the value in a message, as its only field 1."""
    return lambda number, value: bytes_field(number, write(1, value))


def _each(write: Write) -> Write:
    return lambda number, value: b"".join(write(number, each) for each in value)


_extensions = _named(_any)


def _message(table: Table, value: Obj) -> bytes:
    out = [table[key][1](table[key][0], each) for key, each in value.items() if key in table]
    if "x-" in table:
        number, write = table["x-"]
        out.append(write(number, {k: v for k, v in value.items() if k.startswith("x-")}))
    return b"".join(out)


def _types(number: int, value: Any) -> bytes:
    return bytes_field(number, _strings(1, [value] if isinstance(value, str) else value))


def _items(number: int, value: Any) -> bytes:
    schemas: Iterable[Obj] = value if isinstance(value, list) else [value]
    return bytes_field(number, _each(_schema)(1, schemas))


def _additional(number: int, value: Any) -> bytes:
    if isinstance(value, bool):
        return bytes_field(number, _integer(2, value))
    return bytes_field(number, _schema(1, value))


_schema = _of(lambda: _SCHEMA)
_SCHEMA: Table = {
    "$ref": (1, _string),
    "format": (2, _string),
    "title": (3, _string),
    "description": (4, _string),
    "multipleOf": (6, _double),
    "maximum": (7, _double),
    "exclusiveMaximum": (8, _integer),
    "minimum": (9, _double),
    "exclusiveMinimum": (10, _integer),
    "maxLength": (11, _integer),
    "minLength": (12, _integer),
    "pattern": (13, _string),
    "maxItems": (14, _integer),
    "minItems": (15, _integer),
    "uniqueItems": (16, _integer),
    "maxProperties": (17, _integer),
    "minProperties": (18, _integer),
    "required": (19, _strings),
    "enum": (20, _anys),
    "additionalProperties": (21, _additional),
    "type": (22, _types),
    "items": (23, _items),
    "allOf": (24, _each(_schema)),
    "properties": (25, _inside(_named(_schema))),
    "readOnly": (27, _integer),
    "example": (30, _any),
    "x-": (31, _extensions),
}
_BODY: Table = {
    "description": (1, _string),
    "name": (2, _string),
    "in": (3, _string),
    "required": (4, _integer),
    "schema": (5, _schema),
    "x-": (6, _extensions),
}
_IN_PATH: Table = {
    "required": (1, _integer),
    "in": (2, _string),
    "description": (3, _string),
    "name": (4, _string),
    "type": (5, _string),
    "format": (6, _string),
    "uniqueItems": (19, _integer),
    "x-": (22, _extensions),
}
_IN_QUERY: Table = {
    "required": (1, _integer),
    "in": (2, _string),
    "description": (3, _string),
    "name": (4, _string),
    "type": (6, _string),
    "format": (7, _string),
    "uniqueItems": (20, _integer),
    "x-": (23, _extensions),
}


def _parameter(number: int, value: Obj) -> bytes:
    """Encode a ParametersItem, as a body or non-body parameter depending on its location."""
    if value["in"] == "body":
        parameter = bytes_field(1, _message(_BODY, value))
    elif value["in"] == "query":
        parameter = bytes_field(2, bytes_field(3, _message(_IN_QUERY, value)))
    else:
        parameter = bytes_field(2, bytes_field(4, _message(_IN_PATH, value)))
    return bytes_field(number, bytes_field(1, parameter))


_RESPONSE: Table = {
    "description": (1, _string),
    "schema": (2, _inside(_schema)),
    "x-": (5, _extensions),
}
_OPERATION: Table = {
    "tags": (1, _strings),
    "description": (3, _string),
    "operationId": (5, _string),
    "produces": (6, _strings),
    "consumes": (7, _strings),
    "parameters": (8, _each(_parameter)),
    "responses": (9, _inside(_named(_inside(_of(lambda: _RESPONSE))))),
    "schemes": (10, _strings),
    "x-": (13, _extensions),
}
_operation = _of(lambda: _OPERATION)
_PATH: Table = {
    "get": (2, _operation),
    "put": (3, _operation),
    "post": (4, _operation),
    "delete": (5, _operation),
    "options": (6, _operation),
    "head": (7, _operation),
    "patch": (8, _operation),
    "parameters": (9, _each(_parameter)),
    "x-": (10, _extensions),
}


_path = _named(_of(lambda: _PATH))
_definition = _named(_schema)
_INFO: Table = {"title": (1, _string), "version": (2, _string)}
_DOCUMENT: Table = {
    "swagger": (1, _string),
    "info": (2, _of(lambda: _INFO)),
}
