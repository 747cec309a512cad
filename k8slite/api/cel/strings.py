"""String functions: CEL's strings extension, and regular expressions. Pure."""

from __future__ import annotations

import math
from collections.abc import Callable
from decimal import Decimal
from itertools import islice
from typing import Any

from k8slite.api.cel.budget import STEP, Exceeded, charge
from k8slite.api.cel.times import time_text
from k8slite.api.cel.values import Duration, Timestamp, Type
from k8slite.api.values.patterns import STEPS_MAX, find_all, matches, search_steps


def _char_at(text: str, at: int) -> str:
    if not 0 <= at <= len(text):
        raise ValueError(f"index out of range: {at}")
    return text[at : at + 1]


def _index_of(text: str, wanted: str, start: int = 0) -> int:
    if wanted and start < 0:
        raise ValueError(f"index out of range: {start}")
    return text.find(wanted, start) if wanted else start


def _last_index_of(text: str, wanted: str, start: int | None = None) -> int:
    if start is None:
        return text.rfind(wanted)
    if not wanted:
        return start
    if start < 0:
        raise ValueError(f"index out of range: {start}")
    return text.rfind(wanted, 0, start + len(wanted)) if start < len(text) else -1


def _substring(text: str, start: int, end: int | None = None) -> str:
    stop = len(text) if end is None else end
    if not 0 <= start <= len(text):
        raise ValueError(f"index out of range: {start}")
    if not 0 <= stop <= len(text):
        raise ValueError(f"index out of range: {stop}")
    if stop < start:
        raise ValueError(f"invalid substring range. start: {start}, end: {stop}")
    return text[start:stop]


def _replace(text: str, old: str, new: str, count: int = -1) -> str:
    times = text.count(old) if count < 0 else min(count, text.count(old))
    charge(times * len(new))
    return text.replace(old, new, count)


def _split(text: str, separator: str, count: int = -1) -> list[str]:
    if count == 0:
        return []
    charge(text.count(separator) * STEP // 2)
    if not separator:
        parts = list(text) if count < 0 else [*text[: count - 1], text[count - 1 :]]
        return [part for part in parts if part]
    return text.split(separator, -1 if count < 0 else count - 1)


def _join(parts: list[str], separator: str = "") -> str:
    if not all(isinstance(part, str) for part in parts):
        raise ValueError("no such overload: join")
    charge(len(parts) * len(separator))
    return separator.join(parts)


def _lower(text: str) -> str:
    return text.encode().lower().decode()


def _upper(text: str) -> str:
    return text.encode().upper().decode()


_ESCAPES = {
    ord(plain): f"\\{shown}" for plain, shown in zip('\a\b\f\n\r\t\v\\"', 'abfnrtv\\"', strict=True)
}
_SPACES = "\t\n\v\f\r \x85\xa0\u1680\u2028\u2029\u202f\u205f\u3000" + "".join(
    map(chr, range(0x2000, 0x200B))
)


def _quote(text: str) -> str:
    return f'"{text.translate(_ESCAPES)}"'


def _inner(value: Any) -> str:
    return _quote(value) if isinstance(value, str) else as_text(value)


def _short(number: float) -> str:
    return repr(number).removesuffix(".0")


def as_text(value: Any) -> str:
    """Format a value as `string()` does, or for an error message."""
    if value is None or isinstance(value, bool):
        return {None: "null", True: "true", False: "false"}[value]
    if isinstance(value, float):
        if not math.isfinite(value):
            return {"inf": "+Inf", "-inf": "-Inf", "nan": "NaN"}[repr(value)]
        digits = len(Decimal(repr(value)).normalize().as_tuple().digits)
        return f"{value:.{digits - 1}e}" if abs(value) >= 1e6 else _short(value)
    if isinstance(value, (Duration, Timestamp)):
        return time_text(value)
    if isinstance(value, Type):
        return value.name
    if isinstance(value, (bytes, bytearray)):
        return value.decode(errors="replace")
    if isinstance(value, list):
        return "[" + ", ".join(map(_inner, value)) + "]"
    if isinstance(value, dict):
        return (
            "{"
            + ", ".join(f"{_inner(k)}:{_inner(value[k])}" for k in sorted(value, key=as_text))
            + "}"
        )
    return str(value)


# --- regular expressions ------------------------------------------------------------------------


def _charge_search(text: str, pattern: str) -> None:
    """Charge for a regex search in advance, because it cannot be interrupted.

    Only part of the worst case is charged, since most searches take far fewer steps.
    """
    steps = search_steps(pattern, text)
    if steps > STEPS_MAX:
        raise Exceeded
    charge(steps // 8)


def _matches(text: str, pattern: str) -> bool:
    _charge_search(text, pattern)
    return matches(pattern, text)


def _find(text: str, pattern: str) -> str:
    _charge_search(text, pattern)
    return next(find_all(pattern, text), "")


def _find_all(text: str, pattern: str, limit: int = -1) -> list[str]:
    _charge_search(text, pattern)
    found = []
    for match in islice(find_all(pattern, text), None if limit < 0 else limit):
        charge(STEP + len(text) // 256)  # each search may read the rest of the text
        found.append(match)
    return found


FUNCTIONS: tuple[tuple[str, str, str, Callable[..., Any]], ...] = (
    (".charAt", "si", "s", _char_at),
    (".indexOf", "ss", "i", _index_of),
    (".indexOf", "ssi", "i", _index_of),
    (".lastIndexOf", "ss", "i", _last_index_of),
    (".lastIndexOf", "ssi", "i", _last_index_of),
    (".lowerAscii", "s", "s", _lower),
    (".upperAscii", "s", "s", _upper),
    (".replace", "sss", "s", _replace),
    (".replace", "sssi", "s", _replace),
    (".split", "ss", "S", _split),
    (".split", "ssi", "S", _split),
    (".substring", "si", "s", _substring),
    (".substring", "sii", "s", _substring),
    (".trim", "s", "s", lambda text: text.strip(_SPACES)),
    (".join", "S", "s", _join),
    (".join", "Ss", "s", _join),
    ("strings.quote", "s", "s", _quote),
    ("matches", "ss", "b", _matches),
    (".matches", "ss", "b", _matches),
    (".find", "ss", "s", _find),
    (".findAll", "ss", "S", _find_all),
    (".findAll", "ssi", "S", _find_all),
)
