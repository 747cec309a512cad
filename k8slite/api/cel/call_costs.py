"""Estimates the maximum cost of a function call, without its arguments, and its result's size.
Pure.

Kubernetes' own functions come first, then those of cel-go. Unknown calls cost 1.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import NamedTuple

from k8slite.api.cel.limits import MOST


class Range(NamedTuple):
    """The minimum and maximum of a cost or size."""

    least: int
    most: int

    def plus(self, other: Range) -> Range:
        return Range(min(self.least + other.least, MOST), min(self.most + other.most, MOST))

    def times(self, other: Range) -> Range:
        return Range(min(self.least * other.least, MOST), min(self.most * other.most, MOST))

    def scaled(self, factor: float) -> Range:
        """Multiply both bounds by a factor, rounding up."""
        return Range(*(min(math.ceil(float(value) * factor), MOST) for value in self))

    def union(self, other: Range) -> Range:
        return Range(min(self.least, other.least), max(self.most, other.most))


NOTHING = Range(0, 0)
ONE = Range(1, 1)
ANY_SIZE = Range(0, MOST)
_TRAVERSAL, _REGEX = 0.1, 0.25
_NAME_FORMAT_REGEX = 128
_ADDRESS = Range(4, 16)
"""The size of an IP address in bytes."""


class Operand(NamedTuple):
    """A target or an argument."""

    size: Range
    known: bool
    """Whether the size is known and not a guess."""
    type: str
    """The name of a message type; otherwise "string", "list" or "other"."""
    element: Range | None = None
    """The size of a list's text elements, or None."""
    integer: int | None = None
    """The value of an integer literal."""


class Call(NamedTuple):
    function: str
    overload: str
    target: Operand | None
    args: list[Operand]


_Cost = tuple[Range, Range | None]
"""The cost, and the size of the result, if known."""


def call_cost(call: Call) -> _Cost:
    """Return the cost of one overload."""
    own = _OWN.get(call.function)
    found = None if own is None else own(call)
    if found is None:
        theirs = _THEIRS.get(call.overload) or _THEIRS.get(call.function)
        found = None if theirs is None else theirs(call)
    return found or (ONE, None)


def _walked(size: Range, times: int = 1) -> Range:
    return size.scaled(times * _TRAVERSAL)


# --- Kubernetes' functions ------------------------------------------------------------------------


def _each(call: Call) -> _Cost | None:
    """Return the cost of reading a whole list or text."""
    if call.target is None:
        return None
    if call.target.type != "list":
        return _walked(call.target.size), None
    compared = ONE if call.target.element is None else ONE.plus(_walked(call.target.element))
    return call.target.size.times(compared), None


def _copied(call: Call) -> _Cost | None:
    return None if call.target is None else (_walked(call.target.size), call.target.size)


def _parsed(call: Call) -> _Cost | None:
    return (_walked(call.args[0].size), call.args[0].size) if len(call.args) == 1 else None


def _scanned(times: int) -> Callable[[Call], _Cost | None]:
    return lambda call: (_walked(call.args[0].size, times), None) if call.args else None


def _replaced(call: Call) -> _Cost | None:
    if call.target is None or len(call.args) < 2:
        return None
    text, old, new = call.target.size, call.args[0].size, call.args[1].size
    least = _after_replacing(text.least, old.most, new.least, grows=old.most > new.least)
    most = _after_replacing(text.most, old.least, new.most, grows=new.most > old.least)
    return _walked(text, 2), Range(least, most)


def _after_replacing(text: int, old: int, new: int, *, grows: bool) -> int:
    """Estimate a bound on the length of a string after `replace`.

    `grows` is true if that bound is reached by making as many replacements as possible.
    """
    if old == 0:  # insertions between all characters and at both ends
        return min((text + 1) * new + text, MOST)
    return min(math.ceil(float(text) / float(old)) * new, MOST) if grows else text


def _split(call: Call) -> _Cost | None:
    if call.target is None:
        return None
    size = call.target.size
    most = size.most
    if len(call.args) > 1 and call.args[1].integer is not None:
        most = call.args[1].integer % (MOST + 1)
    return _walked(size, 2), Range(0, most)


def _joined(call: Call) -> _Cost | None:
    if call.target is None:
        return None
    items = call.target.size
    size = items.times(call.target.element or ANY_SIZE) if call.target.type == "list" else NOTHING
    if call.args:
        between = Range(max(items.least - 1, 0), max(items.most - 1, 0))
        size = size.plus(call.args[0].size.times(between))
    return _walked(size), size


def _found(call: Call) -> _Cost | None:
    if call.target is None or not call.args:
        return None
    cost = _walked(call.target.size.plus(ONE)).times(call.args[0].size.scaled(_REGEX))
    return cost, Range(0, call.target.size.most)


def _contains_address(call: Call) -> _Cost | None:
    if call.target is None or not call.args:
        return None
    cost = _walked(_ADDRESS.plus(_ADDRESS))
    if call.function == "containsCIDR":
        cost = cost.plus(_walked(_ADDRESS)).plus(ONE)
    return cost.plus(_walked(call.args[0].size)) if call.overload == "Cs" else cost, None


def _validated(call: Call) -> _Cost | None:
    if call.target is None:
        return None
    return _walked(call.args[0].size).scaled(_NAME_FORMAT_REGEX * _REGEX), None


def _same(call: Call) -> _Cost | None:
    left, right = call.args
    if left.type != right.type:
        return None
    if left.type in _COMPARED_AT_ONCE:
        return ONE, None
    if left.type == "kubernetes.NamedFormat":
        return Range(1, 7), None
    if left.type == "kubernetes.URL":
        return _walked(Range(1, right.size.most if right.known else 1)), None
    return None


_COMPARED_AT_ONCE = frozenset(("net.IP", "net.CIDR", "kubernetes.Quantity", "kubernetes.Semver"))
_OWN: dict[str, Callable[[Call], _Cost | None]] = {
    **dict.fromkeys(("isSorted", "sum", "max", "min", "indexOf", "lastIndexOf"), _each),
    **dict.fromkeys(("lowerAscii", "upperAscii", "substring", "trim"), _copied),
    **dict.fromkeys(("containsIP", "containsCIDR"), _contains_address),
    **dict.fromkeys(("find", "findAll"), _found),
    **dict.fromkeys(("ip", "isIP", "cidr", "isCIDR"), _scanned(1)),
    **dict.fromkeys(("quantity", "isQuantity", "semver", "isSemver"), _scanned(1)),
    "ip.isCanonical": _scanned(2),
    "url": _parsed,
    "replace": _replaced,
    "split": _split,
    "join": _joined,
    "validate": _validated,
    "_==_": _same,
}

# --- cel-go's -------------------------------------------------------------------------------------


def _formatted(call: Call) -> _Cost | None:
    return None if call.target is None else (_walked(call.target.size), None)


def _to_bytes(call: Call) -> _Cost:
    size = call.args[0].size
    return _walked(size), Range(size.least, min(size.most * 4, MOST))


def _to_text(call: Call) -> _Cost:
    size = call.args[0].size
    return _walked(size), Range(size.least // 4, size.most)


def _quoted(call: Call) -> _Cost:
    size = call.args[0].size
    return _walked(size), Range(min(size.least + 2, MOST), min(size.most * 2 + 2, MOST))


def _begins(call: Call) -> _Cost | None:
    return (_walked(call.args[0].size), None) if len(call.args) == 1 else None


def _matched(call: Call) -> _Cost | None:
    return None if call.target is None else ((_found(call) or (ONE,))[0], None)


def _contains(call: Call) -> _Cost | None:
    if call.target is None:
        return None
    return _walked(call.target.size).times(_walked(call.args[0].size)), None


def _added(call: Call) -> _Cost:
    size = call.args[0].size.plus(call.args[1].size)
    return (ONE if call.overload == "add_list" else _walked(size)), size


def _compared(call: Call) -> _Cost:
    most = min(each.size.most for each in call.args)
    return _walked(Range(1 if most else 0, most)), None


def _sets(times: int) -> Callable[[Call], _Cost]:
    return lambda call: (
        call.args[0].size.times(call.args[1].size).scaled(times).plus(ONE),
        None,
    )


def _new_list(size: Range, factor: float = 1) -> _Cost:
    return size.scaled(factor).plus(Range(11, 11)), size


def _literal(operand: Operand, otherwise: int) -> int:
    return otherwise if operand.integer is None else max(operand.integer, 0)


def _rearranged(call: Call) -> _Cost | None:
    """Estimate `reverse`, and `flatten` with its optional depth."""
    depth = _literal(call.args[0], MOST) if call.args else 1
    return None if call.target is None else _new_list(call.target.size, depth)


def _sorted(call: Call) -> _Cost | None:
    """Estimate a call that may compare each item, or each sort key, with all others."""
    compared = call.args[0] if call.args else call.target
    factor = 2 + _TRAVERSAL if call.overload in ("string", "bytes") else 2
    return None if compared is None else _new_list(compared.size.times(compared.size), factor)


def _sliced(call: Call) -> _Cost | None:
    if call.target is None:
        return None
    count = (_literal(call.args[1], call.target.size.most) - _literal(call.args[0], 0)) % (MOST + 1)
    return _new_list(Range(count, count))


def _counted(call: Call) -> _Cost:
    count = _literal(call.args[0], MOST)
    return _new_list(Range(count, count))


_ORDERS = ("less", "less_equals", "greater", "greater_equals")
_THEIRS: dict[str, Callable[[Call], _Cost | None]] = {
    "format": _formatted,
    "string_to_bytes": _to_bytes,
    "bytes_to_string": _to_text,
    "strings.quote": _quoted,
    "startsWith": _begins,
    "endsWith": _begins,
    "in_list": lambda call: (call.args[1].size, None),
    "matches": _matched,
    "contains": _contains,
    **dict.fromkeys(("add_string", "add_bytes", "add_list"), _added),
    **dict.fromkeys(("equals", "not_equals"), _compared),
    **{f"{order}_{kind}": _compared for order in _ORDERS for kind in ("string", "bytes")},
    **dict.fromkeys(("reverse", "flatten"), _rearranged),
    **dict.fromkeys(("sort", "@sortByAssociatedKeys", "distinct"), _sorted),
    "slice": _sliced,
    "lists.range": _counted,
    "sets.contains": _sets(1),
    "sets.intersects": _sets(1),
    "sets.equivalent": _sets(2),
}
"""By overload, or by function if all overloads cost the same."""
