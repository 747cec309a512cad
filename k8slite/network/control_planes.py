"""Gives each control plane its own IP address on the nodes' switch.

The addresses are in network namespaces of their own. So their ports cannot collide with programs
on the host, and the host accepts no packets for them from other machines.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from k8slite.network import namespaces
from k8slite.network.addresses import CONTROL_PLANES, namespace_name
from k8slite.network.netlink import Rtnl
from k8slite.network.topology import SWITCH_BRIDGE, UPLINK, Switch

SWITCH_PORT: Final = "host-planes"
"""Network faults match it together with the host's port, as `host+`."""


def connect_control_planes(switch: Switch, addresses: Iterable[str]) -> None:
    """Create one namespace with these addresses. `delete_cluster` removes it. Raises OSError."""
    _connect(switch, namespace_name(switch.cluster, CONTROL_PLANES), SWITCH_PORT, addresses)


def connect_components(
    switch: Switch, addresses: Mapping[str, Sequence[str]], pod_routes: Mapping[str, str]
) -> None:
    """Create a namespace with its addresses for each component that has none. Raises OSError.

    `pod_routes` has the node's address for each pod range. A component in the nodes' subnet gets
    these routes, and a default route for the URLs of webhooks.
    """
    subnet = ipaddress.IPv4Network(switch.subnet)
    with Rtnl(switch.netns) as rtnl:
        ports = rtnl.links()
    for component, own in addresses.items():
        name = component_namespace(switch.cluster, component)
        port = SWITCH_PORT + own[0].rpartition(".")[2]
        if port not in ports:
            namespaces.delete(name)  # from an attempt that failed
            _connect(switch, name, port, own)
        if any(ipaddress.IPv4Address(ip) in subnet for ip in own):
            with Rtnl(namespaces.path_of(name)) as rtnl:
                rtnl.set_route("0.0.0.0/0", gateway=switch.gateway or switch.host_address)
                for destination, gateway in pod_routes.items():
                    rtnl.set_route(destination, gateway=gateway)


def component_namespace(cluster: str, component: str) -> str:
    return namespace_name(cluster, f"{CONTROL_PLANES}_{component}")


def _connect(switch: Switch, name: str, port: str, addresses: Iterable[str]) -> None:
    netns = namespaces.create(name)
    prefix = ipaddress.IPv4Network(switch.subnet).prefixlen
    with Rtnl(switch.netns) as rtnl:
        rtnl.add_veth(port, UPLINK, netns, bridge=SWITCH_BRIDGE)
    # Without a default route, only the cluster's own addresses get responses.
    with Rtnl(netns) as rtnl:
        rtnl.set_up("lo")
        rtnl.set_up(UPLINK)
        for address in addresses:
            rtnl.add_address(UPLINK, f"{address}/{prefix}")
