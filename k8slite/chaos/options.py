"""The options of faults: how each type of value is read, written and described in a JSON Schema.

A fault declares each option once, on its field (`option`). The parser of scenario steps, the
command line and the schema are all derived from these declarations.
"""

from __future__ import annotations

import difflib
import math
import re
from collections.abc import Callable, Iterable
from typing import Any, Final

import attrs

from k8slite.api.values.duration import parse_duration

__all__ = [
    "BOOLEAN", "DURATION", "OFFSET", "PERCENT", "RATE", "TEXT", "InvalidFault", "Option",
    "ValueType", "bounded_duration", "format_seconds", "integer", "list_of", "one_of", "option",
    "options_of", "suggestion",
]  # fmt: skip

_NUMBER: Final = r"[0-9]+(\.[0-9]+)?"
_DURATION: Final = rf"({_NUMBER}(ns|us|µs|ms|s|m|h))+"
_BYTES_PER_SECOND: Final = {
    "bit": 1 / 8, "kbit": 1e3 / 8, "mbit": 1e6 / 8, "gbit": 1e9 / 8,
    "B/s": 1, "kB/s": 1e3, "MB/s": 1e6, "KiB/s": 2**10, "MiB/s": 2**20,
}  # fmt: skip
_RATE: Final = rf"({_NUMBER}) ?({'|'.join(_BYTES_PER_SECOND)})"


class InvalidFault(ValueError):
    """A fault or target is written wrongly.

    `path` has the keys that lead to the mistake within the step, such as ("delay", "by"), so that
    a caller can find its line. `reason` is the message without them.
    """

    def __init__(self, reason: str, *path: str) -> None:
        super().__init__(f"{'.'.join(path)}: {reason}" if path else reason)
        self.reason = reason
        self.path = path


def suggestion(word: object, known: Iterable[str]) -> str:
    """The end of a message about an unknown word: the nearest known word, or else all of them."""
    words = list(known)
    if nearest := difflib.get_close_matches(str(word), words, 1):
        return f"did you mean {nearest[0]!r}?"
    return f"use one of {', '.join(words)}"


def _same(value: Any) -> Any:
    return value


@attrs.frozen
class ValueType:
    """A type of option values.

    `read` turns a value of a file into a Python value, and raises ValueError with a message for
    the user. `write` is its inverse. `loosen` turns what the command line and Python also accept,
    such as a number of seconds, into the form of a file. `metavar` is "" for a flag.
    """

    metavar: str
    schema: dict[str, Any] = attrs.field(hash=False)
    read: Callable[[Any], Any]
    write: Callable[[Any], Any] = _same
    loosen: Callable[[Any], Any] = _same


@attrs.frozen
class Option:
    """An option of a fault. `key` is its name in files and flags, `attribute` that in Python."""

    key: str
    attribute: str
    type: ValueType
    help: str
    default: Any

    @property
    def required(self) -> bool:
        return self.default is attrs.NOTHING


def option(key: str, type: ValueType, help: str) -> dict[str, Any]:  # noqa: A002
    """The metadata that makes an attrs field an option."""
    return {"option": (key, type, help)}


def options_of(cls: type) -> list[Option]:
    """The options of an attrs class, with `for` last."""
    found = []
    for field in attrs.fields(cls):
        key, value_type, words = field.metadata["option"]
        found.append(Option(key, field.name, value_type, words, field.default))
    return sorted(found, key=lambda each: each.key == "for")


def _is_number(value: object) -> bool:
    return isinstance(value, (int, float)) and not isinstance(value, bool)


def _decimal(number: float) -> str:
    return f"{number:.6f}".rstrip("0").rstrip(".")


# --- times ---------------------------------------------------------------------------------------


def format_seconds(seconds: float) -> str:
    """Write a duration as `5s`, `200ms` or `inf`."""
    if math.isinf(seconds):
        return "inf"
    return f"{_decimal(seconds * 1000)}ms" if 0 < abs(seconds) < 1 else f"{_decimal(seconds)}s"


def _read_offset(value: object) -> float:
    if _is_number(value) and value != 0:
        raise ValueError(f"{value} has no unit: write {value}s or {value}ms")
    if isinstance(value, str) and re.fullmatch(_NUMBER, value) and value != "0":
        raise ValueError(f"{value} has no unit: write {value}s or {value}ms")
    try:
        return parse_duration(str(value))
    except ValueError:
        raise ValueError(f"{value!r} is not a time such as 200ms, 20s or 2m") from None


def _read_duration(value: object) -> float:
    seconds = math.inf if value in ("inf", math.inf) else _read_offset(value)
    if seconds < 0:
        raise ValueError(f"{value!r} is not a time such as 200ms, 20s or 2m: it is negative")
    return seconds


def _with_unit(value: Any) -> Any:
    if _is_number(value):
        return format_seconds(value)
    return f"{value}s" if re.fullmatch(f"[-+]?{_NUMBER}", str(value)) else value


def _time(pattern: str, read: Callable[[Any], float]) -> ValueType:
    schema = {"type": "string", "pattern": f"^({pattern})$"}
    return ValueType("TIME", schema, read, format_seconds, _with_unit)


DURATION: Final = _time(f"{_DURATION}|0|inf", _read_duration)
"""Seconds; `inf` is math.inf."""
OFFSET: Final = _time(f"[-+]?{_DURATION}", _read_offset)
"""Seconds, which may be negative."""


def bounded_duration(most: float, *, zero: bool = False) -> ValueType:
    """A duration of at most `most` seconds, which is above 0 unless `zero` allows it."""

    def read(value: object) -> float:
        seconds = _read_duration(value)
        if seconds > most or not (seconds or zero):
            above = "" if zero else "above 0 and "
            raise ValueError(f"must be {above}at most {format_seconds(most)}")
        return seconds

    return _time(f"{_DURATION}|0", read)


# --- numbers -------------------------------------------------------------------------------------


def _read_percent(value: Any) -> float:
    if not _is_number(value) and not re.fullmatch(f"-?{_NUMBER}%?", str(value)):
        raise ValueError(f"{value!r} is not a percentage such as 20")
    percent = float(str(value).removesuffix("%"))
    if not 0 < percent <= 100:
        raise ValueError("must be above 0 and at most 100")
    return percent


PERCENT: Final = ValueType(
    "PERCENT",
    {
        "type": ["number", "string"],
        "exclusiveMinimum": 0,
        "maximum": 100,
        "pattern": f"^{_NUMBER}%?$",
    },
    _read_percent,
    lambda percent: int(percent) if percent == int(percent) else percent,
)


def _read_rate(value: object) -> float:
    match = re.fullmatch(_RATE, str(value))
    if match is None:
        raise ValueError(f"{value!r} is not a rate such as 1mbit, 100kbit or 50kB/s")
    rate = float(match[1]) * _BYTES_PER_SECOND[match[3]]
    if rate < 1:
        raise ValueError("must be at least 1B/s; a partition lets nothing through")
    return rate


def _write_rate(rate: float) -> str:
    return f"{_decimal(rate / 1000)}kB/s" if rate >= 1000 else f"{_decimal(rate)}B/s"


RATE: Final = ValueType(
    "RATE",
    {"type": "string", "pattern": f"^{_RATE}$"},
    _read_rate,
    _write_rate,
    lambda value: _write_rate(value) if _is_number(value) else value,
)
"""Bytes per second."""


def integer(least: int, most: int | None = None) -> ValueType:
    """A whole number within bounds."""

    def read(value: object) -> int:
        if not isinstance(value, int) or isinstance(value, bool):
            raise ValueError(f"{value!r} is not a whole number")
        if value < least or (most is not None and value > most):
            bounds = f"at least {least}" if most is None else f"from {least} to {most}"
            raise ValueError(f"must be {bounds}")
        return value

    def loosen(value: Any) -> Any:
        return int(value) if isinstance(value, str) and re.fullmatch("-?[0-9]+", value) else value

    schema = {"type": "integer", "minimum": least, **({} if most is None else {"maximum": most})}
    return ValueType("N", schema, read, loosen=loosen)


# --- words ---------------------------------------------------------------------------------------


def _read_text(value: object) -> str:
    if not isinstance(value, str) or not value:
        raise ValueError(f"{value!r} is not a text")
    return value


def _read_boolean(value: object) -> bool:
    if not isinstance(value, bool):
        raise ValueError(f"{value!r} is neither true nor false")
    return value


TEXT: Final = ValueType("TEXT", {"type": "string", "minLength": 1}, _read_text)
BOOLEAN: Final = ValueType("", {"type": "boolean"}, _read_boolean)


def one_of(*words: str) -> ValueType:
    """One of these words."""

    def read(value: object) -> object:
        if value not in words:
            raise ValueError(f"there is no {value!r}: {suggestion(value, words)}")
        return value

    return ValueType("|".join(words), {"enum": list(words)}, read)


def list_of(item: ValueType) -> ValueType:
    """A list, which is a tuple in Python. On the command line, its flag is repeated."""

    def read(value: object) -> tuple[Any, ...]:
        if not isinstance(value, (list, tuple)):
            raise ValueError(f"{value!r} is not a list: write [{value}]")
        return tuple(item.read(each) for each in value)

    def loosen(value: Any) -> list[Any]:
        values = value if isinstance(value, (list, tuple)) else [value]
        return [item.loosen(each) for each in values]

    schema = {"type": "array", "items": item.schema}
    return ValueType(item.metavar, schema, read, lambda all_: [*map(item.write, all_)], loosen)
