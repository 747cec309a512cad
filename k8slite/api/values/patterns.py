"""Runs user-supplied regular expressions with Go's syntax, in linear time. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from functools import lru_cache
from typing import Any

from k8slite.api.status import too_large

STEPS_MAX = 200_000_000
_IN_GO = {
    "missing ]": "missing closing ]",
    "missing )": "missing closing )",
    "trailing \\": "trailing backslash at end of expression",
    "no argument for repetition operator": "missing argument to repetition operator",
    "bad repetition operator": "invalid nested repetition operator",
    "invalid repetition size": "invalid repeat count",
    "invalid named capture group": "invalid named capture",
    "invalid perl operator": "invalid or unsupported Perl syntax",
}


@lru_cache(maxsize=256)
def _compiled(pattern: str) -> Any:
    """Compile an RE2 pattern. Raises ValueError with Go's error message."""
    import re2  # most processes never need it

    options = re2.Options()
    options.log_errors = False
    try:
        return re2.compile(pattern.encode(), options)
    except re2.error as error:
        what, _, part = error.args[0].decode(errors="replace").partition(": ")
        raise ValueError(f"error parsing regexp: {_IN_GO.get(what, what)}: `{part}`") from None


def search_steps(pattern: str, text: str) -> int:
    """Return the most steps that a search can take. Raises ValueError for an invalid pattern."""
    return int(_compiled(pattern).programsize) * len(text)


def pattern_error(pattern: str) -> str:
    """Return why a pattern is invalid, or "" if it is valid."""
    try:
        _compiled(pattern)
    except ValueError as error:
        return str(error)
    return ""


def matches(pattern: str, text: str) -> bool:
    """Return whether a pattern matches anywhere in the text. Invalid patterns always match.

    Raises ApiError 413 if that could take seconds, since a search cannot be interrupted.
    """
    if pattern_error(pattern):
        return True
    if search_steps(pattern, text) > STEPS_MAX:
        raise too_large(f"a text of {len(text)} characters is too long for its pattern")
    return bool(_compiled(pattern).search(text.encode()))


def find_all(pattern: str, text: str) -> Iterator[str]:
    """Yield all matches of a pattern. Raises ValueError if the pattern is invalid.

    As in Go, an empty match directly after another match is skipped.
    """
    data = text.encode()
    end = -1
    for match in _compiled(pattern).finditer(data):
        within_a_character = b"\x80" <= data[match.end() : match.end() + 1] < b"\xc0"
        if match.end() > end and not within_a_character:
            yield match[0].decode()
        end = match.end()
