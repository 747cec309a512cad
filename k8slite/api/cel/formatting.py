"""`string.format`, as in version 2 of cel-go's strings extension. Pure."""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Iterator
from typing import Any

from k8slite.api.cel.budget import BUDGET, charge
from k8slite.api.cel.strings import as_text
from k8slite.api.cel.values import type_of, weight
from k8slite.api.status import quote

_PART = re.compile(r"([^%]+)|%(%)|%(?:\.([0-9]{1,9}))?([sdfebxXo])|.", re.DOTALL)
_PRECISION_MAX = 100
_INTEGERS = ("int", "uint")
CLAUSE_TYPES = {
    "s": (
        *(*_INTEGERS, "double", "bool", "string", "bytes", "timestamp", "duration"),
        *("list", "map", "type", "null_type"),
    ),
    **dict.fromkeys("do", _INTEGERS),
    **dict.fromkeys("fe", ("double", "string")),
    **dict.fromkeys("xX", (*_INTEGERS, "string", "bytes")),
    "b": (*_INTEGERS, "bool"),
}
_NOT_FINITE = {"NaN": math.nan, "Infinity": math.inf, "-Infinity": -math.inf}
"""The only strings that `%f` and `%e` accept."""
_SUPERSCRIPTS = str.maketrans("0123456789-", "⁰¹²³⁴⁵⁶⁷⁸⁹⁻", "+")


def clauses(template: str) -> Iterator[tuple[str, str, int]]:
    """Yield the parts of a format string: plain text, or a verb and its precision.

    Raises ValueError.
    """
    for match in _PART.finditer(template):
        if match.lastindex is None:
            raise ValueError("could not parse formatting clause")
        yield match[1] or match[2] or "", match[4] or "", min(int(match[3] or 6), _PRECISION_MAX)


def type_error(verb: str, type_name: str) -> str:
    return f"error during formatting: %{verb} cannot format a value of type {type_name}"


def _format(template: str, arguments: list[Any]) -> str:
    charge(weight(arguments, BUDGET))
    parts, used = [], 0
    for text, verb, precision in clauses(template):
        if verb and used == len(arguments):
            raise ValueError(f"index {used} out of range")
        parts.append(_clause(arguments[used], verb, precision) if verb else text)
        used += bool(verb)
    return "".join(parts)


def _kind(value: Any, verb: str) -> str:
    """Return the name of a value's type. Raises ValueError if the verb cannot format it."""
    kind = type_of(value).name.removeprefix("google.protobuf.").lower()
    if kind not in CLAUSE_TYPES[verb]:
        raise ValueError(type_error(verb, kind))
    return kind


def _clause(value: Any, verb: str, precision: int) -> str:
    kind = _kind(value, verb)
    if verb in "fe":
        if kind == "string" and value not in _NOT_FINITE:
            raise ValueError(type_error(verb, kind))
        return _decimal(_NOT_FINITE.get(value, value), verb, precision)
    if verb == "s":
        if kind == "bytes":
            return str(value.decode())  # UnicodeDecodeError is a ValueError
        return _literal(value) if kind in ("list", "map") else as_text(value)
    if kind in ("string", "bytes"):
        digits: str = (value.encode() if kind == "string" else value).hex()
        return digits.upper() if verb == "X" else digits
    return format(int(value), verb)


def _decimal(number: float, verb: str, precision: int) -> str:
    """Format a number for the locale en-US, like golang.org/x/text."""
    if not math.isfinite(number):
        return str(number).replace("inf", "∞").replace("nan", "NaN")
    number += 0.0  # -0.0 has no sign
    if verb == "f":
        return f"{number:,.{precision}f}"
    mantissa, _, exponent = f"{number:.6e}".partition("e")  # upstream's precision is a width
    return f"{mantissa}×10{exponent.translate(_SUPERSCRIPTS)}".rjust(precision)


def _literal(value: Any) -> str:
    """Format a list, a map, or a value inside one."""
    match kind := _kind(value, "s"):
        case "list":
            return f"[{', '.join(map(_literal, value))}]"
        case "map":
            pairs = sorted((_literal(key), _literal(item)) for key, item in value.items())
            return "{" + ", ".join(map(":".join, pairs)) + "}"
        case "string":
            return quote(value)
        case "bytes":
            return f"b{quote(value.decode())}"
        case "double":
            return f"{value:.6f}" if math.isfinite(value) else f'"{as_text(value)}"'
        case "timestamp" | "duration":
            return f'{kind}("{as_text(value)}")'
    return as_text(value)


FUNCTIONS: tuple[tuple[str, str, str, Callable[..., Any]], ...] = ((".format", "sL", "s", _format),)
