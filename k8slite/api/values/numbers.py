"""Parses integers like Go's strconv: no spaces, no underscores, 64 bits. Pure."""

from __future__ import annotations

import re
from typing import Final

_INTEGER: Final = re.compile(r"[+-]?[0-9]+", re.ASCII)
_DIGITS_MAX: Final = 4000
"""Python's limit for the length of integers, apart from leading zeros."""
_SHOWN_MAX: Final = 64


class NotANumber(ValueError):
    """Raised for an invalid integer, with the same message as strconv.ParseInt."""


def parse_int(text: str) -> int:
    """Parse a 64-bit integer like Go's strconv.ParseInt. Raises NotANumber."""
    shown = text if len(text) <= _SHOWN_MAX else f"{text[:_SHOWN_MAX]}..."
    if _INTEGER.fullmatch(text) is None:
        raise NotANumber(f'strconv.ParseInt: parsing "{shown}": invalid syntax')
    number = int(text) if len(text) <= _DIGITS_MAX else 2**63
    if not -(2**63) <= number < 2**63:
        raise NotANumber(f'strconv.ParseInt: parsing "{shown}": value out of range')
    return number


def int_or_none(text: str) -> int | None:
    """Parse a 64-bit integer, or return None if the text is not one."""
    try:
        return parse_int(text)
    except NotANumber:
        return None


def is_count(text: str) -> bool:
    """Return whether the text is plain digits that `int` accepts, unlike "²" or 5,000 digits."""
    return text.isascii() and text.isdigit() and len(text) <= 19
