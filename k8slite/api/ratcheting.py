"""Ratcheting validation: updates may keep invalid values that did not change. Pure."""

from __future__ import annotations

import re
from functools import cached_property
from typing import Any

from k8slite.api.cel.rules import counterparts, is_same
from k8slite.api.custom.structure import field_schema, item_schema
from k8slite.api.meta import Obj
from k8slite.api.status import FieldError


def that_are_new(schema: Obj, errors: list[FieldError], new: Obj, old: Obj) -> list[FieldError]:
    """Remove errors about values that are the same in the old object."""
    root = _Change(schema, new, old)
    return [error for error in errors if not _was_so(root, error)]


class _Change:
    """A value and its old counterpart. Results are kept, as there can be many errors."""

    def __init__(self, schema: Any, new: Any, old: Any) -> None:
        self.schema, self.new, self.old = schema, new, old
        self.is_same = new is not None and is_same(schema, new, old)

    @cached_property
    def inner(self) -> dict[str, _Change]:
        """The changes of the child values, keyed by path segment, such as "name" or "[3]"."""
        schema, new = self.schema, self.new
        if isinstance(schema, dict) and isinstance(new, list):
            before = enumerate(counterparts(schema, new, self.old))
            return {f"[{i}]": _Change(item_schema(schema), new[i], item) for i, item in before}
        if isinstance(schema, dict) and isinstance(new, dict):
            old = self.old if isinstance(self.old, dict) else {}
            return {k: _Change(field_schema(schema, k), v, old.get(k)) for k, v in new.items()}
        return {}


def _was_so(change: _Change, error: FieldError) -> bool:
    """Follow the error's path through both objects, up to a value that is unchanged."""
    rest = error.field
    if rest == "<nil>":  # errors of combined schemas and of ranges have the path in their text
        text = error.detail
        rest = text.split('"')[1] if text.startswith('"') else text.partition(" in ")[2]
    while rest and not change.is_same:
        ends = (match.start() for match in re.finditer(r"[.\[]|$", rest))  # keys may contain dots
        end = max((each for each in ends if rest[:each] in change.inner), default=None)
        if end is None:
            return False
        change, rest = change.inner[rest[:end]], rest[end:].removeprefix(".")
    return change.is_same
