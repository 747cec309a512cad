"""Pruning and defaulting of custom resources by their schema, before validation.

Unknown fields are pruned, nulls that are not allowed are removed, and metadata of embedded objects
are normalised (`embedded.py`). Then defaults are applied, after normalising them in the same way
(`readable_defaults`).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import orjson

from k8slite.api.custom.embedded import TYPE_FIELDS, read_embedded
from k8slite.api.meta import Obj, copy
from k8slite.api.schema import get_type
from k8slite.api.status import FieldError, too_large

__all__ = ["apply_schema_defaults", "prune", "prune_value", "readable_defaults"]

DEFAULT_BYTES_MAX = 3 * 1024 * 1024


def prune(schema: Obj, o: Obj, unknown: list[str]) -> FieldError | None:
    """Remove fields that are not in the schema, in place, and add their paths to `unknown`. Returns
    an error if an embedded object cannot be decoded.
    """
    if isinstance(o.get("metadata"), dict):
        known = get_type("meta.v1.ObjectMeta").fields
        for name in [n for n in o["metadata"] if n not in known]:
            del o["metadata"][name]
            unknown.append(f"metadata.{name}")
    pruned: list[str] = []
    _prune({**schema, "x-kubernetes-embedded-resource": True}, o, "", pruned)
    inside: list[str] = []
    error = read_embedded({**schema, "x-kubernetes-embedded-resource": False}, o, "", inside)
    unknown += [*sorted(pruned), *sorted(inside)]
    return error


def _prune(schema: Any, value: Any, path: str, unknown: list[str]) -> None:
    known = schema if isinstance(schema, dict) else {}  # `true` accepts all but objects
    if isinstance(value, list):
        for i, item in enumerate(value):
            _prune(known.get("items"), item, f"{path}[{i}]", unknown)
        return
    if not isinstance(value, dict):
        return
    properties = known.get("properties") or {}
    extra = known.get("additionalProperties")
    embedded = known.get("x-kubernetes-embedded-resource")
    for name in list(value):
        if embedded and name in TYPE_FIELDS:
            continue
        below = f"{path}.{name}" if path else name
        inner = properties.get(name, extra)
        if inner is None:
            if not known.get("x-kubernetes-preserve-unknown-fields"):
                del value[name]
                unknown.append(below)
        elif value[name] is None and _refuses_null(inner) and inner.get("default") is None:
            del value[name]
        else:
            _prune(inner, value[name], below, unknown)


def _refuses_null(schema: Any) -> bool:
    return isinstance(schema, dict) and not schema.get("nullable")


def prune_value(schema: Obj, value: Any) -> Any:
    """Prune a value inside an object, and return it."""
    _prune(schema, value, "", [])
    return value


def readable_defaults(schema: Obj) -> Obj:
    """Return the schema, with invalid metadata of embedded objects removed from its defaults."""
    if not _has_embedded(schema):
        return schema
    schema = copy(schema)
    _read_defaults(schema, None, ())
    return schema


def _below(schema: Obj) -> list[tuple[str, Any]]:
    """Return the schemas directly below a schema. Only properties have a name."""
    others = ("", schema.get("items")), ("", schema.get("additionalProperties"))
    return [*(schema.get("properties") or {}).items(), *others]


def _has_embedded(schema: Any) -> bool:
    return isinstance(schema, dict) and (
        bool(schema.get("x-kubernetes-embedded-resource"))
        or any(_has_embedded(inner) for _, inner in _below(schema))
    )


def _read_defaults(schema: Any, around: Obj | None, path: tuple[str, ...]) -> None:
    """Normalize a schema's defaults for embedded resources, in place.

    `around` is the schema of the enclosing embedded resource, and `path` is the path within it.
    """
    if not isinstance(schema, dict):
        return
    if schema.get("x-kubernetes-embedded-resource"):
        around, path = schema, ()
    if schema.get("default") is not None:
        whole = schema["default"]
        for name in reversed(path):
            whole = {name: whole}
        read_embedded(around or schema, whole, "", [])
        for name in path:
            whole = (whole or {}).get(name)
        schema["default"] = whole
    for name, inner in _below(schema):
        if around is not None and name:
            _read_defaults(inner, around, (*path, name))
        else:
            _read_defaults(inner, None, ())


def apply_schema_defaults(schema: Any, value: Any) -> None:
    """Apply defaults in place, also to nulls that are not allowed. Raises ApiError 413."""
    added = 0
    for holder, key, default in _lacking(schema, value):
        text = orjson.dumps(default)
        added += len(text) + len(str(key))
        if added > DEFAULT_BYTES_MAX:
            raise too_large(f"defaults of the schema add more than {DEFAULT_BYTES_MAX} bytes")
        holder[key] = orjson.loads(text)


def _lacking(schema: Any, value: Any) -> Iterator[tuple[Any, str | int, Any]]:
    """Yield each location that needs a default, together with that default.

    The value that the caller stores there is visited next.
    """
    inner: list[tuple[Any, Any]] = []
    if isinstance(schema, dict) and isinstance(value, list):
        inner = [(i, schema.get("items")) for i in range(len(value))]
    elif isinstance(schema, dict) and isinstance(value, dict):
        properties = schema.get("properties") or {}
        extra = schema.get("additionalProperties")
        for name, own in properties.items():
            if name not in value and own.get("default") is not None:
                yield value, name, own["default"]
        inner = [(name, properties.get(name, extra)) for name in value]
    for key, own in inner:
        if value[key] is None and _refuses_null(own):
            yield value, key, own.get("default")
        if isinstance(value[key], (dict, list)):
            yield from _lacking(own, value[key])
