"""The string and number formats that schemas of custom resources can name, and their checks."""

from __future__ import annotations

import binascii
import ipaddress
import re
import struct
from collections.abc import Callable
from datetime import date

from k8slite.api.values import names
from k8slite.api.values.duration import parse_leniently
from k8slite.api.values.patterns import matches
from k8slite.api.values.urls import parse_request_uri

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


def _uuid(version: str = _HEX, variant: str = _HEX) -> Check:
    return _like(
        f"{_HEX}{{8}}-?{_HEX}{{4}}-?{version}{_HEX}{{3}}-?{variant}{_HEX}{{3}}-?{_HEX}{{12}}"
    )


def _address_bits(text: str) -> int:
    """Return the length of an IP address whose numbers may have leading zeros, or 0 if invalid."""
    try:
        plain = re.sub("(?<![^.:])0+(?=[0-9a-fA-F])", "", text)
        return 0 if "%" in text else ipaddress.ip_address(plain).max_prefixlen
    except ValueError:
        return 0


def _cidr(text: str) -> bool:
    match = re.fullmatch("([^/]*)/0*([0-9]{1,3})", text)
    return match is not None and (bits := _address_bits(match[1])) > 0 and int(match[2]) <= bits


def _date(text: str) -> object:
    if not re.fullmatch("[0-9]{4}-[0-9]{2}-[0-9]{2}", text):
        raise ValueError(text)
    return date.fromisoformat(re.sub("^0000", "2000", text))  # Go has a year 0


def _date_time(text: str) -> object:
    day, _, rest = text.lower().partition("t")
    return succeeds(_date)(day) and _TIME(rest.partition("t")[0])


_TIME = _like("([01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](.[0-9]+)?(z|[+-][0-9]{2}:[0-9]{2})")


def _sums_up(digits: str, modulus: int, weights: tuple[int, ...]) -> bool:
    values = (10 if digit == "X" else int(digit) for digit in digits)
    return sum(v * weights[i % len(weights)] for i, v in enumerate(values)) % modulus == 0


def _isbn10(text: str) -> bool:
    digits = re.sub("[- \t\n\f\r]", "", text)
    whole = re.fullmatch("[0-9]{9}[0-9X]", digits) is not None
    return whole and _sums_up(digits, 11, tuple(range(10, 0, -1)))


def _isbn13(text: str) -> bool:
    digits = re.sub("[- \t\n\f\r]", "", text)
    return re.fullmatch("[0-9]{13}", digits) is not None and _sums_up(digits, 10, (1, 3))


def _credit_card(text: str) -> bool:
    digits = re.sub("[^0-9]", "", text)
    if not any(len(digits) in sizes and re.match(start, digits) for start, sizes in _ISSUERS):
        return False
    doubled = (int(d) * (1 + i % 2) for i, d in enumerate(reversed(digits)))
    return sum(n - 9 if n > 9 else n for n in doubled) % 10 == 0


_ISSUERS = (
    ("4", (13, 16)),
    ("5[1-5]|6011|65|35", (16,)),
    ("3[47]|2131|1800", (15,)),
    ("30[0-5]|3[68]", (14,)),
)
"""How the numbers of credit cards start, and their lengths."""


def _hostname(text: str) -> bool:
    """Check a host name as upstream does, where a single label has a dash only in second place."""
    sign = r"0-9\pS\pL"
    pattern = rf"^([{sign}]-?[{sign}]*|([{sign}]([-{sign}]*[{sign}])?\.)+\pL\pL+)$"
    data = text.encode()
    return len(data) <= 255 and max(map(len, data.split(b"."))) <= 63 and matches(pattern, text)


def _email() -> Check:
    """Build a check for an RFC 5322 address, like Go's mail.ParseAddress."""
    letter = r'[^\x00-\x20\x7f()<>\[\]:;@\\,".]'
    atoms, quoted = rf"{letter}+(?:\.{letter}+)*", r'"(?:[^"\\\x00-\x08\n-\x1f\x7f]|\\.)%s"'
    ip = rf"{_OCTET}(?:\.{_OCTET}){{3}}|{_HEX}*:[0-9a-fA-F:.]+"
    address = rf" *(?:{atoms}|{quoted % '+'})@ *(?:{atoms}|\[(?:{ip})\])"
    comments = r"(?: *\([^()]*\))*"
    name = rf"(?:{letter}|[. ]|{quoted % '*'})*"
    mailbox = rf"(?:{address}|{name}{comments} *<{address}>){comments} *"
    pattern = rf"^(?:{mailbox}|{name}:{mailbox};{comments} *)$"
    return lambda text: matches(pattern, text.replace("\t", " "))


_BASE64 = "[A-Za-z0-9+/]"
_OCTET = "(?:[1-9]?[0-9]|1[0-9][0-9]|2[0-4][0-9]|25[0-5])"
_COLOR = rf"\s*{_OCTET}\s*"
_MAC = "|".join(
    rf"{_HEX}{{{digits}}}(?:{mark}{_HEX}{{{digits}}}){{{octets * 2 // digits - 1}}}"
    for digits, mark in ((2, ":"), (2, "-"), (4, r"\."))
    for octets in (6, 8, 20)
)
_CHECKS: dict[str, Check] = {
    "bsonobjectid": _like(f"{_HEX}{{24}}"),
    "uri": succeeds(parse_request_uri),
    "email": _email(),
    "hostname": _hostname,
    "ipv4": lambda text: "." in text and _address_bits(text),
    "ipv6": lambda text: ":" in text and "%" not in text and succeeds(ipaddress.IPv6Address)(text),
    "cidr": _cidr,
    "mac": _like(_MAC),
    "uuid": _uuid(),
    "uuid3": _uuid("3"),
    "uuid4": _uuid("4", "[89abAB]"),
    "uuid5": _uuid("5", "[89abAB]"),
    "isbn": lambda text: _isbn10(text) or _isbn13(text),
    "isbn10": _isbn10,
    "isbn13": _isbn13,
    "creditcard": _credit_card,
    "ssn": _like("[0-9]{3}[- ][0-9]{2}[- ][0-9]{4}"),
    "hexcolor": _like(f"#?({_HEX}{{3}}|{_HEX}{{6}})"),
    "rgbcolor": _like(rf"rgb\({_COLOR},{_COLOR},{_COLOR}\)"),
    "byte": lambda text: len(text) % 4 == 0 and re.fullmatch(f"{_BASE64}+={{0,2}}", text),
    "password": lambda text: True,
    "date": succeeds(_date),
    "duration": succeeds(parse_leniently),
    "datetime": _date_time,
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
