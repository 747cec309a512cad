"""List functions of Kubernetes and of CEL's sets and lists extensions. Pure."""

from __future__ import annotations

import datetime
from collections.abc import Callable
from itertools import pairwise
from typing import Any

from k8slite.api.cel.budget import STEP, charge

__all__ = ["FUNCTIONS"]


def _same(left: Any, right: Any) -> bool:
    """CEL's equality: numbers compare by value, and booleans are not numbers."""
    if isinstance(left, bool) != isinstance(right, bool):
        return False
    return bool(left == right)


def _is_sorted(values: list[Any]) -> bool:
    try:
        return all(a <= b for a, b in pairwise(values))
    except TypeError:
        raise ValueError("no such overload: isSorted") from None


def _sum(values: list[Any]) -> Any:
    if not values:
        return 0
    if not isinstance(values[0], (int, float, datetime.timedelta)):
        raise ValueError("no such overload: sum")
    try:
        total = values[0]
        for value in values[1:]:
            total = total + value
    except TypeError:
        raise ValueError("no such overload: sum") from None
    return total


def _extreme(choose: Callable[[list[Any]], Any], name: str) -> Callable[[list[Any]], Any]:
    def call(values: list[Any]) -> Any:
        if not values:
            raise ValueError(f"{name} called on empty list")
        try:
            return choose(values)
        except TypeError:
            raise ValueError(f"no such overload: {name}") from None

    return call


def _index(values: list[Any], wanted: Any) -> int:
    return next((i for i, value in enumerate(values) if _same(value, wanted)), -1)


def _last_index(values: list[Any], wanted: Any) -> int:
    return next((i for i in range(len(values) - 1, -1, -1) if _same(values[i], wanted)), -1)


def _contains(whole: list[Any], part: list[Any]) -> bool:
    charge(len(whole) * len(part) * STEP)
    return all(_index(whole, value) >= 0 for value in part)


def _intersects(left: list[Any], right: list[Any]) -> bool:
    charge(len(left) * len(right) * STEP)
    return any(_index(right, value) >= 0 for value in left)


def _sorted_by(values: list[Any], keys: list[Any]) -> list[Any]:
    types = set(map(type, keys))
    if len(types) > 1:
        raise ValueError("list elements must have the same type")
    if types & {list, dict, type(None)}:
        raise ValueError("list elements must be comparable")
    return [values[i] for i in sorted(range(len(values)), key=keys.__getitem__)]


def _distinct(values: list[Any]) -> list[Any]:
    charge(len(values) ** 2 * STEP)
    return [value for i, value in enumerate(values) if _index(values, value) == i]


def _flatten(values: list[Any], depth: int = 1) -> list[Any]:
    if depth < 0:
        raise ValueError("level must be non-negative")
    flat: list[Any] = []
    for value in values:
        flat += _flatten(value, depth - 1) if depth and isinstance(value, list) else [value]
    return flat


def _slice(values: list[Any], start: int, end: int) -> list[Any]:
    for wrong, why in (
        (min(start, end) < 0, "negative indexes not supported"),
        (start > end, "start index must be less than or equal to end index"),
        (end > len(values), f"list is length {len(values)}"),
    ):
        if wrong:
            raise ValueError(f"cannot slice({start}, {end}), {why}")
    return values[start:end]


def _range(count: int) -> list[int]:
    charge(max(count, 0) * STEP)
    return list(range(count))


FUNCTIONS: tuple[tuple[str, str, str, Callable[..., Any]], ...] = (
    (".isSorted", "L", "b", _is_sorted),
    (".sum", "L", "*", _sum),
    (".min", "L", "*", _extreme(min, "min")),
    (".max", "L", "*", _extreme(max, "max")),
    (".@indexOf", "L?", "i", _index),
    (".@lastIndexOf", "L?", "i", _last_index),
    (".@sort", "L", "L", lambda values: _sorted_by(values, values)),
    (".@@sortByAssociatedKeys", "LL", "L", _sorted_by),
    (".@distinct", "L", "L", _distinct),
    (".@flatten", "L", "L", _flatten),
    (".@flatten", "Li", "L", _flatten),
    (".@reverse", "L", "L", lambda values: values[::-1]),
    (".@slice", "Lii", "L", _slice),
    ("@lists.range", "i", "L", _range),
    ("sets.contains", "LL", "b", _contains),
    ("sets.equivalent", "LL", "b", lambda a, b: _contains(a, b) and _contains(b, a)),
    ("sets.intersects", "LL", "b", _intersects),
)
