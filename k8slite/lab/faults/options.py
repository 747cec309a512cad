"""Value types for fault options, and their mapping to command-line flags and Python arguments.

The general machinery for declaring and parsing options is in `grammar/fields.py`.
"""

from __future__ import annotations

import math
import re
from collections.abc import Sequence
from datetime import timedelta
from typing import Any, Final

import attrs

from k8slite.grammar.fields import (
    DURATION,
    DURATION_PATTERN,
    Invalid,
    Type,
    duration_text,
    key_of,
    shown,
)

_NUMBER: Final = r"[0-9]+(\.[0-9]+)?"
_BYTES_PER_SECOND: Final = {
    "bit": 1 / 8, "kbit": 1e3 / 8, "mbit": 1e6 / 8, "gbit": 1e9 / 8,
    "B/s": 1, "kB/s": 1e3, "MB/s": 1e6, "KiB/s": 2**10, "MiB/s": 2**20,
}  # fmt: skip
_RATE_FORM: Final = rf"({_NUMBER}) ?({'|'.join(_BYTES_PER_SECOND)})"


@attrs.frozen
class Option:
    """An option of a fault. `key` is its name in files and flags, `attribute` that in Python."""

    key: str
    attribute: str
    type: Type
    help: str
    default: Any
    flag: str
    """Its flag on the command line, such as `--for`."""
    is_positional: bool
    """Whether it is an argument on the command line instead."""

    @property
    def required(self) -> bool:
        return self.default is attrs.NOTHING

    @property
    def is_list(self) -> bool:
        return "items" in self.type.schema


def options_of(cls: type) -> Sequence[Option]:
    """The options of a class, with `target` first and `for` last."""
    flags = getattr(cls, "flags", {})
    positional = getattr(cls, "positional", ())
    found = []
    for field in attrs.fields(cls):
        key = key_of(field)
        kind = field.metadata["type"]
        words = field.metadata["help"]
        flag = "--" + re.sub("[A-Z]", lambda match: f"-{match[0].lower()}", flags.get(key, key))
        found.append(Option(key, field.name, kind, words, field.default, flag, key in positional))
    return sorted(found, key=lambda each: (each.key != "target", each.key == "for"))


def loosely(option: Option, value: Any) -> Any:
    """Convert an option's value from Python or the command line to its form in a scenario file.

    A number gets the unit that the option needs: seconds, or bytes per second. A single value
    stands for a list of one.
    """
    schema = option.type.schema
    if option.is_list:
        return list(value) if isinstance(value, list | tuple) else [value]
    if isinstance(value, float):
        value = _decimal(value) if math.isfinite(value) else str(value)
    if isinstance(value, bool) or not re.fullmatch(f"[-+]?{_NUMBER}", str(value)):
        return value
    if schema.get("type") in ("integer", "number"):
        return float(value) if "." in str(value) else int(value)
    return f"{value}{option.type.unit}" if option.type.unit else value


def _decimal(number: float) -> str:
    return f"{number:.9f}".rstrip("0").rstrip(".")


def _read_lifetime(value: Any) -> float:
    try:
        seconds: float = math.inf if value in ("inf", math.inf) else DURATION.read(value)
    except Invalid as error:
        if "such as" not in error.message:
            raise
        raise Invalid(f"must be a duration such as 20s, 2m or inf, not {shown(value)}") from None
    return seconds


LIFETIME: Final = Type(
    _read_lifetime,
    {"type": "string", "pattern": f"^({DURATION_PATTERN}|inf)$"},
    lambda seconds: "inf" if math.isinf(seconds) else duration_text(seconds),
    "s",
)
"""Seconds, or `inf` for no end."""


def _read_offset(value: Any) -> float:
    if isinstance(value, timedelta):
        return value.total_seconds()
    text = str(value)
    seconds: float = DURATION.read(text[1:] if text.startswith(("-", "+")) else value)
    return -seconds if text.startswith("-") else seconds


OFFSET: Final = Type(
    _read_offset,
    {"type": "string", "pattern": f"^[-+]?{DURATION_PATTERN}$"},
    lambda seconds: ("-" if seconds < 0 else "") + duration_text(abs(seconds)),
    "s",
)
"""Seconds, which may be negative."""


def bounded_duration(most: float, *, zero: bool = False) -> Type:
    """A duration of at most `most` seconds, which is above 0 unless `zero` allows it."""

    def read(value: Any) -> float:
        seconds: float = DURATION.read(value)
        if seconds > most or not (seconds or zero):
            raise Invalid(f"must be {'' if zero else 'above 0 and '}at most {most:g}s")
        return seconds

    return attrs.evolve(DURATION, read=read)


DELAY: Final = bounded_duration(60.0)
"""The type of the delay that is added to a packet or a sync."""


def _read_rate(value: Any) -> float:
    match = re.fullmatch(_RATE_FORM, str(value))
    if match is None:
        raise Invalid(f"must be a rate such as 1mbit, 100kbit or 50kB/s, not {shown(value)}")
    rate = float(match[1]) * _BYTES_PER_SECOND[match[3]]
    if rate < 1:
        raise Invalid("must be at least 1B/s; a partition lets nothing through")
    return rate


RATE: Final = Type(
    _read_rate,
    {"type": "string", "pattern": f"^{_RATE_FORM}$"},
    lambda rate: f"{rate / 1000:.0f}kB/s" if rate % 1000 == 0 else f"{_decimal(rate)}B/s",
    "B/s",
)
"""The type of a rate, which is read as bytes per second."""
