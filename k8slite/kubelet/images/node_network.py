"""Lets an image pull reach registries inside the cluster.

Pulls run in the host's network, where its VPN, proxies and localhost registries work. Cluster
addresses exist only in the node's network namespace, so sockets for them are created there.
"""

from __future__ import annotations

import contextlib
import ipaddress
import json
import os
import socket
from typing import Final

import attrs
import trio

from k8slite.client.sockets import connect
from raftkv.base.host import Address
from raftkv.base.linux.host import TcpNet
from raftkv.base.linux.netns import HERE, NetnsThread

VARIABLE: Final = "_K8SLITE_NODE_NETWORK"
LOCALHOST: Final = ("localhost", "127.0.0.1", "::1")


@attrs.frozen
class NodeNetwork:
    """A node's address and network namespace ("" if it has none), and the cluster's CIDRs."""

    address: str
    netns: str
    cidrs: list[str]

    def export(self) -> None:
        """Make this the node of all pulls in this process and its children."""
        os.environ[VARIABLE] = json.dumps(attrs.asdict(self))

    def contains(self, host: str) -> bool:
        """Return whether a host is the IP address of a Service, a pod or a node."""
        try:
            address = ipaddress.ip_address(host)
        except ValueError:
            return False
        return any(address in ipaddress.ip_network(cidr) for cidr in self.cidrs)

    def make_socket(self, family: int, kind: int) -> socket.socket:
        """Create a socket in the node's network. Raises OSError."""
        return NetnsThread(self.netns or HERE).socket(family, kind)


def current_node() -> NodeNetwork | None:
    """Return the node for which this process pulls, or None in a command such as `image pull`."""
    text = os.environ.get(VARIABLE)
    return NodeNetwork(**json.loads(text)) if text else None


class NodeNet(TcpNet):
    """Connects to cluster addresses from the node, and to all others from the host.

    `localhost` means the host if something listens on that port there, and otherwise the node.
    """

    def __init__(self, node: NodeNetwork) -> None:
        self._node = node

    async def open_stream(self, address: Address) -> trio.abc.Stream:
        if self._node.contains(address.host):
            return await connect(self._node.make_socket, address)
        try:
            return await super().open_stream(address)
        except OSError:
            if address.host in LOCALHOST:
                # Only the iptables proxy serves node ports on the node's loopback interface.
                for host in (self._node.address, "127.0.0.1"):
                    with contextlib.suppress(OSError):
                        return await connect(self._node.make_socket, Address(host, address.port))
            raise
