"""Reads the IPv4 routes of this thread's network from all tables, since VPNs often have their own.

Every `up` needs them, and importing pyroute2 would take longer than all else that `up` does itself.
"""

from __future__ import annotations

import ipaddress
import socket
import struct
from collections.abc import Iterator
from typing import Final, NamedTuple

from k8slite.network import raw_netlink

ROUTE: Final = struct.Struct("=BB2xBB6x")
"""rtmsg: family, length of the destination's prefix, table and protocol."""
RTM_GETROUTE: Final = 26
MAIN_TABLE: Final = 254
OWN_PROTOCOL: Final = 107
"""Marks the routes between nodes as ours. No routing daemon has registered this number."""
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
    for network, fields, _, _ in _routes():
        (index,) = struct.unpack("=I", fields.get(RTA_OIF, bytes(4)))
        found.append(Route(network, names.get(index, "")))
    return found


def gateways() -> dict[str, str]:
    """Return the gateways by destination, except for default routes. Raises OSError."""
    return {
        str(network): socket.inet_ntoa(fields[RTA_GATEWAY])
        for network, fields, _, _ in _routes()
        if RTA_GATEWAY in fields
    }


def routes_by_owner() -> tuple[dict[str, str], set[str]]:
    """Return the gateways of our routes by destination, and the destinations of all other routes
    in the main table. Raises OSError.
    """
    own, foreign = {}, set()
    for network, fields, table, protocol in _routes():
        if table == MAIN_TABLE and protocol == OWN_PROTOCOL and RTA_GATEWAY in fields:
            own[str(network)] = socket.inet_ntoa(fields[RTA_GATEWAY])
        elif table == MAIN_TABLE:
            foreign.add(str(network))
    return own, foreign


def _routes() -> Iterator[tuple[ipaddress.IPv4Network, dict[int, bytes], int, int]]:
    with raw_netlink.open_socket(raw_netlink.NETLINK_ROUTE) as kernel:
        try:
            messages = raw_netlink.dump(kernel, RTM_GETROUTE, ROUTE.pack(socket.AF_INET, 0, 0, 0))
        except OSError as error:
            raise OSError(error.errno, f"cannot list the routes: {error.strerror}") from error
    for message in messages:
        _, prefix, table, protocol = ROUTE.unpack_from(message)
        fields = raw_netlink.attributes_of(message[ROUTE.size :])
        if RTA_DST in fields:
            network = ipaddress.IPv4Network((fields[RTA_DST], prefix), strict=False)
            yield network, fields, table, protocol
