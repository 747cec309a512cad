"""CEL's operators, conversions and functions of optionals, with the errors of cel-go. Pure."""

from __future__ import annotations

import math
import operator
import re
from collections.abc import Callable, Iterator
from typing import Any, Final

from k8slite.api.cel.budget import charge
from k8slite.api.cel.strings import as_text
from k8slite.api.cel.times import SECOND, duration, timestamp
from k8slite.api.cel.values import (
    NONE,
    TYPES,
    Duration,
    Optional,
    Uint,
    Unordered,
    equal,
    type_of,
)

_Row = tuple[str, str, str, Callable[..., Any]]
_POINTER_BYTES: Final = 8
_BOOLS: Final = {
    **dict.fromkeys(("1", "t", "T", "true", "TRUE", "True"), True),
    **dict.fromkeys(("0", "f", "F", "false", "FALSE", "False"), False),
}


def signed(number: int) -> int:
    """Convert a number to a CEL int. Raises ValueError if it does not fit in 64 bits."""
    if not -(2**63) <= number < 2**63:
        raise ValueError("integer overflow")
    return int(number)


def unsigned(number: int) -> Uint:
    """Convert a number to a CEL uint. Raises ValueError if it does not fit in 64 bits."""
    if not 0 <= number < 2**64:
        raise ValueError("unsigned integer overflow")
    return Uint(number)


def _quotient(left: int, right: int) -> int:
    """Divide two integers, truncating towards zero as Go does."""
    if not right:
        raise ValueError("division by zero")
    return abs(left) // abs(right) * (1 if (left < 0) == (right < 0) else -1)


def _remainder(left: int, right: int) -> int:
    if not right:
        raise ValueError("modulus by zero")
    return left - right * _quotient(left, right)


def _ratio(left: float, right: float) -> float:
    return left / right if right else left * math.copysign(math.inf, right)


def _arithmetic() -> Iterator[_Row]:
    exact = {"_+_": operator.add, "_-_": operator.sub, "_*_": operator.mul}

    def checked(compute: Callable[..., int], check: Callable[[int], int]) -> Callable[..., int]:
        return lambda left, right: check(compute(left, right))

    for name, compute in (exact | {"_/_": _quotient, "_%_": _remainder}).items():
        yield name, "ii", "i", checked(compute, signed)
        yield name, "uu", "u", checked(compute, unsigned)
    for name, compute in (exact | {"_/_": _ratio}).items():
        yield name, "dd", "d", compute


def _concatenated(left: list[Any], right: list[Any]) -> list[Any]:
    charge((len(left) + len(right)) * _POINTER_BYTES)
    return left.merged(right) if type(left) is Unordered else left + right


def _is_among(wanted: Any, items: list[Any]) -> bool:
    if type(wanted) is str:
        return wanted in items
    return any(equal(wanted, item) for item in items)


def _parser(name: str, pattern: str, convert: Callable[[str], Any]) -> Callable[[str], Any]:
    """Build a string conversion that is as strict as Go's.

    Python alone would also accept spaces, underscores and non-ASCII digits.
    """
    valid = re.compile(pattern, re.ASCII | re.IGNORECASE)

    def parse(text: str) -> Any:
        charge(len(text))
        try:
            if valid.fullmatch(text):
                return convert(text)
        except (KeyError, ValueError):
            pass
        raise ValueError(f"type conversion error from 'string' to '{name}'")

    return parse


def _double(text: str) -> float:
    if math.isinf(number := float(text)) and "inf" not in text.lower():
        raise ValueError("out of range")
    return number


def _truncated(number: float) -> int:
    if not -(2.0**63) < number < 2.0**63:
        raise ValueError("integer overflow")
    return int(number)


def _truncated_unsigned(number: float) -> Uint:
    return unsigned(int(number) if 0 <= number < math.inf else -1)


def _decoded(data: bytes) -> str:
    try:
        return data.decode()
    except UnicodeDecodeError:
        raise ValueError("invalid UTF-8 in bytes, cannot convert to string") from None


def _content(value: Optional) -> Any:
    if not value.present:
        raise ValueError("optional.none() dereference")
    return value.value


def _unless_zero(value: Any) -> Optional:
    return Optional(value) if value and value != Duration(0) else NONE


def _unwrapped(items: list[Any]) -> list[Any]:
    if any(type(item) is not Optional for item in items):
        raise ValueError("no such overload")
    return [item.value for item in items if item.present]


def _same(value: Any) -> Any:
    return value


_DOUBLE: Final = r"[+-]?(?:(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?|inf|infinity)|nan"
FUNCTIONS: tuple[_Row, ...] = (
    *_arithmetic(),
    ("_+_", "ss", "s", operator.add),
    ("_+_", "yy", "y", operator.add),
    ("_+_", "LL", "L", _concatenated),
    ("_+_", "te", "t", lambda at, span: timestamp(at.nanos + span.nanos, at.offset)),
    ("_+_", "et", "t", lambda span, at: timestamp(at.nanos + span.nanos, at.offset)),
    ("_+_", "ee", "e", lambda left, right: duration(left.nanos + right.nanos)),
    ("_-_", "te", "t", lambda at, span: timestamp(at.nanos - span.nanos, at.offset)),
    *(("_-_", both, "e", lambda a, b: duration(a.nanos - b.nanos)) for both in ("tt", "ee")),
    ("-_", "i", "i", lambda number: signed(-number)),
    ("-_", "d", "d", operator.neg),
    ("!_", "b", "b", operator.not_),
    ("@in", "?L", "b", _is_among),
    *(("@in", f"{key}m", "b", lambda key, found: key in found) for key in "biuds"),
    *(("@in", f"{key}m", "b", lambda *_: False) for key in TYPES if key not in "biuds"),
    *((name, sized, "i", len) for name in ("size", ".size") for sized in "syLm"),
    (".contains", "ss", "b", operator.contains),
    (".startsWith", "ss", "b", str.startswith),
    (".endsWith", "ss", "b", str.endswith),
    ("dyn", "?", "*", _same),
    ("type", "?", "T", type_of),
    *(("int", number, "i", signed) for number in "iu"),
    ("int", "d", "i", _truncated),
    ("int", "s", "i", _parser("int", r"[+-]?\d+", lambda text: signed(int(text)))),
    ("int", "t", "i", lambda at: at.nanos // SECOND),
    ("int", "e", "i", lambda span: span.nanos),
    *(("uint", number, "u", unsigned) for number in "iu"),
    ("uint", "d", "u", _truncated_unsigned),
    ("uint", "s", "u", _parser("uint", r"\d+", lambda text: unsigned(int(text)))),
    *(("double", number, "d", float) for number in "iud"),
    ("double", "s", "d", _parser("double", _DOUBLE, _double)),
    ("bool", "b", "b", _same),
    ("bool", "s", "b", _parser("bool", r"\w+", _BOOLS.__getitem__)),
    ("bytes", "s", "y", str.encode),
    ("bytes", "y", "y", _same),
    *(("string", scalar, "s", as_text) for scalar in "biudste"),
    ("string", "y", "s", _decoded),
    ("optional.of", "?", "o", Optional),
    ("optional.ofNonZeroValue", "?", "o", _unless_zero),
    ("optional.none", "", "o", lambda: NONE),
    (".hasValue", "o", "b", lambda value: value.present),
    (".value", "o", "*", _content),
    (".first", "L", "o", lambda items: Optional(items[0]) if items else NONE),
    (".last", "L", "o", lambda items: Optional(items[-1]) if items else NONE),
    (".unwrapOpt", "L", "L", _unwrapped),
    ("optional.unwrap", "L", "L", _unwrapped),
)
