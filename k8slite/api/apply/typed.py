"""Checks an applied configuration against its schema, like structured-merge-diff before merging.

An apply cannot own fields that do not exist. So unknown fields are errors, whatever
`fieldValidation` says. The first one ends the check of its map.
"""

from __future__ import annotations

from typing import Any

import orjson

from k8slite.api.apply.shapes import Keys, key_values, keys_of_field, keys_of_schema
from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj
from k8slite.api.schema import Field, Type, get_type, type_of
from k8slite.api.status import go_text

Problems = list[str]
_NOT_DECLARED = "field not declared in schema"


def typed_problems(kind: Kind, obj: Obj, schema: Obj | None = None) -> str:
    """Type-check a configuration, and return its errors as text, or "" if it is valid.

    `schema` is a custom resource's openAPIV3Schema.
    """
    found: Problems = []
    type_ = type_of(kind)
    if type_ is not None:
        _struct(type_, obj, "", found)
    else:
        rest = {k: v for k, v in obj.items() if k not in ("apiVersion", "kind", "metadata")}
        _struct(get_type("meta.v1.ObjectMeta"), obj.get("metadata"), ".metadata", found)
        _structural(schema or _ANYTHING, rest, "", found)
    if len(found) == 1:
        return found[0]
    return "\n  ".join(["errors:", *found]) if found else ""


_ANYTHING = {"x-kubernetes-preserve-unknown-fields": True}


def _go(value: Any) -> str:
    """Format a JSON value like Go's %#v."""
    if isinstance(value, dict):
        inner = ", ".join(f"{_go(k)}:{_go(v)}" for k, v in sorted(value.items()))
        return f"map[string]interface {{}}{{{inner}}}"
    if isinstance(value, list):
        return f"[]interface {{}}{{{', '.join(map(_go, value))}}}"
    return "interface {}(nil)" if value is None else orjson.dumps(value).decode()


def _is_map(value: Any, path: str, found: Problems) -> bool:
    if value is not None and not isinstance(value, dict):
        found.append(f"{path}: expected map, got &{{{go_text(value)}}}")
    return isinstance(value, dict)


def _is_list(value: Any, path: str, found: Problems) -> bool:
    if value is not None and not isinstance(value, list):
        found.append(f"{path}: expected list, got &{{{go_text(value)}}}")
    return isinstance(value, list)


_GO_TYPES = {str: "string", bool: "bool", int: "int64", float: "float64"} | {
    dict: "map[string]interface {}",
    list: "[]interface {}",
}


def _scalar(wanted: str, value: Any, path: str, found: Problems) -> None:
    """Type-check a scalar as "string", "boolean" or "numeric".

    Any other `wanted` type accepts all scalars.
    """
    if value is None:
        return
    is_bool = isinstance(value, bool)
    if wanted == "numeric" and (is_bool or not isinstance(value, (int, float))):
        got = _GO_TYPES[type(value)]
        found.append(f"{path}: expected numeric (int or float), got {got}")
    elif wanted == "boolean" and not is_bool:
        found.append(f"{path}: expected boolean, got &{{{go_text(value)}}}")
    elif wanted == "string" and not isinstance(value, str):
        shown = f"&value.valueUnstructured{{Value:{_go(value)}}}"
        found.append(f"{path}: expected {wanted}, got {shown}")


def _struct(type_: Type, value: Any, path: str, found: Problems) -> None:
    if not _is_map(value, path, found):
        return
    for name, inner in value.items():
        field = type_.fields.get(name)
        if field is None:
            found.append(f"{path}.{name}: {_NOT_DECLARED}")
            return
        _field(field, field.shape, inner, f"{path}.{name}", found)


_SCALARS = {
    "s": "string",
    "B": "string",
    "b": "boolean",
    "i": "numeric",
    "l": "numeric",
    "n": "numeric",
}


def _field(field: Field, shape: str, value: Any, path: str, found: Problems) -> None:
    if shape[:1] == "{":
        if _is_map(value, path, found):
            for key, inner in value.items():
                _field(field, shape[1:], inner, f"{path}.{key}", found)
    elif shape[:1] == "[":
        if _is_list(value, path, found):
            keys = keys_of_field(field)
            for at, inner in _items(value, field.list_type, keys, path, found):
                _field(field, shape[1:], inner, at, found)
    elif field.code == "@":
        _struct(field.type, value, path, found)
    else:
        _scalar(_SCALARS.get(field.code, ""), value, path, found)


def _items(
    values: list[Any], list_type: str, keys: Keys, path: str, found: Problems
) -> list[tuple[str, Any]]:
    """Return the items that can be identified, with their paths."""
    items: list[tuple[str, Any]] = []
    seen: set[str] = set()
    for i, value in enumerate(values):
        if list_type not in ("map", "set"):
            items.append((f"{path}[{i}]", value))
            continue
        name = f"[={orjson.dumps(value).decode()}]"
        if list_type == "map":
            named = key_values(keys, value if isinstance(value, dict) else {})
            if keys and not named:
                found.append(
                    f"{path}: element {i}: associative list with keys has an element that omits"
                    f" all key fields [{' '.join(map(_go, keys))}] (and doesn't have default values"
                    " for any key fields)"
                )
                continue
            pairs = (f"{k}={orjson.dumps(v).decode()}" for k, v in named.items())
            name = f"[{','.join(pairs)}]"
        if name in seen:
            found.append(f"{path}: duplicate entries for key {name}")
        seen.add(name)
        items.append((path + name, value))
    return items


_STRUCTURAL = {"string": "string", "boolean": "boolean", "integer": "numeric", "number": "numeric"}


def _structural(schema: Obj, value: Any, path: str, found: Problems) -> None:
    type_ = schema.get("type")
    properties = schema.get("properties") or {}
    if schema.get("x-kubernetes-int-or-string"):
        return
    if type_ == "array":
        if _is_list(value, path, found):
            list_type = schema.get("x-kubernetes-list-type", "atomic")
            keys = keys_of_schema(schema)
            for at, inner in _items(value, list_type, keys, path, found):
                _structural(schema.get("items") or _ANYTHING, inner, at, found)
    elif type_ in _STRUCTURAL:
        _scalar(_STRUCTURAL[type_], value, path, found)
    elif _is_map(value, path, found) if type_ == "object" else isinstance(value, dict):
        extra = schema.get("additionalProperties")
        free = schema.get("x-kubernetes-preserve-unknown-fields") or extra is True
        for name, inner in value.items():
            at = f"{path}.{name}"
            if name in properties:
                _structural(properties[name], inner, at, found)
            elif isinstance(extra, dict):
                _structural(extra, inner, at, found)
            elif not free and not schema.get("x-kubernetes-embedded-resource"):
                found.append(f"{at}: {_NOT_DECLARED}")
                return
