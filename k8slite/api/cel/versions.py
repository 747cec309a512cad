"""Semantic versions. Pure."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

from k8slite.api.status import quote

_NUMBER = r"(0|[1-9]\d{0,18})"
_PART = r"(?:0|[1-9]\d*|\d*[A-Za-z-][0-9A-Za-z-]*)"
_BUILD = "[0-9A-Za-z-]+"
_VERSION = re.compile(
    rf"{_NUMBER}\.{_NUMBER}\.{_NUMBER}(?:-({_PART}(?:\.{_PART})*))?(?:\+{_BUILD}(?:\.{_BUILD})*)?",
    re.ASCII,
)


def _parse(text: str) -> tuple[int, int, int, list[str]]:
    found = _VERSION.fullmatch(text) if len(text) <= 256 else None
    if found is None:
        raise ValueError(f"semver parse error during conversion from string: {quote(text)}")
    return int(found[1]), int(found[2]), int(found[3]), found[4].split(".") if found[4] else []


def _order(text: str) -> tuple[Any, ...]:
    """Sort key: pre-releases come before their version."""
    major, minor, patch, before = _parse(text)
    parts = tuple((0, int(p), "") if p.isdigit() else (1, 0, p) for p in before)
    return major, minor, patch, not before, parts


def _compare(left: str, right: str) -> int:
    a = _order(left)
    b = _order(right)
    return (a > b) - (a < b)


def _is_version(text: str) -> bool:
    return len(text) <= 256 and _VERSION.fullmatch(text) is not None


def _version(text: str) -> str:
    _parse(text)
    return text.partition("+")[0]


def _lenient(text: str, normalise: bool) -> str:
    if not normalise:
        return _version(text)
    parts = [re.sub("^0+(?=[0-9])", "", part) for part in text.removeprefix("v").split(".", 2)]
    if len(parts) == 3 and re.match("[^0-9].", parts[2]):
        parts[2] = f"0{parts[2]}"  # as upstream, `1.2.-a` is `1.2.0-a`
    return _version(".".join([*parts, "0", "0"][:3]))


def _is_lenient(text: str, normalise: bool) -> bool:
    try:
        _lenient(text, normalise)
    except ValueError:
        return False
    return True


FUNCTIONS: tuple[tuple[str, str, str, Callable[..., Any]], ...] = (
    ("semver", "s", "V", _version),
    ("semver", "sb", "V", _lenient),
    ("isSemver", "s", "b", _is_version),
    ("isSemver", "sb", "b", _is_lenient),
    (".major", "V", "i", lambda text: _parse(text)[0]),
    (".minor", "V", "i", lambda text: _parse(text)[1]),
    (".patch", "V", "i", lambda text: _parse(text)[2]),
    (".isLessThan", "VV", "b", lambda a, b: _compare(a, b) < 0),
    (".isGreaterThan", "VV", "b", lambda a, b: _compare(a, b) > 0),
    (".compareTo", "VV", "i", _compare),
)
