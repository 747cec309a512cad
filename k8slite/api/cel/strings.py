"""String functions: CEL's strings extension, regular expressions, and format. Pure."""

from __future__ import annotations

import math
import re
from collections.abc import Callable
from decimal import Decimal
from itertools import islice
from typing import Any

from k8slite.api.cel.budget import BUDGET, STEP, Exceeded, charge
from k8slite.api.cel.times import time_text
from k8slite.api.cel.values import Duration, Timestamp, Type, weight
from k8slite.api.values.patterns import STEPS_MAX, find_all, matches, search_steps

__all__ = ["FUNCTIONS", "as_text"]


def _char_at(text: str, at: int) -> str:
    if not 0 <= at <= len(text):
        raise ValueError(f"index out of range: {at}")
    return text[at : at + 1]


def _index_of(text: str, wanted: str, start: int = 0) -> int:
    if not 0 <= start <= len(text):
        raise ValueError(f"index out of range: {start}")
    return text.find(wanted, start)


def _last_index_of(text: str, wanted: str, start: int | None = None) -> int:
    if start is None:
        return text.rfind(wanted)
    if not 0 <= start <= len(text):
        raise ValueError(f"index out of range: {start}")
    return text.rfind(wanted, 0, start + len(wanted))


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


def _quote(text: str) -> str:
    escapes = {"\\": "\\\\", '"': '\\"', "\n": "\\n", "\r": "\\r", "\t": "\\t"}
    return '"' + text.translate({ord(plain): shown for plain, shown in escapes.items()}) + '"'


# --- format -------------------------------------------------------------------------------------

_VERB = re.compile(r"%(%|(?:\.(\d+))?([sdfebxXo]))")


def _format(template: str, arguments: list[Any]) -> str:
    charge(weight(arguments, BUDGET))
    used = 0

    def one(match: re.Match[str]) -> str:
        nonlocal used
        if match[1] == "%":
            return "%"
        if used >= len(arguments):
            raise ValueError(f"index {used} out of range")
        value = arguments[used]
        used += 1
        return _shown(value, match[3], int(match[2] or 6))

    if "%" in _VERB.sub("", template):
        raise ValueError("could not parse formatting clause")
    return _VERB.sub(one, template)


def _shown(value: Any, verb: str, precision: int) -> str:
    number = isinstance(value, (int, float)) and not isinstance(value, bool)
    match verb:
        case "s":
            return as_text(value)
        case "d" if isinstance(value, int) and not isinstance(value, bool):
            return str(value)
        case "f" if number:
            return f"{value:,.{min(precision, 100)}f}"
        case "e" if number:
            return f"{value:.{min(precision, 100)}e}"
        case "b" if isinstance(value, int):
            return f"{int(value):b}"
        case "o" if isinstance(value, int) and not isinstance(value, bool):
            return f"{value:o}"
        case "x" | "X":
            if isinstance(value, (str, bytes, bytearray)):
                raw = value.encode() if isinstance(value, str) else value
                return raw.hex() if verb == "x" else raw.hex().upper()
            if isinstance(value, int) and not isinstance(value, bool):
                return format(value, verb)
    raise ValueError(f"error during formatting: %{verb} cannot show this type")


def _inner(value: Any) -> str:
    return _quote(value) if isinstance(value, str) else as_text(value)


def _short(number: float) -> str:
    return repr(number).removesuffix(".0")


def as_text(value: Any) -> str:
    """Format a value like `%s`."""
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
    (".trim", "s", "s", str.strip),
    (".join", "S", "s", _join),
    (".join", "Ss", "s", _join),
    (".format", "sL", "s", _format),
    ("strings.quote", "s", "s", _quote),
    ("matches", "ss", "b", _matches),
    (".matches", "ss", "b", _matches),
    (".find", "ss", "s", _find),
    (".findAll", "ss", "S", _find_all),
    (".findAll", "ssi", "S", _find_all),
)
