"""Reads the IPv4 routes of this thread's network from all tables, since VPNs often have their own.

Every `up` needs them, and importing pyroute2 would take longer than all else that `up` does itself.
"""

from __future__ import annotations

import ipaddress
import os
import socket
import struct
from collections.abc import Iterator
from typing import Final, NamedTuple

__all__ = ["Route", "gateways", "host_routes"]

HEADER: Final = struct.Struct("=IHHII")
"""nlmsghdr: length, type, flags, sequence number, port."""
ROUTE: Final = struct.Struct("=BB10x")
"""The start of rtmsg: family, and length of the destination's prefix."""
ATTRIBUTE: Final = struct.Struct("=HH")
NLMSG_ERROR: Final = 2
NLMSG_DONE: Final = 3
RTM_GETROUTE: Final = 26
DUMP_REQUEST: Final = 0x301
RTA_DST: Final = 1
RTA_OIF: Final = 4
RTA_GATEWAY: Final = 5


class Route(NamedTuple):
    """An IPv4 route of the host. `interface` is "" if it has none, as for a blackhole route."""

    network: ipaddress.IPv4Network
    interface: str


def host_routes() -> list[Route]:
    """Return all routes but default ones, including those to the machine's addresses.

    Raises OSError.
    """
    names = dict(socket.if_nameindex())
    found = []
    for network, fields in _routes():
        (index,) = struct.unpack("=I", fields.get(RTA_OIF, bytes(4)))
        found.append(Route(network, names.get(index, "")))
    return found


def gateways() -> dict[str, str]:
    """Return the gateways by destination, except for default routes. Raises OSError."""
    routed = ((network, fields) for network, fields in _routes() if RTA_GATEWAY in fields)
    return {str(network): socket.inet_ntoa(fields[RTA_GATEWAY]) for network, fields in routed}


def _routes() -> Iterator[tuple[ipaddress.IPv4Network, dict[int, bytes]]]:
    for message in _dump():
        _, prefix = ROUTE.unpack_from(message)
        fields = dict(_attributes(message[ROUTE.size :]))
        if RTA_DST in fields:
            yield ipaddress.IPv4Network((fields[RTA_DST], prefix), strict=False), fields


def _dump() -> Iterator[bytes]:
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as kernel:
        header = HEADER.pack(HEADER.size + ROUTE.size, RTM_GETROUTE, DUMP_REQUEST, 1, 0)
        kernel.send(header + ROUTE.pack(socket.AF_INET, 0))
        while True:
            data = kernel.recv(1 << 16)
            at = 0
            while at < len(data):
                length, kind, *_ = HEADER.unpack_from(data, at)
                body = data[at + HEADER.size : at + length]
                if kind == NLMSG_DONE:
                    return
                if kind == NLMSG_ERROR:
                    code = -struct.unpack_from("=i", body)[0]
                    raise OSError(code, f"cannot list the routes: {os.strerror(code)}")
                yield body
                at += _aligned(length)


def _attributes(data: bytes) -> Iterator[tuple[int, bytes]]:
    at = 0
    while at < len(data):
        length, kind = ATTRIBUTE.unpack_from(data, at)
        yield kind, data[at + ATTRIBUTE.size : at + length]
        at += _aligned(length)


def _aligned(length: int) -> int:
    return (length + 3) & ~3
