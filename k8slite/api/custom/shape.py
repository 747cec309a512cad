"""Pruning and defaulting of custom resources by their schema, before validation.

Unknown fields are pruned, nulls that are not allowed are removed, and metadata of embedded objects
are normalised (`embedded.py`). Then defaults are applied, after normalising them in the same way
(`readable_defaults`).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import orjson

from k8slite.api.custom.embedded import read_embedded
from k8slite.api.custom.structure import (
    EMBEDDED,
    FREE_FORM,
    as_resource,
    field_schema,
    is_declared,
    is_type_field,
    item_schema,
)
from k8slite.api.equality import json_key
from k8slite.api.meta import Obj, copy
from k8slite.api.schema import get_type
from k8slite.api.status import FieldError, too_large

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
    _prune(as_resource(schema), o, "", pruned)
    inside: list[str] = []
    error = read_embedded_metadata(schema, o, inside)
    unknown += [*sorted(pruned), *sorted(inside)]
    return error


def read_embedded_metadata(schema: Obj, o: Obj, unknown: list[str]) -> FieldError | None:
    """Normalize the metadata of the objects inside a custom resource. Returns the first error."""
    return read_embedded({**schema, EMBEDDED: False}, o, "", unknown)


def _prune(schema: Obj, value: Any, path: str, unknown: list[str]) -> None:
    if schema is FREE_FORM:
        return
    if isinstance(value, list):
        items = item_schema(schema)
        for i, item in enumerate(value):
            if isinstance(item, (dict, list)):
                _prune(items, item, f"{path}[{i}]", unknown)
    elif isinstance(value, dict):
        _prune_fields(schema, value, f"{path}." if path else "", unknown)


def _prune_fields(schema: Obj, value: Obj, prefix: str, unknown: list[str]) -> None:
    for name, item in list(value.items()):
        if is_type_field(schema, name):
            continue
        inner = field_schema(schema, name)
        if inner is None:
            del value[name]
            unknown.append(prefix + name)
        elif isinstance(item, (dict, list)):
            _prune(inner, item, prefix + name, unknown)
        elif item is None and not inner.get("nullable") and inner.get("default") is None:
            del value[name]


def prune_value(schema: Obj, value: Any) -> Any:
    """Prune a value inside an object, and return it."""
    _prune(schema, value, "", [])
    return value


def has_unknown_fields(schema: Obj, value: Any) -> bool:
    """Return whether a value has undeclared fields. A null in a declared field is not one."""
    unknown: list[str] = []
    _prune(schema, copy(value), "", unknown)
    return bool(unknown)


def readable_defaults(schema: Obj) -> Obj:
    """Return the schema, with its defaults pruned and their invalid embedded metadata removed."""
    schema = copy(schema)
    _prune_defaults(schema)
    _read_defaults(schema, None, ())
    return schema


def _below(schema: Obj) -> list[tuple[str, Any]]:
    """Return the schemas directly below a schema. Only properties have a name."""
    others = ("", schema.get("items")), ("", schema.get("additionalProperties"))
    return [*(schema.get("properties") or {}).items(), *others]


def _prune_defaults(schema: Any) -> None:
    """Prune in place, except within embedded metadata, whose fields need no declaration.

    A valid CRD can have nulls in its defaults, and unknown fields in those of a map's values.
    """
    if not isinstance(schema, dict):
        return
    prune_value(schema, schema.get("default"))
    for name, inner in _below(schema):
        if not is_type_field(schema, name):
            _prune_defaults(inner)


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
    if not isinstance(schema, dict):
        return
    added = 0
    for holder, key, default in _lacking(schema, value):
        text = json_key(default)  # it writes 1.0 as 1
        added += len(text) + len(str(key))
        if added > DEFAULT_BYTES_MAX:
            raise too_large(f"defaults of the schema add more than {DEFAULT_BYTES_MAX} bytes")
        holder[key] = orjson.loads(text)


def _lacking(schema: Obj, value: Any) -> Iterator[tuple[Any, str | int, Any]]:
    """Yield each location that needs a default, together with that default.

    The value that the caller stores there is visited next.
    """
    inner: list[tuple[Any, Any]] = []
    if isinstance(value, list):
        items = item_schema(schema)
        inner = [(i, items) for i in range(len(value))]
    elif isinstance(value, dict):
        for name, own in (schema.get("properties") or {}).items():
            if name not in value and own.get("default") is not None:
                yield value, name, own["default"]
        inner = [
            (name, field_schema(schema, name))
            for name, item in value.items()
            if item is None or isinstance(item, (dict, list))
        ]
    for key, own in inner:
        if not is_declared(own):
            continue
        if value[key] is None and not own.get("nullable"):
            yield value, key, own.get("default")
        if isinstance(value[key], (dict, list)):
            yield from _lacking(own, value[key])
