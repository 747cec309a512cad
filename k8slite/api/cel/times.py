"""Timestamps and durations: their texts, their parts, and their ranges. Pure."""

from __future__ import annotations

import re
from collections.abc import Callable
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from typing import Any, Final

from k8slite.api.cel.values import Duration, Timestamp
from k8slite.api.values.duration import parse_nanoseconds

SECOND: Final = 10**9
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_FIRST, _LAST = -62_135_596_800, 253_402_300_799
"""The seconds of the years 1 to 9999."""
_RFC_3339: Final = re.compile(
    r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:[.,](\d+))?(Z|[+-]\d\d:\d\d)", re.ASCII
)
_OFFSET: Final = re.compile(r"([+-]?)(\d{1,2}):(\d{1,2})", re.ASCII)


def timestamp(nanos: int, offset: int = 0) -> Timestamp:
    """Create a CEL timestamp. Raises ValueError if it is out of range."""
    if not _FIRST <= nanos // SECOND <= _LAST:
        raise ValueError("timestamp overflow")
    return Timestamp(nanos, offset)


def duration(nanos: int) -> Duration:
    """Create a CEL duration. Raises ValueError if it is out of range."""
    if not -(2**63) <= nanos < 2**63:
        raise ValueError("integer overflow")
    return Duration(nanos)


def parse_timestamp(text: str) -> Timestamp:
    """Parse RFC 3339 to the nanosecond. Raises ValueError."""
    match = _RFC_3339.fullmatch(text)
    try:
        if match is None:
            raise ValueError(text)
        when = datetime.fromisoformat(match[1] + match[3])
    except ValueError:
        raise ValueError(_not_convertible("Timestamp")) from None
    second = timedelta(seconds=1)
    fraction = int((match[2] or "")[:9].ljust(9, "0"))
    offset = (when.utcoffset() or timedelta()) // second
    return timestamp((when - _EPOCH) // second * SECOND + fraction, offset)


def _parse_duration(text: str) -> Duration:
    try:
        return Duration(parse_nanoseconds(text))
    except ValueError:
        raise ValueError(_not_convertible("Duration")) from None


def _not_convertible(name: str) -> str:
    return f"type conversion error from 'string' to 'google.protobuf.{name}'"


def time_text(value: Timestamp | Duration) -> str:
    """Format a timestamp or duration as CEL's `string()` does."""
    if isinstance(value, Duration):
        seconds, nanos = divmod(abs(value.nanos), SECOND)
        sign = "-" if value.nanos < 0 else ""
        return f"{sign}{seconds}{_fraction(nanos)}s"
    text = _local(value, timezone(timedelta(seconds=value.offset))).isoformat()
    return text[:19] + _fraction(value.nanos % SECOND) + (text[19:] if value.offset else "Z")


def _fraction(nanos: int) -> str:
    return f".{nanos:09}".rstrip("0") if nanos else ""


def _local(value: Timestamp, zone: tzinfo) -> datetime:
    try:
        return (_EPOCH + timedelta(seconds=value.nanos // SECOND)).astimezone(zone)
    except OverflowError:
        raise ValueError("timestamp overflow") from None


def _zone(name: str) -> tzinfo:
    if name in ("", "UTC"):
        return UTC
    if match := _OFFSET.fullmatch(name):
        offset = timedelta(hours=int(match[2]), minutes=int(match[3]))
        return timezone(-offset if match[1] == "-" else offset)
    from zoneinfo import ZoneInfo

    try:
        return ZoneInfo(name)
    except (KeyError, OSError, ValueError):
        raise ValueError(f"unknown time zone {name}") from None


_PARTS: Final[dict[str, Callable[[datetime], int]]] = {
    "getFullYear": lambda when: when.year,
    "getMonth": lambda when: when.month - 1,
    "getDayOfYear": lambda when: when.timetuple().tm_yday - 1,
    "getDayOfMonth": lambda when: when.day - 1,
    "getDate": lambda when: when.day,
    "getDayOfWeek": lambda when: when.isoweekday() % 7,
    "getHours": lambda when: when.hour,
    "getMinutes": lambda when: when.minute,
    "getSeconds": lambda when: when.second,
}
_UNITS: Final = {
    "getHours": 3600 * SECOND,
    "getMinutes": 60 * SECOND,
    "getSeconds": SECOND,
    "getMilliseconds": SECOND // 1000,
}


def _part(read: Callable[[datetime], int]) -> Callable[..., int]:
    return lambda value, zone="": read(_local(value, _zone(zone)))


def _whole(unit: int) -> Callable[[Duration], int]:
    return lambda value: value.nanos // unit if value.nanos >= 0 else -(-value.nanos // unit)


FUNCTIONS: tuple[tuple[str, str, str, Callable[..., Any]], ...] = (
    ("timestamp", "s", "t", parse_timestamp),
    ("timestamp", "i", "t", lambda seconds: timestamp(seconds * SECOND)),
    ("timestamp", "t", "t", lambda value: value),
    ("duration", "s", "e", _parse_duration),
    ("duration", "e", "e", lambda value: value),
    *((f".{name}", on, "i", _part(read)) for name, read in _PARTS.items() for on in ("t", "ts")),
    *((".getMilliseconds", on, "i", lambda t, *_: t.nanos % SECOND // 10**6) for on in ("t", "ts")),
    *((f".{name}", "e", "i", _whole(unit)) for name, unit in _UNITS.items()),
)
