"""The string and number formats that schemas of custom resources can name, and their checks."""

from __future__ import annotations

import base64
import binascii
import ipaddress
import re
import struct
from collections.abc import Callable

from k8slite.api import meta
from k8slite.api.values import names
from k8slite.api.values.duration import parse_leniently

__all__ = ["has_format", "is_known", "is_within", "succeeds"]

Check = Callable[[str], object]


def succeeds(parse: Callable[[str], object]) -> Check:
    def check(text: str) -> bool:
        try:
            parse(text)
        except (ValueError, binascii.Error):
            return False
        return True

    return check


def _like(pattern: str) -> Check:
    return re.compile(pattern).fullmatch


_HEX = "[0-9a-fA-F]"
_LETTER = r"[^\W_]"


def _uuid(version: str = _HEX, variant: str = _HEX) -> Check:
    return _like(
        f"{_HEX}{{8}}-?{_HEX}{{4}}-?{version}{_HEX}{{3}}-?{variant}{_HEX}{{3}}-?{_HEX}{{12}}"
    )


def _address(version: int) -> Check:
    def check(text: str) -> bool:
        try:
            return ipaddress.ip_address(text).version == version
        except ValueError:
            return False

    return check


def _cidr(text: str) -> object:
    if "/" not in text:
        raise ValueError(text)
    return ipaddress.ip_interface(text)


def _sums_up(digits: str, modulus: int, weights: tuple[int, ...]) -> bool:
    values = (10 if digit == "X" else int(digit) for digit in digits)
    return sum(v * weights[i % len(weights)] for i, v in enumerate(values)) % modulus == 0


def _isbn10(text: str) -> bool:
    digits = re.sub("[- ]", "", text)
    whole = re.fullmatch("[0-9]{9}[0-9X]", digits) is not None
    return whole and _sums_up(digits, 11, tuple(range(10, 0, -1)))


def _isbn13(text: str) -> bool:
    digits = re.sub("[- ]", "", text)
    return re.fullmatch("[0-9]{13}", digits) is not None and _sums_up(digits, 10, (1, 3))


def _credit_card(text: str) -> bool:
    digits = re.sub("[^0-9]", "", text)
    if not 13 <= len(digits) <= 19:
        return False
    doubled = (int(d) * (1 + i % 2) for i, d in enumerate(reversed(digits)))
    return sum(n - 9 if n > 9 else n for n in doubled) % 10 == 0


def _hostname(text: str) -> bool:
    labels = text.removesuffix(".").split(".")
    label = re.compile(rf"{_LETTER}([-\w]*{_LETTER})?")
    return len(text) <= 255 and all(len(s) <= 63 and label.fullmatch(s) for s in labels)


_CHECKS: dict[str, Check] = {
    "bsonobjectid": _like(f"{_HEX}{{24}}"),
    "uri": _like(r"(/|[a-zA-Z][-+.a-zA-Z0-9]*:)[^\s\x00-\x1f]*"),
    "email": _like(r"([^@<>]*<)?[^@\s<>]+@[^@\s<>]+>?"),
    "hostname": _hostname,
    "ipv4": _address(4),
    "ipv6": _address(6),
    "cidr": succeeds(_cidr),
    "mac": _like(rf"{_HEX}{{2}}([:-]{_HEX}{{2}}){{5,7}}|{_HEX}{{4}}(\.{_HEX}{{4}}){{2,3}}"),
    "uuid": _uuid(),
    "uuid3": _uuid("3"),
    "uuid4": _uuid("4", "[89abAB]"),
    "uuid5": _uuid("5", "[89abAB]"),
    "isbn": lambda text: _isbn10(text) or _isbn13(text),
    "isbn10": _isbn10,
    "isbn13": _isbn13,
    "creditcard": _credit_card,
    "ssn": _like("[0-9]{3}[- ]?[0-9]{2}[- ]?[0-9]{4}"),
    "hexcolor": _like(f"#?({_HEX}{{3}}|{_HEX}{{6}})"),
    "rgbcolor": _like(r"rgb\( *([0-9]{1,3}) *, *([0-9]{1,3}) *, *([0-9]{1,3}) *\)"),
    "byte": succeeds(lambda text: base64.b64decode(text, validate=True)),
    "password": lambda text: True,
    "date": _like("[0-9]{4}-[0-9]{2}-[0-9]{2}"),
    "duration": succeeds(parse_leniently),
    "datetime": succeeds(meta.parse_time),
    "k8sshortname": lambda text: not names.check_dns_label(text),
    "k8slongname": lambda text: not names.check_dns_subdomain(text),
}


def is_known(form: str) -> bool:
    """Return whether this format is checked."""
    return form.replace("-", "") in _CHECKS


def has_format(form: str, text: str) -> bool:
    """Return whether the text has this format. Unknown formats match everything."""
    check = _CHECKS.get(form.replace("-", ""))
    return check is None or bool(check(text))


def is_within(type_: str, form: str, number: float) -> bool:
    """Return whether a number is in the range of this type and format."""
    if type_ == "integer":
        bits = 31 if form == "int32" else 63
        return -(1 << bits) <= number < 1 << bits
    if form == "float":
        try:
            struct.pack("<f", number)
        except OverflowError:
            return False
    return True
