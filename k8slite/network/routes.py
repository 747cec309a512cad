"""Routes between the pods of different nodes, like a cloud's route table.

Each node routes packets for pods of another node to that node's address. Works from the kernel's
state: missing routes are restored, those to deleted nodes are removed. Routes of other programs
are left alone, even those to a node's pods. All functions are synchronous.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol

from k8slite.network import namespaces
from k8slite.network.addresses import namespace_name
from k8slite.network.host_routes import routes_by_owner
from k8slite.network.netlink import Rtnl
from raftkv.base.linux.netns import NetnsThread


class Place(Protocol):
    """The address of a node, and the range of its pods."""

    @property
    def address(self) -> str: ...
    @property
    def pod_cidr(self) -> str: ...


class NodeRoutes:
    """The routes of a cluster on this machine.

    `abroad` is a thread that can enter the nodes' networks and return, if the caller cannot.
    """

    def __init__(self, cluster: str, abroad: NetnsThread | None = None) -> None:
        self._cluster = cluster
        self._abroad = abroad

    def ensure(self, nodes: Mapping[str, Place]) -> None:
        """Create the routes between these nodes, and remove our others. Raises OSError."""
        if self._abroad is None:
            self._ensure(nodes)
        else:
            self._abroad.call(lambda: self._ensure(nodes))

    def _ensure(self, nodes: Mapping[str, Place]) -> None:
        there = set(namespaces.names())
        for name in nodes:
            namespace = namespace_name(self._cluster, name)
            if namespace not in there:
                continue
            wanted = {n.pod_cidr: n.address for other, n in nodes.items() if other != name}
            # Nearly always nothing is missing, and pyroute2 takes milliseconds to see that.
            with namespaces.inside(path := namespaces.path_of(namespace)):
                found, foreign = routes_by_owner()
            wanted = {cidr: gateway for cidr, gateway in wanted.items() if cidr not in foreign}
            found = {cidr: gateway for cidr, gateway in found.items() if cidr not in foreign}
            if found == wanted:
                continue
            with Rtnl(path) as rtnl:
                for destination, gateway in wanted.items():
                    if found.get(destination) != gateway:
                        rtnl.set_route(destination, gateway=gateway)
                for destination in found.keys() - wanted.keys():
                    rtnl.delete_route(destination)
