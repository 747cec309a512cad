"""Ratcheting validation: updates may keep invalid values that did not change. Pure."""

from __future__ import annotations

from typing import Any

from k8slite.api.cel.rules import is_same, list_counterpart
from k8slite.api.meta import Obj
from k8slite.api.numbers import is_count
from k8slite.api.status import REQUIRED, FieldError

__all__ = ["that_are_new"]


def that_are_new(schema: Obj, errors: list[FieldError], new: Obj, old: Obj) -> list[FieldError]:
    """Remove errors about values that are the same in the old object."""
    return [error for error in errors if not _was_so(schema, error, new, old)]


def _was_so(schema: Any, error: FieldError, new: Any, old: Any) -> bool:
    """Follow the error's path through both objects, as far as it exists in both."""
    rest = error.field
    if rest == "<nil>":  # errors of combined schemas have the path in their text
        rest = error.detail.split('"')[1]
    while rest:
        if new is not None and is_same(schema, new, old):
            return True  # everything below is unchanged
        if not isinstance(schema, dict):
            return False
        if rest.startswith("["):
            index, _, rest = rest[1:].partition("]")
            if not isinstance(new, list) or not is_count(index) or int(index) >= len(new):
                return False
            item = new[int(index)]
            old, new, schema = list_counterpart(schema, item, old), item, schema.get("items")
        else:
            name = _next_name(new, rest)
            if name is None:
                # the field is missing: either its parent has changed or the path could not be
                # followed
                return error.type == REQUIRED and new == old
            rest = rest[len(name) :]
            before = old if isinstance(old, dict) else {}
            properties = schema.get("properties") or {}
            schema = properties.get(name, schema.get("additionalProperties"))
            old, new = before.get(name), new[name]
        rest = rest.removeprefix(".")
    return new is not None and is_same(schema, new, old)


def _next_name(value: Any, path: str) -> str | None:
    """The next key in the path. Keys may contain dots."""
    if not isinstance(value, dict):
        return None
    found = [
        key
        for key in value
        if path == key or (path.startswith(key) and path[len(key) : len(key) + 1] in (".", "["))
    ]
    return max(found, key=len, default=None)
