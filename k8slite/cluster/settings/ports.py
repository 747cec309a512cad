"""Parses and formats the mappings that publish cluster ports on the host (pure).

8080:30080                    a node port, a host port, or the port of a load balancer
0.0.0.0:5353:30053/udp        another address than 127.0.0.1, and UDP
9000-9009:30000-30009         a range
8443:ingress/traefik:443      the port of one Service
7443:apiserver                the API servers
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

LOOPBACK: Final = "127.0.0.1"
ETCD_HOST: Final = "127.0.0.2"
"""Where store members serve etcd's API, at their client ports: a block has no spare ports."""
APISERVER: Final = "apiserver"
PORT_MAX: Final = 65535
_NUMBERS: Final = r"[0-9]{1,5}(?:-[0-9]{1,5})?"
_NOTATION: Final = (
    rf"(?:(?P<address>\[[0-9a-f:.]+\]|[0-9]+(?:\.[0-9]+){{3}}|localhost):)?(?P<host>{_NUMBERS})"
    rf"(?::(?P<api>{APISERVER})|:(?:(?P<service>[-a-z0-9]+/[-a-z0-9]+):)?(?P<target>{_NUMBERS}))?"
    r"(?:/(?P<protocol>[a-z]+))?"
)


class Port(NamedTuple):
    """A mapping of `size` consecutive host ports, from `host`, to ports starting at `target`.

    `host` 0: a free one is yet to be chosen. `service`: NAMESPACE/NAME, APISERVER, or "" for
    whatever has the port. `node`: the number of the only node to which it leads; 0 for any.
    """

    host: int
    target: int
    address: str = LOOPBACK
    protocol: str = "TCP"
    service: str = ""
    size: int = 1
    node: int = 0

    def __str__(self) -> str:
        """The notation, which leaves out the node."""
        parts = [] if self.address == LOOPBACK else [self._bracketed]
        parts += [self.numbers(self.host), self.service, self.numbers(self.target)]
        text = ":".join(filter(None, parts[:-1] if self.service == APISERVER else parts))
        return text + ("/udp" if self.protocol == "UDP" else "")

    @property
    def listener(self) -> str:
        """The side of the machine, for messages and URLs."""
        protocol = "/udp" if self.protocol == "UDP" else ""
        return f"{self._bracketed}:{self.numbers(self.host)}{protocol}"

    @property
    def _bracketed(self) -> str:
        return f"[{self.address}]" if ":" in self.address else self.address

    def numbers(self, first: int) -> str:
        """A port, or the range that starts with it."""
        return f"{first}-{first + self.size - 1}" if self.size > 1 else str(first)

    def each(self) -> Iterator[Port]:
        """The single ports of a range."""
        for step in range(self.size):
            yield self._replace(host=self.host + step, target=self.target + step, size=1)


def parse_port(text: str) -> Port:
    """Parse a published port in the notation above. Raises ValueError."""
    match = re.fullmatch(_NOTATION, text.strip().lower())
    if match is None:
        raise ValueError(
            f"{text!r} must be [ADDRESS:]PORT:TARGET[/udp], such as 8080:30080, where TARGET is a "
            f"port, NAMESPACE/SERVICE:PORT or {APISERVER}"
        )
    protocol = (match["protocol"] or "tcp").upper()
    if protocol not in (("TCP",) if match["api"] else ("TCP", "UDP")):
        raise ValueError(f"{text!r}: {protocol} cannot be published")
    hosts = _range(match["host"])
    targets = _range("1" if match["api"] else match["target"] or match["host"])
    if not hosts or len(hosts) != len(targets):
        raise ValueError(f"{text!r}: both ranges must ascend, and have the same length")
    if max(hosts[-1], targets[-1]) > PORT_MAX or not targets[0] or 0 in hosts[:-1]:
        raise ValueError(f"{text!r}: ports are from 1 to {PORT_MAX}")
    given = (match["address"] or LOOPBACK).strip("[]").replace("localhost", LOOPBACK)
    address = str(ipaddress.ip_address(given))
    service = match["api"] or match["service"] or ""
    return Port(hosts[0], targets[0], address, protocol, service, len(hosts))


def _range(text: str) -> range:
    first, _, last = text.partition("-")
    return range(int(first), int(last or first) + 1)


def parse_ports(text: str) -> list[Port]:
    """The ports of a comma-separated list. Raises ValueError."""
    return [parse_port(each) for each in text.split(",") if each]


def check_distinct(ports: Iterable[Port]) -> None:
    """Check that no two mappings need the same host port, or raise ValueError."""
    seen: dict[tuple[int, str, bool], list[Port]] = {}
    for port in (each for ranged in ports if ranged.host for each in ranged.each()):
        alike = seen.setdefault((port.host, port.protocol, ":" in port.address), [])
        for other in alike:
            if port.address == other.address or {"0.0.0.0", "::"} & {port.address, other.address}:
                raise ValueError(f"{port.listener} is published twice: as {other} and as {port}")
        alike.append(port)


def with_ports(old: str, new: str) -> str:
    """Merge two port lists, letting `new` win for the same host port. Raises ValueError."""
    added = parse_ports(new)
    taken = {(port.host, port.protocol) for port in added if port.host}
    kept = [port for port in parse_ports(old) if (port.host, port.protocol) not in taken]
    return ",".join(map(str, (*kept, *added)))
