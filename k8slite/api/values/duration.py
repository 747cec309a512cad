"""Parses and formats durations like Go: "1h30m", "1.5s", "250ms". Pure.

Source: ParseDuration and Duration.String of Go's package time.
"""

from __future__ import annotations

import re
from typing import Final

from k8slite.api.values.numbers import parse_int
from raftkv.base.duration import parse_duration, parse_nanoseconds

__all__ = [
    "format_duration", "human_duration", "parse_duration", "parse_leniently", "parse_nanoseconds",
]  # fmt: skip

_SPOKEN: Final = re.compile(r"(?<![0-9])([0-9]++)[\t\n\f\r ]*+([A-Za-zµ]+)")
_UNITS: Final = {
    ("ns", "nano"): 1,
    ("us", "µs", "micro"): 10**3,
    ("ms", "milli"): 10**6,
    ("s", "sec"): 10**9,
    ("m", "min"): 60 * 10**9,
    ("h", "hr", "hour"): 3600 * 10**9,
    ("d", "day"): 86400 * 10**9,
    ("w", "wk", "week"): 7 * 86400 * 10**9,
}
"""Nanoseconds by the names of a unit. Any word that starts with the last name also counts."""


def parse_leniently(text: str) -> int:
    """Parse the schema format `duration` into nanoseconds. Raises ValueError.

    Besides a Go duration, it accepts any text that contains an amount such as "2 days".
    """
    try:
        return parse_nanoseconds(text)
    except ValueError:
        parts = [
            parse_int(count) * nanoseconds
            for count, unit in _SPOKEN.findall(text.lower())
            for names, nanoseconds in _UNITS.items()
            if unit in names or unit.startswith(names[-1])
        ]
        if not parts:
            raise
    return sum(parts)


def format_duration(seconds: float) -> str:
    """Format seconds as a Go duration, such as `1h0m0s` or `12ms`, to the nearest millisecond."""
    milliseconds = round(abs(seconds) * 1000)
    sign = "-" if seconds < 0 and milliseconds else ""
    if 0 < milliseconds < 1000:
        return f"{sign}{milliseconds}ms"
    minutes, rest = divmod(milliseconds, 60_000)
    hours, minutes_left = divmod(minutes, 60)
    text = f"{rest // 1000}.{rest % 1000:03}".rstrip("0").rstrip(".") + "s"
    if minutes:
        text = f"{minutes_left}m{text}"
    return sign + (f"{hours}h{text}" if hours else text)


def human_duration(seconds: float) -> str:
    """Format a duration like HumanDuration in k8s.io/apimachinery/pkg/util/duration."""
    whole = int(seconds)
    if whole < -1:
        return "<invalid>"
    if whole < 0:
        return "0s"
    if whole < 120:
        return f"{whole}s"
    minutes = whole // 60
    if minutes < 10:
        return _pair(minutes, "m", whole % 60, "s")
    if minutes < 180:
        return f"{minutes}m"
    hours = minutes // 60
    if hours < 8:
        return _pair(hours, "h", minutes % 60, "m")
    if hours < 48:
        return f"{hours}h"
    days = hours // 24
    if hours < 192:
        return _pair(days, "d", hours % 24, "h")
    if days < 730:
        return f"{days}d"
    years = days // 365
    if days < 2920:
        return _pair(years, "y", days % 365, "d")
    return f"{years}y"


def _pair(large: int, large_unit: str, small: int, small_unit: str) -> str:
    return f"{large}{large_unit}{small}{small_unit}" if small else f"{large}{large_unit}"
