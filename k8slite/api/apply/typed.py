"""Checks an applied configuration against its schema, like structured-merge-diff before merging.

An apply cannot own fields that do not exist. So unknown fields are errors, whatever
`fieldValidation` says. The first one ends the check of its map.
"""

from __future__ import annotations

from typing import Any

import orjson

from k8slite.api.apply.shapes import Keys, key_values, keys_of_field, keys_of_schema
from k8slite.api.custom.structure import (
    FREE_FORM,
    applied_field_schema,
    as_resource,
    is_type_field,
    item_schema,
)
from k8slite.api.equality import json_key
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
        _structural(as_resource(schema or FREE_FORM), obj, "", found)
    if len(found) == 1:
        return found[0]
    return "\n  ".join(["errors:", *found]) if found else ""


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
        if problem := _unidentifiable(value, list_type):
            found.append(f"{path}: element {i}: associative list {problem}")
            break
        name = f"[={json_key(value).decode()}]"
        if list_type == "map":
            named = key_values(keys, value)
            if keys and not named:
                found.append(
                    f"{path}: element {i}: associative list with keys has an element that omits"
                    f" all key fields [{' '.join(map(_go, keys))}] (and doesn't have default values"
                    " for any key fields)"
                )
                continue
            pairs = (f"{k}={json_key(v).decode()}" for k, v in named.items())
            name = f"[{','.join(pairs)}]"
        if name in seen:
            found.append(f"{path}: duplicate entries for key {name}")
        seen.add(name)
        items.append((path + name, value))
    return items


def _unidentifiable(item: Any, list_type: str) -> str:
    """Return why an item of a set or a keyed list has no identity, or ""."""
    if list_type == "set":
        return "without keys has an element that's an explicit null" if item is None else ""
    if item is None:
        return "with keys may not have a null element"
    return "" if isinstance(item, dict) else "with keys may not have non-map elements"


_STRUCTURAL = {"string": "string", "boolean": "boolean", "integer": "numeric", "number": "numeric"}


def _structural(schema: Obj, value: Any, path: str, found: Problems) -> None:
    type_ = schema.get("type")
    if schema is FREE_FORM or schema.get("x-kubernetes-int-or-string"):
        return
    if type_ == "array":
        if _is_list(value, path, found):
            list_type = schema.get("x-kubernetes-list-type", "atomic")
            items = item_schema(schema)
            for at, inner in _items(value, list_type, keys_of_schema(schema), path, found):
                _structural(items, inner, at, found)
    elif type_ == "string" and schema.get("format", "byte") != "byte":  # validation checks it
        if isinstance(value, (dict, list)):
            found.append(f"{path}: expected any scalar, got &{{{go_text(value)}}}")
    elif type_ in _STRUCTURAL:
        _scalar(_STRUCTURAL[type_], value, path, found)
    elif _is_map(value, path, found) if type_ == "object" else isinstance(value, dict):
        _structural_fields(schema, value, path, found)


def _structural_fields(schema: Obj, value: Obj, path: str, found: Problems) -> None:
    for name, item in value.items():
        at = f"{path}.{name}"
        if is_type_field(schema, name):
            if name == "metadata":
                _struct(get_type("meta.v1.ObjectMeta"), item, at, found)
            else:
                _scalar("string", item, at, found)
        elif (inner := applied_field_schema(schema, name)) is not None:
            _structural(inner, item, at, found)
        else:
            found.append(f"{at}: {_NOT_DECLARED}")
            return
