"""Quantities such as "500m", "1.5Gi" or "2e3": exact arithmetic, and the API's canonical form.

Objects contain quantities as text. They are parsed into Decimal, which is exact for all suffixes.
Results are cached, since a cluster uses few distinct values.
"""

from __future__ import annotations

import re
from decimal import ROUND_CEILING, ROUND_UP, Context, Decimal

from k8slite.api.caches import memoised

BINARY = {"Ki": 1, "Mi": 2, "Gi": 3, "Ti": 4, "Pi": 5, "Ei": 6}
DECIMAL = {"n": -9, "u": -6, "m": -3, "": 0, "k": 3, "M": 6, "G": 9, "T": 12, "P": 15, "E": 18}
_DECIMAL_BY_EXPONENT = {v: k for k, v in DECIMAL.items()}
_BINARY_BY_EXPONENT = {v: k for k, v in BINARY.items()}
_FORM = re.compile(
    r"([+-]?)([0-9]+(?:\.[0-9]*)?|\.[0-9]+)(?:(Ki|Mi|Gi|Ti|Pi|Ei)|([numkMGTPE]?)|[eE]([+-]?[0-9]+))",
    re.ASCII,
)
_EXACT = Context(prec=60)
_NANO = Decimal("1e-9")
_LARGEST = Decimal(2**63 - 1)
"""Larger numbers are reduced to this."""
_EXPONENT_DIGITS_MAX = 18

WRONG_FORM = (
    "quantities must match the regular expression '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'"
)
WRONG_NUMBER = "unable to parse numeric part of quantity"
WRONG_SUFFIX = "unable to parse quantity's suffix"


class QuantityError(ValueError):
    """Raised when the text is not a quantity, with the same message as kube-apiserver."""


@memoised
def parse(text: str) -> Decimal:
    """Parse a quantity such as "500m" into a Decimal, rounded up to a multiple of 1e-9."""
    return _split(text)[0]


@memoised
def value(text: str) -> int:
    """Parse a quantity into whole units, such as bytes, rounding up."""
    return int(parse(text).to_integral_value(ROUND_CEILING))


@memoised
def milli_value(text: str) -> int:
    """Parse a quantity into thousandths, such as millicores, rounding up."""
    return int((parse(text) * 1000).to_integral_value(ROUND_CEILING))


@memoised
def canonical(text: str) -> str:
    """Return the canonical form, in which the API stores it: "1000m" -> "1", "1024Mi" -> "1Gi",
    "0.5" -> "500m", "1e3" -> "1e3".
    """
    number, family = _split(text)
    return _format(number, family)


@memoised
def in_thousandths(text: str) -> str:
    """Round a canonical quantity up to thousandths, as is done in lists of resources."""
    rounded = parse(text).quantize(Decimal("0.001"), ROUND_UP, _EXACT)
    return text if rounded == parse(text) else like(rounded, text)


def add(a: str, b: str) -> str:
    """Return the sum, in the format of a (or b if a is zero), like Quantity.Add."""
    left, family = _split(a)
    right, other = _split(b)
    return _format(left + right, family if left else other)


def subtract(a: str, b: str) -> str:
    left, family = _split(a)
    right, other = _split(b)
    return _format(left - right, family if left else other)


def like(number: Decimal, text: str) -> str:
    """Format a number in the style of another quantity: 1.5 Gi like "1Gi" gives "1536Mi"."""
    return _format(number, _split(text)[1])


@memoised
def _split(text: str) -> tuple[Decimal, str]:
    match = _FORM.fullmatch(text)
    if match is None:
        raise QuantityError(_why(text))
    sign, digits, binary, decimal, exponent = match.groups()
    number = Decimal(digits)
    family = "decimal"
    shift = DECIMAL[decimal or ""]
    if binary:
        number, family = _EXACT.multiply(number, Decimal(1024 ** BINARY[binary])), "binary"
    elif exponent is not None:
        if len(exponent) > _EXPONENT_DIGITS_MAX:
            raise QuantityError(WRONG_SUFFIX)
        family = "exponent"
        shift = int(exponent)
    magnitude = number.adjusted() + shift
    if not number:
        return Decimal(0), family
    if magnitude > _LARGEST.adjusted():
        number = _LARGEST
    elif magnitude < _NANO.adjusted():
        number = _NANO
    else:
        number = min(number.scaleb(shift, _EXACT), _LARGEST)
    if number != number.quantize(_NANO, context=_EXACT):
        number = number.quantize(_NANO, ROUND_CEILING, context=_EXACT)
    return (-number if sign == "-" else number), family


def _why(text: str) -> str:
    if not text:
        return "EOF"
    if re.fullmatch(r"[+-]?[0-9.]+[eEinumkKMGTP]*[-+]?[0-9]*", text) is None:
        return WRONG_FORM
    if re.match(r"[+-]?(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)(?![0-9.])", text) is None:
        return WRONG_FORM if text.count(".") < 2 else WRONG_NUMBER
    return WRONG_SUFFIX


def _format(number: Decimal, family: str) -> str:
    """Return the canonical text.

    Families: "decimal" ("1500m"), "binary" ("1536Mi"), "exponent" ("15e2").
    """
    if not number:
        return "0"
    sign, number = ("-", -number) if number < 0 else ("", number)
    if family == "binary":
        whole = number.to_integral_value(ROUND_CEILING)
        if number == whole and number >= 1024:
            return sign + _format_binary(int(whole))
        family = "decimal"
    _, digits, exponent = number.normalize(_EXACT).as_tuple()
    assert isinstance(exponent, int)
    mantissa = int("".join(map(str, digits)))
    shift = exponent % 3
    mantissa *= 10**shift
    exponent -= shift
    while exponent > 18:
        mantissa, exponent = mantissa * 1000, exponent - 3
    if family == "exponent":
        return f"{sign}{mantissa}e{exponent}" if exponent else f"{sign}{mantissa}"
    return f"{sign}{mantissa}{_DECIMAL_BY_EXPONENT[exponent]}"


def _format_binary(number: int) -> str:
    exponent = 0
    while exponent < 6 and number % 1024 == 0:
        number, exponent = number // 1024, exponent + 1
    return f"{number}{_BINARY_BY_EXPONENT[exponent]}" if exponent else str(number)
