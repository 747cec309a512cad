"""Quantities such as 1.5Gi: comparison and arithmetic. Pure.

Go keeps a quantity as an int64 with a power of ten where it can, and `isInteger` depends on that
form: `1000m` and `1.0` are not integers.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from decimal import ROUND_UP, Context, Decimal
from typing import Any

from k8slite.api.custom.formats import succeeds
from k8slite.api.values.quantity import BINARY, DECIMAL, WRONG_FORM

INT_MAX = 2**63 - 1
_EXPONENT_MAX = 400
"""Larger exponents are reduced to this, which is beyond the range of a double."""
_EXACT = Context(prec=1_000)
_FORM = re.compile(
    r"([+-]?)0*+([0-9]*+)(?:\.([0-9]*+))?([KMGTPE]i|[numkMGTPE]?|[eE][+-]?[0-9]{1,18})"
)


class _Inexact(str):
    """The text of a quantity that Go does not keep as a whole int64."""

    __slots__ = ()


def _text(number: Decimal, *, is_whole: bool) -> str:
    """Return the plain number, so that equal quantities have equal texts."""
    text = f"{_EXACT.normalize(number):f}" if number else "0"
    return text if is_whole and -INT_MAX - 1 <= number <= INT_MAX else _Inexact(text)


def parse_quantity(text: str) -> str:
    """Return the text of the CEL value for a quantity. Raises ValueError."""
    match = _FORM.fullmatch(text)
    if not text or match is None or len(text) > _EXPONENT_MAX:
        raise ValueError(WRONG_FORM)
    sign, whole, fraction, suffix = match[1], match[2] or "0", match[3] or "", match[4]
    number = Decimal(f"{whole}.{fraction}")
    if suffix in BINARY:
        number = min(_EXACT.multiply(number, 1024 ** BINARY[suffix]), Decimal(INT_MAX))
        is_whole = not fraction and len(whole) + 3 * BINARY[suffix] <= 14
    else:
        exponent = DECIMAL[suffix] if suffix in DECIMAL else int(suffix[1:])
        number = number.scaleb(max(-_EXPONENT_MAX, min(exponent, _EXPONENT_MAX)), _EXACT)
        is_whole = exponent >= len(fraction) and len(whole + fraction) <= 18
    number = number.quantize(Decimal("1e-9"), ROUND_UP, _EXACT)
    return _text(number.copy_negate() if sign == "-" else number, is_whole=is_whole)


def _as_integer(text: str) -> int:
    if not _is_integer(text):
        raise ValueError("cannot convert value to integer")
    return int(text)


def _is_integer(text: str) -> bool:
    return type(text) is not _Inexact


def _compare(left: str, right: str) -> int:
    a = Decimal(left)
    b = Decimal(right)
    return (a > b) - (a < b)


def _combine(operation: Callable[[Decimal, Decimal], Decimal]) -> Callable[[str, Any], str]:
    return lambda left, right: _text(
        operation(Decimal(left), Decimal(right)), is_whole=_is_integer(left) and _is_integer(right)
    )


FUNCTIONS: tuple[tuple[str, str, str, Callable[..., Any]], ...] = (
    ("quantity", "s", "Q", parse_quantity),
    ("isQuantity", "s", "b", succeeds(parse_quantity)),
    ("sign", "Q", "i", lambda text: _compare(text, "0")),
    (".isInteger", "Q", "b", _is_integer),
    (".asInteger", "Q", "i", _as_integer),
    (".asApproximateFloat", "Q", "d", float),
    *((".add", both, "Q", _combine(_EXACT.add)) for both in ("QQ", "Qi")),
    *((".sub", both, "Q", _combine(_EXACT.subtract)) for both in ("QQ", "Qi")),
    (".isLessThan", "QQ", "b", lambda a, b: _compare(a, b) < 0),
    (".isGreaterThan", "QQ", "b", lambda a, b: _compare(a, b) > 0),
    (".compareTo", "QQ", "i", _compare),
)
