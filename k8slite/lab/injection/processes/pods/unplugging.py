"""Disconnects the pods of a node that dies."""

from __future__ import annotations

from k8slite.network import namespaces
from k8slite.network.addresses import namespace_name
from k8slite.network.netlink import Rtnl


def unplug_pods(cluster: str, node: str) -> None:
    """Delete the links of all pods on a node. Raises OSError.

    An unacknowledged FIN keeps a dead pod's network namespace alive for minutes. When the node
    returns, the namespace would deliver that FIN, and answer for an IP that another pod now has.
    """
    if (name := namespace_name(cluster, node)) in namespaces.names():
        with Rtnl(namespaces.path_of(name)) as rtnl:
            for link in rtnl.links():
                if link.startswith("veth"):
                    rtnl.delete_link(link)
