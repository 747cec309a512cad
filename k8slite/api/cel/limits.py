"""Upper bounds for the sizes of values, from limits in their schema or the request size. Pure."""

from __future__ import annotations

from k8slite.api.cel.type_table import has_type, properties_of
from k8slite.api.meta import Obj

MOST = 2**64 - 1
"""Represents "unlimited"."""
RULE_COST_MAX = 10_000_000
SCHEMA_COST_MAX = 100_000_000
REQUEST_BYTES_MAX = 3 * 1024 * 1024
SIZE = "size"
"""A key by which a built-in schema states the result of `max_elements`."""
_STRINGS = {"date": (12, 12), "date-time": (21, 32), "duration": (3, 32)}
"""The minimum and maximum number of bytes in JSON, by format."""
_LEAST_BYTES = {"string": 2, "boolean": 4, "integer": 1, "number": 1, "array": 2, "object": 2}


def max_elements(schema: Obj) -> int:
    """Return the maximum number of bytes, list items or map entries, or 0 for other types."""
    if SIZE in schema:
        return int(schema[SIZE])
    if schema.get("x-kubernetes-int-or-string"):
        return _text_size({"maxLength": schema.get("maxLength")})
    match schema.get("type"):
        case "string":
            return _text_size(schema)
        case "array":
            if schema.get("maxItems") is not None:
                return max(int(schema["maxItems"]), 0)
            return (REQUEST_BYTES_MAX - 2) // (_least_bytes(schema.get("items") or {}) + 1)
        case "object" if isinstance(schema.get("additionalProperties"), dict):
            if schema.get("maxProperties") is not None:
                return max(int(schema["maxProperties"]), 0)
            return (REQUEST_BYTES_MAX - 2) // (_least_bytes(schema["additionalProperties"]) + 6)
    return 0


def _text_size(schema: Obj) -> int:
    format_ = schema.get("format", "")
    if format_ in _STRINGS:
        return _STRINGS[format_][1]
    if schema.get("maxLength") is not None:
        # maxLength counts characters, which have up to four bytes.
        return max(int(schema["maxLength"]), 0) * (1 if format_ == "byte" else 4)
    if schema.get("enum") and format_ != "byte":
        return max(len(str(value).encode()) for value in schema["enum"])
    return REQUEST_BYTES_MAX - 2


def _least_bytes(schema: Obj) -> int:
    """Return the length of the shortest JSON that the schema allows."""
    if schema.get("x-kubernetes-int-or-string"):
        return 1
    if schema.get("type") == "string" and schema.get("format") in _STRINGS:
        return _STRINGS[schema["format"]][0]
    least = _LEAST_BYTES.get(schema.get("type", ""), 1)
    properties = properties_of(schema)
    for name in set(schema.get("required") or ()):
        inner = properties.get(name)
        if isinstance(inner, dict) and inner.get("default") is None and has_type(inner):
            least += len(name) + _least_bytes(inner) + 4
    return least


def cardinality(schema: Obj, around: int | None) -> int:
    """Return how often a rule may run for one object.

    If `around` is None, only the request size limits that.
    """
    return REQUEST_BYTES_MAX // (_least_bytes(schema) + 1) if around is None else around
