"""The notation of a virtual address: `endpoint`, an IPv4 address, or IP:PORT. Pure."""

from __future__ import annotations

import ipaddress
from typing import Any, Final

from k8slite.grammar.fields import TEXT, Invalid, Type, shown

ENDPOINT: Final = "endpoint"
"""Stands for the cluster's --control-plane-endpoint."""


def split_address(text: str) -> tuple[str, int]:
    """Return `endpoint` or the IP address, and the port or 0. Raises Invalid."""
    if text == ENDPOINT:
        return text, 0
    if text.count(":") > 1:
        raise Invalid(f"{shown(text)} cannot be observed: only IPv4 addresses are supported")
    host, colon, port = text.partition(":")
    try:
        ipaddress.IPv4Address(host)
    except ValueError:
        raise Invalid(
            f"must be `{ENDPOINT}` or an IPv4 address such as 10.89.0.200, not {shown(text)}"
        ) from None
    if colon and not (port.isascii() and port.isdecimal() and 0 < int(port) <= 65535):
        raise Invalid(f"the port of {shown(text)} must be from 1 to 65535")
    return host, int(port or 0)


def _read_address(value: Any) -> str:
    text: str = TEXT.read(value)
    split_address(text)
    return text


ADDRESS: Final = Type(_read_address, {"type": "string", "examples": [ENDPOINT, "10.89.0.200:80"]})
HOST: Final = Type(lambda value: split_address(TEXT.read(value))[0], ADDRESS.schema)
"""An address whose port does not matter."""
