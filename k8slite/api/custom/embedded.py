"""Objects inside custom resources: `x-kubernetes-embedded-resource`.

They have apiVersion, kind and metadata like all objects. Their metadata are decoded as ObjectMeta,
so unknown fields are dropped. `validation/definitions/embedded.py` validates them.
"""

from __future__ import annotations

from typing import Any

from k8slite.api.encoding.normalise import BadValue, WrongType, normalise
from k8slite.api.meta import Obj
from k8slite.api.schema import get_type
from k8slite.api.status import FieldError, invalid_value

__all__ = ["TYPE_FIELDS", "below", "is_embedded", "read_embedded"]

TYPE_FIELDS = frozenset(("apiVersion", "kind", "metadata"))
_STRING = "must be a string"


def below(schema: Any, value: Any, path: str) -> list[tuple[Any, Any, str]]:
    """Return the schema, value and path of all children of a map or list that have a schema."""
    if not isinstance(schema, dict):
        return []
    if isinstance(value, list):
        return [(schema.get("items"), item, f"{path}[{i}]") for i, item in enumerate(value)]
    if not isinstance(value, dict):
        return []
    properties = schema.get("properties") or {}
    extra = schema.get("additionalProperties")
    head = f"{path}." if path else ""
    return [
        (properties[name], item, head + name)
        if name in properties
        else (extra, item, f"{path}[{name}]")
        for name, item in value.items()
        if name in properties or isinstance(extra, dict)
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
    if error is not None:
        return error
    for inner, item, at in below(schema, value, path):
        error = read_embedded(inner, item, at, unknown)
        if error is not None:
            return error
    return None


def _read(value: Obj, path: str, unknown: list[str]) -> FieldError | None:
    for name in ("apiVersion", "kind"):
        if name in value and not isinstance(value[name], str):
            return invalid_value(f"{path}.{name}", value[name], _STRING)
    if "metadata" not in value:
        return None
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
