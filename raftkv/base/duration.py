"""Parses durations such as "1h30m", "1.5s" and "250ms". Pure.

`seconds_of` reads what users give to our own flags, files and functions. The fields of Kubernetes
need exactly Go's time.ParseDuration, which is `parse_duration`.
"""

from __future__ import annotations

import math
import re
from datetime import timedelta
from typing import Final, TypeAlias

Duration: TypeAlias = str | float | timedelta
"""Text such as "90s", "1m30s" or "2d"; a number of seconds; or a timedelta."""
PATTERN: Final = r"((\d+(\.\d*)?|\.\d+)d)?((\d+(\.\d*)?|\.\d+)(ns|us|µs|μs|ms|s|m|h))*"
"""A duration with units, or the empty text."""

_UNITS: Final = {
    "ns": 1,
    "us": 1_000,
    "µs": 1_000,  # the micro sign, and below it the Greek letter
    "μs": 1_000,
    "ms": 1_000_000,
    "s": 1_000_000_000,
    "m": 60 * 1_000_000_000,
    "h": 3600 * 1_000_000_000,
}
_PART: Final = re.compile(r"(\d*(?:\.\d*)?)([^.\d]*)", re.ASCII)
_TOO_LONG: Final = 1 << 63


def parse_nanoseconds(text: str) -> int:
    """Parse a duration of Go into whole nanoseconds. Raises ValueError with Go's message."""
    rest = text[1:] if text.startswith(("-", "+")) else text
    if rest == "0":
        return 0
    total = 0 if rest else _TOO_LONG
    while rest and total < _TOO_LONG:
        part = _PART.match(rest)
        assert part is not None  # the pattern also matches an empty text
        number, unit = part.groups()
        if number in ("", "."):
            break
        if not unit:
            raise ValueError(f'time: missing unit in duration "{text}"')
        if unit not in _UNITS:
            raise ValueError(f'time: unknown unit "{unit}" in duration "{text}"')
        total += _nanoseconds(number, _UNITS[unit])
        rest = rest[part.end() :]
    if rest or total >= _TOO_LONG:
        raise ValueError(f'time: invalid duration "{text}"')
    return -total if text.startswith("-") else total


def _nanoseconds(number: str, unit: int) -> int:
    whole, _, fraction = number.partition(".")
    part: int = int(fraction or 0) * unit // 10 ** len(fraction)
    return int(whole or 0) * unit + part


def parse_duration(text: str) -> float:
    """Parse a duration of Go into seconds. Raises ValueError with Go's message."""
    return parse_nanoseconds(text) / 1_000_000_000


def seconds_of(duration: Duration, *, unit: str = "s", endless: bool = False) -> float:
    """The seconds of a duration of at least 0, in Go's syntax plus days. Raises ValueError.

    `unit` is that of a bare number. `endless` allows `inf`.
    """
    try:
        seconds = _seconds(duration, unit)
    except (ValueError, TypeError, OverflowError):
        seconds = math.nan
    if not 0 <= seconds < math.inf and not (endless and seconds == math.inf):
        examples = "500ms, 20s, 1m30s or inf" if endless else "500ms, 20s or 1m30s"
        limit = " of at least 0" if seconds < 0 else f" such as {examples}"
        raise ValueError(f"{duration!r} is not a duration{limit}")
    return seconds


def parse_seconds(text: str) -> float:
    """The seconds of a time limit, which may be `inf`. Raises ValueError."""
    return seconds_of(text, endless=True)


def flag_seconds(text: str, flag: str) -> float:
    """Parse a flag's duration into seconds. The error message names the flag."""
    try:
        return seconds_of(text)
    except ValueError as error:
        raise ValueError(f"{flag}: {error}") from None


def _seconds(duration: Duration, unit: str) -> float:
    if isinstance(duration, timedelta):
        return duration.total_seconds()
    try:
        return float(duration) * (_UNITS[unit] / 1e9)
    except ValueError:
        text = str(duration).strip()
    if days := re.fullmatch(r"(\d+(?:\.\d*)?|\.\d+)d(.*)", text):
        return float(days[1]) * 86_400 + parse_duration(days[2] or "0")
    return parse_duration(text)
