"""Parses durations like Go's time.ParseDuration: "1h30m", "1.5s", "250ms". Pure."""

from __future__ import annotations

import re
from typing import Final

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
    """Whole nanoseconds. Raises ValueError with Go's message."""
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
    """Seconds. Raises ValueError with Go's message."""
    return parse_nanoseconds(text) / 1_000_000_000
