"""Computes the runtime cost of a CEL function call as Kubernetes does. Pure.

Where the upstream cost is uncertain, this one errs low, so that no expression is rejected that
Kubernetes accepts. Functions that are not listed cost 1.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from k8slite.api.cel.budget import STEP, charge

_TEXTS: Final = (str, bytes)
_SIZED: Final = (str, bytes, list, dict)


def _size(value: Any) -> int:
    return len(value) if isinstance(value, _SIZED) else 1


def _tenth(size: int) -> int:
    """Return the cost of scanning a string: one unit per ten characters, rounded up."""
    return (size + 9) // 10


def comparison_cost(left: Any, right: Any) -> int:
    return _tenth(min(_size(left), _size(right)))


def _traversed(value: Any, *_: Any) -> int:
    if isinstance(value, _TEXTS):
        return len(value) // 10
    if isinstance(value, (list, dict)):
        charge(len(value) * STEP // 4)  # short texts and empty lists are free in Kubernetes
        parts = [*value, *value.values()] if isinstance(value, dict) else value
        return sum(map(_traversed, parts))
    return 1


def _read(text: Any, *_: Any) -> int:
    return _tenth(_size(text))


def _converted(value: Any) -> int:
    return _tenth(len(value)) if type(value) is bytes else 1


def _searched(text: Any, pattern: Any, *_: Any) -> int:
    return _tenth(_size(text) + 1) * ((_size(pattern) + 3) // 4)


def _added(left: Any, right: Any) -> int:
    return _tenth(len(left) + _size(right)) if isinstance(left, _TEXTS) else 1


def _joined(parts: Any, separator: Any = "") -> int:
    if not isinstance(parts, list) or not parts:
        return 0
    return _tenth(2 * (sum(map(_size, parts)) + (len(parts) - 1) * _size(separator)))


def _pairs(times: int) -> Callable[..., int]:
    return lambda left, right: 1 + times * _size(left) * _size(right)


_NEW_LIST: Final = 11


def _sorted(*lists: Any) -> int:
    """Return the cost of comparing each item of the last list with all others."""
    items = lists[-1]
    has_texts = isinstance(items, list) and items and isinstance(items[0], _TEXTS)
    return int(_size(items) ** 2 * (2.1 if has_texts else 2)) + _NEW_LIST


def _selector(_: Any, text: Any) -> int:
    return 10 + _read(text) + (_size(text) + 1) // 2 * 50


CALL_COSTS: Final[dict[str, Callable[..., int]]] = {
    "_+_": _added,
    "@in": lambda _, found: len(found) if isinstance(found, list) else 1,
    "string": _converted,
    "bytes": lambda value: _tenth(len(value)) if type(value) is str else 1,
    **dict.fromkeys(("startsWith", "endsWith"), lambda text, part: comparison_cost(text, part)),
    "contains": lambda text, part: _read(text) * _read(part),
    **dict.fromkeys(("matches", "find", "findAll"), _searched),
    **dict.fromkeys(("isSorted", "sum", "max", "min", "indexOf", "lastIndexOf"), _traversed),
    **dict.fromkeys(("lowerAscii", "upperAscii", "substring", "trim", "format"), _read),
    **dict.fromkeys(("url", "ip", "cidr", "isIP", "isCIDR", "jsonpatch.escapeKey"), _read),
    **dict.fromkeys(("fieldSelector", "labelSelector"), _selector),
    **dict.fromkeys(("quantity", "isQuantity", "semver", "isSemver", "strings.quote"), _read),
    **dict.fromkeys(
        ("replace", "split", "ip.isCanonical"), lambda text, *_: _tenth(2 * _size(text))
    ),
    "join": _joined,
    "validate": lambda _, text: _tenth(_size(text) + 1),
    "check": lambda *_: 350_000,  # so an expression can afford two checks of the authorizer
    "sets.contains": _pairs(1),
    "sets.intersects": _pairs(1),
    "sets.equivalent": _pairs(2),
    "lists.range": lambda count: _NEW_LIST + (max(count, 0) if type(count) is int else 0),
    **dict.fromkeys(("reverse", "flatten"), lambda items, *_: _NEW_LIST + _size(items)),
    **dict.fromkeys(("sort", "@sortByAssociatedKeys", "distinct"), _sorted),
}
