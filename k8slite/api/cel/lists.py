"""List functions of Kubernetes and of CEL's sets and lists extensions. Pure."""

from __future__ import annotations

import operator
from collections.abc import Callable
from functools import reduce
from itertools import pairwise
from typing import Any

from k8slite.api.cel.budget import STEP, charge
from k8slite.api.cel.standard import signed, unsigned
from k8slite.api.cel.times import duration
from k8slite.api.cel.values import Duration, Timestamp, Uint, equal, is_less


def _is_sorted(values: list[Any]) -> bool:
    return all(is_less(left, right, or_equal=True) for left, right in pairwise(values))


def _sum(values: list[Any]) -> Any:
    kinds = set(map(type, values))
    if kinds <= {int}:
        return signed(sum(values))
    if kinds == {Uint}:
        return unsigned(sum(values))
    if kinds == {float}:
        return reduce(operator.add, values)  # `sum` rounds differently from Python 3.12 on
    if kinds == {Duration}:
        return duration(sum(value.nanos for value in values))
    raise ValueError("no such overload: sum")


def _extreme(name: str) -> Callable[[list[Any]], Any]:
    def call(values: list[Any]) -> Any:
        if not values:
            raise ValueError(f"{name} called on empty list")
        best = values[0]
        for value in values:
            if value != value or best != best:  # Kubernetes ignores a comparison with NaN
                continue
            if is_less(value, best) if name == "min" else is_less(best, value):
                best = value
        return best

    return call


def _index(values: list[Any], wanted: Any) -> int:
    return next((i for i, value in enumerate(values) if equal(value, wanted)), -1)


def _last_index(values: list[Any], wanted: Any) -> int:
    return next((i for i in range(len(values) - 1, -1, -1) if equal(values[i], wanted)), -1)


def _contains(whole: list[Any], part: list[Any]) -> bool:
    return all(_index(whole, value) >= 0 for value in part)


def _intersects(left: list[Any], right: list[Any]) -> bool:
    return any(_index(right, value) >= 0 for value in left)


def _sorted_by(values: list[Any], keys: list[Any]) -> list[Any]:
    types = set(map(type, keys))
    if len(types) > 1:
        raise ValueError("list elements must have the same type")
    if not types <= {bool, int, Uint, float, str, bytes, Duration, Timestamp}:
        raise ValueError("list elements must be comparable")
    return [values[i] for i in sorted(range(len(values)), key=keys.__getitem__)]


def _distinct(values: list[Any]) -> list[Any]:
    return [value for i, value in enumerate(values) if _index(values, value) == i]


def _flatten(values: list[Any], depth: int = 1) -> list[Any]:
    if depth < 0:
        raise ValueError("level must be non-negative")
    charge(len(values) * STEP)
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
    charge((end - start) * STEP // 4)
    return values[start:end]


FUNCTIONS: tuple[tuple[str, str, str, Callable[..., Any]], ...] = (
    (".isSorted", "L", "b", _is_sorted),
    (".sum", "L", "*", _sum),
    (".min", "L", "*", _extreme("min")),
    (".max", "L", "*", _extreme("max")),
    (".indexOf", "L?", "i", _index),
    (".lastIndexOf", "L?", "i", _last_index),
    (".sort", "L", "L", lambda values: _sorted_by(values, values)),
    (".@sortByAssociatedKeys", "LL", "L", _sorted_by),
    (".distinct", "L", "L", _distinct),
    (".flatten", "L", "L", _flatten),
    (".flatten", "Li", "L", _flatten),
    (".reverse", "L", "L", lambda values: values[::-1]),
    (".slice", "Lii", "L", _slice),
    ("lists.range", "i", "L", lambda count: list(range(count))),
    ("sets.contains", "LL", "b", _contains),
    ("sets.equivalent", "LL", "b", lambda a, b: _contains(a, b) and _contains(b, a)),
    ("sets.intersects", "LL", "b", _intersects),
)
