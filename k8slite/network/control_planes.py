"""Gives each control plane its own IP address on the nodes' switch.

The addresses are in a network namespace of their own. So their ports cannot collide with programs
on the host, and the host accepts no packets for them from other machines.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from typing import Final

from k8slite.network import namespaces
from k8slite.network.addresses import CONTROL_PLANES, namespace_name
from k8slite.network.netlink import Rtnl
from k8slite.network.topology import SWITCH_BRIDGE, UPLINK, Switch

SWITCH_PORT: Final = "host-planes"
"""Network faults match it together with the host's port, as `host+`."""


def connect_control_planes(switch: Switch, addresses: Iterable[str]) -> None:
    """Create the namespace with these addresses. `delete_cluster` removes it. Raises OSError."""
    netns = namespaces.create(namespace_name(switch.cluster, CONTROL_PLANES))
    prefix = ipaddress.IPv4Network(switch.subnet).prefixlen
    with Rtnl(switch.netns) as rtnl:
        rtnl.add_veth(SWITCH_PORT, UPLINK, netns, bridge=SWITCH_BRIDGE)
    # There is no default route, so only the switch's subnet gets responses.
    with Rtnl(netns) as rtnl:
        rtnl.set_up("lo")
        rtnl.set_up(UPLINK)
        for address in addresses:
            rtnl.add_address(UPLINK, f"{address}/{prefix}")
