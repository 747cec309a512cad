"""Objects inside custom resources: `x-kubernetes-embedded-resource`.

They have apiVersion, kind and metadata like all objects. Their metadata are decoded as ObjectMeta,
so unknown fields are dropped. `validation/definitions/embedded.py` validates them.
"""

from __future__ import annotations

from typing import Any

from k8slite.api.custom.structure import (
    field_schema,
    is_declared,
    is_property,
    item_schema,
)
from k8slite.api.encoding.normalise import BadValue, WrongType, normalise
from k8slite.api.meta import Obj
from k8slite.api.schema import get_type
from k8slite.api.status import FieldError, invalid_value

_STRING = "must be a string"


def below(schema: Any, value: Any, path: str) -> list[tuple[Any, Any, str]]:
    """Return the schema, value and path of all children of a map or list that have a schema."""
    return _children(schema, value, path, object)


def containers_below(schema: Any, value: Any, path: str) -> list[tuple[Any, Any, str]]:
    """Like `below`, but only the children that are maps or lists themselves."""
    return _children(schema, value, path, (dict, list))


def _children(
    schema: Any, value: Any, path: str, types: type | tuple[type, ...]
) -> list[tuple[Any, Any, str]]:
    if not isinstance(schema, dict):
        return []
    if isinstance(value, list):
        items = item_schema(schema)
        places = enumerate(value if is_declared(items) else ())
        return [(items, item, f"{path}[{i}]") for i, item in places if isinstance(item, types)]
    if not isinstance(value, dict):
        return []
    head = f"{path}." if path else ""
    return [
        (inner, item, head + name if is_property(schema, name) else f"{path}[{name}]")
        for name, item in value.items()
        if isinstance(item, types) and is_declared(inner := field_schema(schema, name))
    ]


def is_embedded(schema: Any, value: Any) -> bool:
    return (
        isinstance(value, dict)
        and isinstance(schema, dict)
        and bool(schema.get("x-kubernetes-embedded-resource"))
    )


def read_embedded(schema: Any, value: Any, path: str, unknown: list[str]) -> FieldError | None:
    """Normalise the metadata of all embedded objects in place. Returns the first error."""
    error = _read(value, path, unknown) if is_embedded(schema, value) else None
    for inner, item, at in containers_below(schema, value, path):
        inside = read_embedded(inner, item, at, unknown)
        error = error or inside
    return error


def _read(value: Obj, path: str, unknown: list[str]) -> FieldError | None:
    error = _read_metadata(value, path, unknown) if "metadata" in value else None
    for name in ("apiVersion", "kind"):
        if name in value and not isinstance(value[name], str):
            return invalid_value(f"{path}.{name}", value[name], _STRING)
    return error


def _read_metadata(value: Obj, path: str, unknown: list[str]) -> FieldError | None:
    given = value["metadata"]
    if given is not None and not isinstance(given, dict):
        what = {bool: "bool", str: "string", list: "array"}.get(type(given), "number")
        why = f"json: cannot unmarshal {what} into Go value of type v1.ObjectMeta"
        return invalid_value(f"{path}.metadata", given, why)
    fields: list[str] = []
    try:
        value["metadata"] = normalise(get_type("meta.v1.ObjectMeta"), dict(given or {}), fields)
    except (WrongType, BadValue) as error:
        return invalid_value(f"{path}.metadata", given, str(error))
    unknown += [f"{path}.metadata.{name}" for name in fields]
    return None
