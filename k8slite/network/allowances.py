"""The destinations of `--allow-egress`: names, addresses and ranges, with ports. Pure."""

from __future__ import annotations

import contextlib
import ipaddress
import re
from collections.abc import Iterable
from typing import Final, NamedTuple, TypeAlias

Range: TypeAlias = ipaddress.IPv4Network | ipaddress.IPv6Network

ALL, NONE = "all", "none"
API_SERVER: Final = "the API server"
"""The sender of a blocked connection that is neither a pod nor a node."""
ANY_PORT: Final = (0, 65535)
FORMS: Final = (
    "db.example.com, *.example.com, 192.0.2.7, 10.0.0.0/8 or [2001:db8::1], each with an optional "
    ":PORT or :FIRST-LAST, or :443 for a port of any host"
)
_NAME: Final = re.compile(r"(\*\.)?([a-z0-9_][-a-z0-9_]*\.)*[a-z_][-a-z0-9_]*")
_PORTS: Final = re.compile(r"([0-9]{1,5})(?:-([0-9]{1,5}))?")


class Allowance(NamedTuple):
    """The hosts of a `name` or a `network`, or without either all hosts, at a range of ports."""

    name: str = ""
    network: Range | None = None
    ports: tuple[int, int] = ANY_PORT

    def has_name(self, name: str) -> bool:
        if self.name.startswith("*."):
            return name.endswith(self.name[1:])
        return bool(name) and name == self.name

    def has_port(self, port: int) -> bool:
        return self.ports[0] <= port <= self.ports[1]

    def covers(self, address: str, port: int) -> bool:
        """Whether it allows this port of an IP address, whatever name led there."""
        if self.name or not self.has_port(port):
            return False
        return self.network is None or ipaddress.ip_address(address) in self.network


def parse_allowance(text: str) -> Allowance:
    """Parse one destination. Raises ValueError."""
    host, ports = _split(text.strip().lower())
    with contextlib.suppress(ValueError):
        return Allowance("", ipaddress.ip_network(host, strict=False), _ports(ports))
    with contextlib.suppress(ValueError):
        if host in ("", "*") and ports:
            return Allowance(ports=_ports(ports))
        if _NAME.fullmatch(name := host.removesuffix(".")):
            return Allowance(name, None, _ports(ports))
    raise ValueError(f"{text!r} is not a destination: write {FORMS}")


def _split(text: str) -> tuple[str, str | None]:
    if bracketed := re.fullmatch(r"\[([^]]+)\](?::(.*))?", text):
        return bracketed[1], bracketed[2]
    if text.count(":") != 1:
        return text, None
    host, _, ports = text.partition(":")
    return host, ports


def _ports(text: str | None) -> tuple[int, int]:
    if text is None:
        return ANY_PORT
    found = _PORTS.fullmatch(text)
    first, last = (int(found[1]), int(found[2] or found[1])) if found else (0, 0)
    if not 1 <= first <= last <= ANY_PORT[1]:
        raise ValueError(text)
    return first, last


def normalised(words: Iterable[str]) -> str:
    """Check destinations, and join them into a value of the option. Raises ValueError."""
    listed = [word for word in dict.fromkeys(map(str.strip, words)) if word != NONE]
    for word in listed:
        parse_allowance(word)
    return ALL if ALL in listed else ",".join(listed) or NONE


def allowances_in(option: str) -> list[Allowance]:
    """Parse a value that `normalised` has returned, other than "all"."""
    return [parse_allowance(word) for word in option.split(",") if word != NONE]


def with_port(host: str, port: int) -> str:
    """Write a destination as `parse_allowance` reads it. Port 0 stands for none."""
    if not port:
        return host
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
