"""Validates `x-kubernetes-list-type`: sets and maps must not contain duplicates."""

from __future__ import annotations

from typing import Any

import orjson

from k8slite.api.custom.embedded import containers_below
from k8slite.api.equality import json_key
from k8slite.api.status import FieldError, duplicate, invalid_value

_NO_OBJECT = "must be an object for an array of list-type map"


def validate_list_types(schema: Any, value: Any, path: str = "") -> list[FieldError]:
    """Check set and map lists for duplicates, reporting each once at its second occurrence."""
    errors: list[FieldError] = []
    if isinstance(value, list) and isinstance(schema, dict):
        match schema.get("x-kubernetes-list-type"):
            case "set":
                errors += _unique(value, path)
            case "map":
                errors += _unique_keys(schema.get("x-kubernetes-list-map-keys") or (), value, path)
    for inner, item, at in containers_below(schema, value, path):
        errors += validate_list_types(inner, item, at)
    return errors


def _unique(items: list[Any], path: str) -> list[FieldError]:
    errors = []
    seen = dict[bytes, int]()
    for i, item in enumerate(items):
        text = json_key(item)
        seen[text] = seen.get(text, 0) + 1
        if seen[text] == 2:
            errors.append(duplicate(f"{path}[{i}]", orjson.loads(text)))
    return errors


def _unique_keys(keys: Any, items: list[Any], path: str) -> list[FieldError]:
    for i, item in enumerate(items):
        if item is not None and not isinstance(item, dict):
            return [invalid_value(f"{path}[{i}]", item, _NO_OBJECT)]
    return _unique([{k: item[k] for k in keys if k in item} for item in map(_some, items)], path)


def _some(item: Any) -> Any:
    return item or {}
