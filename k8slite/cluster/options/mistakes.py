"""Collects all validation errors in a file, so that its author can fix them at once (pure)."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, TypeVar

from k8slite.grammar.fields import Invalid, Key

T = TypeVar("T")

ATTEMPTS_MAX: Final = 30


class Mistakes(Invalid):
    """A collection of validation errors, which acts as the first when caught as `Invalid`."""

    def __init__(self, found: Sequence[Invalid]) -> None:
        super().__init__(found[0].message, *found[0].path)
        self.all = list({str(each): each for each in found}.values())


def read_past_mistakes(read: Callable[[Any], T], data: Any) -> tuple[T, list[Invalid]]:
    """Read the data without its wrong fields. Returns the result and the mistakes.

    Raises Mistakes if what is left cannot be read either.
    """
    found: list[Invalid] = []
    for _ in range(ATTEMPTS_MAX):
        try:
            return read(data), found
        except Invalid as error:
            # A field that was taken out may now be missed, which is no mistake of the author's.
            if not any(each.path[: len(error.path)] == error.path for each in found):
                found.append(error)
            if (data := _without(data, error.path)) is None:
                break
    raise Mistakes(found)


def _without(data: Any, path: Sequence[Key]) -> Any:
    """A copy without the last field on the path. None if there is no such field."""
    if not path:
        return None
    key, rest = path[0], path[1:]
    if isinstance(data, Mapping) and key in data:
        if (inner := _without(data[key], rest)) is not None:
            return {**data, key: inner}
        return {other: value for other, value in data.items() if other != key}
    if isinstance(data, list) and isinstance(key, int) and key < len(data):
        inner = _without(data[key], rest)
        return None if inner is None else [*data[:key], inner, *data[key + 1 :]]
    return None
