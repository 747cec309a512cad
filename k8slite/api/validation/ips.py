"""Validates IP addresses and CIDRs. Pure.

Older fields are parsed like Go's former parser, to report the same errors. Values that an update
does not change remain valid.
"""

from __future__ import annotations

from collections.abc import Container
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network

from k8slite.api.status import FieldError, invalid_value
from k8slite.api.values import names

_RANGE = "must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)"


def parse_ip(text: str) -> IPv4Address | IPv6Address | None:
    """Parse an IP address, or return None. IPv4 octets with leading zeros are read as decimal."""
    if "%" in text:
        return None
    if ":" not in text:
        octets = text.split(".")
        text = ".".join(octet.lstrip("0") or octet[:1] for octet in octets)
    try:
        return ip_address(text)
    except ValueError:
        return None


def is_ip(text: str) -> bool:
    return parse_ip(text) is not None


def family(text: str) -> int:
    """Return an address's IP version, 4 or 6, or 0 if the address is invalid."""
    parsed = parse_ip(text)
    return parsed.version if parsed is not None else 0


def one_family_each(addresses: list[str]) -> bool:
    return len(addresses) < 3 and len({family(each) for each in addresses}) == len(addresses)


def check_ip(
    value: str,
    path: str,
    errors: list[FieldError],
    kept: Container[str] = (),
    canonical: bool = False,
) -> bool:
    """Validate an IP address, and return whether it is valid.

    `canonical` also requires the canonical form, as newer fields do.
    """
    if value in kept:
        return True
    parsed = parse_ip(value)
    if parsed is None:
        problem = names.IP_MESSAGE
    elif parsed.version == 4 and str(parsed) != value:
        problem = "must not have leading 0s"
    elif isinstance(parsed, IPv6Address) and parsed.ipv4_mapped is not None:
        problem = "must not be an IPv4-mapped IPv6 address"
    elif canonical and str(parsed) != value:
        problem = f'must be in canonical form ("{parsed}")'
    else:
        return True
    errors.append(invalid_value(path, value, problem))
    return False


def check_ip_name(text: str) -> list[str]:
    """Validate an object name that must be an IP address."""
    errors: list[FieldError] = []
    check_ip(text, "", errors, canonical=True)
    return [error.detail for error in errors]


def check_range(
    value: str,
    path: str,
    errors: list[FieldError],
    kept: Container[str] = (),
    canonical: bool = False,
) -> IPv4Network | IPv6Network | None:
    """Validate a CIDR. Returns the network if it can be parsed at all, or else None."""
    first, slash, length = value.partition("/")
    parsed = parse_ip(first)
    digits = length.isascii() and length.isdigit() and len(length) < 9
    if parsed is None or not slash or not digits or int(length) > parsed.max_prefixlen:
        if value not in kept:
            errors.append(invalid_value(path, value, _RANGE))
        return None
    found = ip_network((parsed, int(length)), strict=False)
    problem = ""
    if (parsed.version == 4 and str(parsed) != first) or str(int(length)) != length:
        problem = "must not have leading 0s in IP or prefix length"
    elif isinstance(parsed, IPv6Address) and parsed.ipv4_mapped is not None:
        problem = "must not have an IPv4-mapped IPv6 address"
    elif parsed != found.network_address:
        problem = "must not have bits set beyond the prefix length"
    elif canonical and str(found) != value:
        problem = f'must be in canonical form ("{found}")'
    if problem and value not in kept:
        errors.append(invalid_value(path, value, problem))
    return found
