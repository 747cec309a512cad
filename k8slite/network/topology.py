"""Creates the switch and the nodes of a cluster's network.

All names contain that of the cluster: the namespaces `k8slite.CLUSTER.switch` and
`k8slite.CLUSTER.node-N`, and one interface on the host. `removal.py` finds them by these names.

Pods are routed, not bridged, even on the same node (`pods.py`). So every packet passes the node's
iptables rules, whether or not the kernel applies them to bridged packets.

All functions are synchronous. Creating a node takes about 15 ms.
"""

from __future__ import annotations

import ipaddress
import logging
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import attrs

from k8slite.network import namespaces
from k8slite.network.addresses import (
    SWITCH,
    check_cluster,
    choose_subnet,
    control_plane_range,
    hardware_address,
    host_interface,
    namespace_name,
    second_subnet,
)
from k8slite.network.egress import open_egress
from k8slite.network.netlink import Rtnl
from k8slite.network.removal import delete_cluster, delete_node
from k8slite.network.wipe import wipe

log = logging.getLogger(__name__)

CLUSTER_CIDR: Final = "10.244.0.0/16"
CLUSTER_CIDR_SIX: Final = "fd00:10:244::/48"
SWITCH_BRIDGE: Final = "br0"
UPLINK: Final = "eth0"
MTU_MIN: Final = 1280  # IPv6 needs this much
MTU_MAX: Final = 1500
"""All links of a cluster have the MTU of the machine's way out, such as a VPN, within these."""
POD_BRIDGE: Final = "pods"
FIRST_NODE_ADDRESS: Final = 10
BRIDGE_SETTINGS: Final = Path("/proc/sys/net/bridge")
"""It exists if br_netfilter is loaded."""
NO_BRIDGE_FILTER: Final = (
    "cutting off nodes needs br_netfilter, which is not loaded: run `sudo modprobe br_netfilter`"
)
BRIDGE_FILTERS: Final = ("bridge/bridge-nf-call-iptables", "bridge/bridge-nf-call-ip6tables")
RESTORE: Final = {4: "iptables-restore", 6: "ip6tables-restore"}

ROUTER_SYSCTLS: Final = {
    "ipv4/ip_forward": "1",
    "ipv4/conf/all/rp_filter": "0",
    "ipv4/conf/default/rp_filter": "0",
    "ipv4/conf/lo/rp_filter": "0",
    "ipv4/conf/lo/send_redirects": "0",
    "ipv4/conf/all/send_redirects": "0",
    "ipv4/conf/default/send_redirects": "0",
    "ipv4/conf/all/route_localnet": "1",
}
SIX_SYSCTLS: Final = {
    "ipv6/conf/all/disable_ipv6": "0",
    "ipv6/conf/default/disable_ipv6": "0",
    "ipv6/conf/all/forwarding": "1",
    "ipv6/conf/default/forwarding": "1",
}


@attrs.frozen
class Switch:
    """The switch that connects all nodes.

    `host_address` is the host's address on it. `gateway` is where nodes send packets that leave the
    cluster, if not to the host.
    """

    cluster: str
    netns: str
    interface: str
    host_address: str
    subnet: str
    gateway: str = ""

    def node_address(self, index: int) -> str:
        """Return the address of node 1, 2, ..."""
        return str(ipaddress.IPv4Network(self.subnet)[FIRST_NODE_ADDRESS + index])

    @property
    def second_subnet(self) -> ipaddress.IPv6Network:
        """The switch's IPv6 range. Hosts have the same number as in the IPv4 range."""
        return ipaddress.IPv6Network(second_subnet(self.subnet))


@attrs.frozen
class NodeNetwork:
    """A node: the path of its namespace, its address on the switch, and its pods' range. The IPv6
    fields may be "".
    """

    cluster: str
    index: int
    netns: str
    address: str
    pod_cidr: str
    second_address: str = ""
    second_cidr: str = ""


def create_switch(cluster: str, subnet: str | None = None) -> Switch:
    """Create the switch and the host's interface to it.

    The default `subnet` is a free /24 in 10.89.0.0/16.

    Raises OSError after undoing everything.
    """
    check_cluster(cluster)
    interface = host_interface(cluster)
    with Rtnl() as host:
        if subnet is None:
            taken = [address.network for address in host.addresses()]
            subnet = str(choose_subnet(cluster, taken))
        network = ipaddress.IPv4Network(subnet)
        address = str(network[1])
        mtu = max(MTU_MIN, min([MTU_MAX, *host.outward_mtus()]))
        netns = namespaces.create(namespace_name(cluster, SWITCH))
        try:
            namespaces.set_sysctls(netns, {"bridge/bridge-nf-call-iptables": "0"})
            with Rtnl(netns) as switch:
                switch.set_up("lo")
                switch.add_bridge(SWITCH_BRIDGE, hardware_address(str(network[2])), mtu)
                switch.add_veth("host", interface, namespaces.OWN, bridge=SWITCH_BRIDGE)
            host.set_up(interface)
            host.add_address(interface, f"{address}/{network.prefixlen}")
        except OSError:
            delete_cluster(cluster)
            raise
    log.info("switch cluster=%s interface=%s subnet=%s", cluster, interface, subnet)
    return Switch(cluster, netns, interface, address, subnet)


def connect_switch(switch: Switch, inner: Sequence[str]) -> Switch:
    """Make the switch the nodes' router to other machines; `inner` as for `open_egress`. Call it
    before creating nodes. Raises OSError.
    """
    network = ipaddress.IPv4Network(switch.subnet)
    open_egress(switch.netns, inner)
    with Rtnl(switch.netns) as rtnl:
        rtnl.add_address(SWITCH_BRIDGE, f"{network[2]}/{network.prefixlen}")
    return attrs.evolve(switch, gateway=str(network[2]))


def create_node(
    switch: Switch,
    index: int,
    pod_cidr: str,
    *,
    name: str = "",
    others: Sequence[NodeNetwork] = (),
    cluster_cidr: str = CLUSTER_CIDR,
    service_cidrs: Sequence[str] = (),
    pod_network: bool = True,
) -> NodeNetwork:
    """Create a node with its link to the switch, its bridge for pods, and routes to and from
    `others`, the existing nodes.

    If `pod_cidr` contains an IPv6 range after a comma, everything exists in both families.
    `cluster_cidr` gives the ranges of all pods, in the same form. `name` is the node's, if it is
    not node-INDEX.

    Packets of pods to `service_cidrs` that no rule of the proxy has redirected are rejected.
    Otherwise a connection started just before the rules of its Service exist would remain in
    conntrack without DNAT, and hang.

    Without `pod_network`, the node gets no bridge, routes or masquerading for pods, which are left
    to an add-on.

    Raises OSError after undoing everything.
    """
    netns = namespaces.create(namespace_name(switch.cluster, name or f"node-{index}"))
    node = plan_node(switch, index, pod_cidr, netns)
    try:
        _connect(switch, node)
        _filter_bridges(netns, not pod_network)
        if pod_network:
            _add_pod_bridge(node, others)
            for other in others:
                with Rtnl(other.netns) as rtnl:
                    _route_to(rtnl, node)
        _add_rules(switch, node, cluster_cidr if pod_network else "", service_cidrs)
    except OSError:
        delete_node(switch.cluster, index, name)
        raise
    return node


def plan_node(switch: Switch, index: int, pod_cidr: str, netns: str) -> NodeNetwork:
    """Return the addresses of a node. `pod_cidr` as for `create_node`."""
    four, _, six = pod_cidr.partition(",")
    second_address = str(switch.second_subnet[FIRST_NODE_ADDRESS + index]) if six else ""
    address = switch.node_address(index)
    return NodeNetwork(switch.cluster, index, netns, address, four, second_address, six)


def find_switch(cluster: str, subnet: str) -> Switch:
    """Return the switch of a running cluster. Raises OSError."""
    network = ipaddress.IPv4Network(subnet)
    netns = namespaces.path_of(namespace_name(cluster, SWITCH))
    with Rtnl(netns) as rtnl:
        is_router = any(address.ip == network[2] for address in rtnl.addresses())
    gateway = str(network[2]) if is_router else ""
    return Switch(cluster, netns, host_interface(cluster), str(network[1]), subnet, gateway)


def reset_node(
    switch: Switch,
    node: NodeNetwork,
    *,
    others: Sequence[NodeNetwork] = (),
    cluster_cidr: str = CLUSTER_CIDR,
    service_cidrs: Sequence[str] = (),
    pod_network: bool = True,
) -> None:
    """Leave a node only what `create_node` gave it, as after a reboot. Raises OSError."""
    with Rtnl(node.netns) as rtnl:
        # Its neighbours remember this address.
        mac = rtnl.hardware_address(UPLINK) if rtnl.has_link(UPLINK) else ""
    wipe(node.netns)
    _connect(switch, node, mac)
    _filter_bridges(node.netns, not pod_network)
    if pod_network:
        _add_pod_bridge(node, others)
    _add_rules(switch, node, cluster_cidr if pod_network else "", service_cidrs)


def _connect(switch: Switch, node: NodeNetwork, mac: str = "") -> None:
    """Link an empty namespace to the switch."""
    namespaces.set_sysctls(node.netns, ROUTER_SYSCTLS)
    with Rtnl(switch.netns) as rtnl:
        rtnl.delete_link(f"node-{node.index}")  # an add-on may have moved the other end
        rtnl.add_veth(f"node-{node.index}", UPLINK, node.netns, bridge=SWITCH_BRIDGE)
    with Rtnl(node.netns) as rtnl:
        if mac:
            rtnl.set_hardware_address(UPLINK, mac)
        rtnl.set_up("lo")
        rtnl.set_up(UPLINK)
        prefix = ipaddress.IPv4Network(switch.subnet).prefixlen
        rtnl.add_address(UPLINK, f"{node.address}/{prefix}")
        rtnl.set_route("0.0.0.0/0", gateway=switch.gateway or switch.host_address)
    if node.second_cidr:
        _connect_second_family(switch, node)


def _filter_bridges(netns: str, is_on: bool) -> None:
    """Choose whether bridged packets pass iptables.

    An add-on's bridge needs that, or Services would fail between pods of the same node.
    """
    namespaces.set_sysctls(netns, dict.fromkeys(BRIDGE_FILTERS, "1" if is_on else "0"))


def _connect_second_family(switch: Switch, node: NodeNetwork) -> None:
    """Add IPv6 to a node. The host's interface gets its address with the first node."""
    subnet = switch.second_subnet
    with Rtnl() as host:
        host.add_address(switch.interface, f"{subnet[1]}/{subnet.prefixlen}")
    namespaces.set_sysctls(node.netns, SIX_SYSCTLS)
    with Rtnl(node.netns) as rtnl:
        rtnl.add_address(UPLINK, f"{node.second_address}/{subnet.prefixlen}")
        rtnl.add_address(UPLINK, _link_local_address(node))
        rtnl.set_route("::/0", gateway=str(subnet[1]))


def _link_local_address(node: NodeNetwork) -> str:
    """A router looks for neighbors from a link-local address, and forwards nothing without one.

    The kernel's own become usable only after up to two seconds.
    """
    return f"fe80::{FIRST_NODE_ADDRESS + node.index:x}/64"


def _add_pod_bridge(node: NodeNetwork, others: Sequence[NodeNetwork]) -> None:
    """Give a node its bridge for pods, and its routes to the pods of other nodes."""
    ranges = [ipaddress.ip_network(cidr) for cidr in (node.pod_cidr, node.second_cidr) if cidr]
    with Rtnl(node.netns) as rtnl:
        rtnl.add_bridge(POD_BRIDGE, hardware_address(str(ranges[0][1])), rtnl.mtu(UPLINK))
        for network in ranges:
            rtnl.add_address(POD_BRIDGE, f"{network[1]}/{network.prefixlen}")
        if node.second_cidr:
            rtnl.add_address(POD_BRIDGE, _link_local_address(node))
        for other in others:
            _route_to(rtnl, other)


def _route_to(rtnl: Rtnl, node: NodeNetwork) -> None:
    rtnl.set_route(node.pod_cidr, gateway=node.address)
    if node.second_cidr:
        rtnl.set_route(node.second_cidr, gateway=node.second_address)


def _add_rules(
    switch: Switch, node: NodeNetwork, cluster_cidr: str, service_cidrs: Sequence[str]
) -> None:
    """Reject packets to unknown Services, and masquerade pods unless `cluster_cidr` is empty."""
    all_four, _, all_six = cluster_cidr.partition(",")
    rules = {4: _refusals(service_cidrs, 4)}
    if cluster_cidr:
        outside = f"{switch.host_address}/32", str(control_plane_range(switch.subnet))
        inside = switch.subnet, "224.0.0.0/4"
        rules[4] += _masquerading(node.pod_cidr, all_four, outside, inside)
    if node.second_cidr:
        rules[6] = _refusals(service_cidrs, 6)
    if node.second_cidr and cluster_cidr:
        host, inside = f"{switch.second_subnet[1]}/128", (str(switch.second_subnet), "ff00::/8")
        rules[6] += _masquerading(node.second_cidr, all_six or CLUSTER_CIDR_SIX, [host], inside)
    with namespaces.inside(node.netns):
        for version, text in rules.items():
            _restore([RESTORE[version], "--noflush"], text, node.netns)


def _masquerading(
    pod_cidr: str, cluster_cidr: str, outside: Sequence[str], inside: Sequence[str]
) -> str:
    """Masquerade packets of pods that leave the cluster, since nobody outside has a route back.

    `outside` has the host and the control planes, which lie within the ranges `inside`. Traffic
    between pods and nodes is never changed.
    """
    lines = [
        "*nat",
        ":K8SLITE-EGRESS - [0:0]",
        f"-A POSTROUTING -s {pod_cidr} -j K8SLITE-EGRESS",
        f"-A K8SLITE-EGRESS -d {cluster_cidr} -j RETURN",
        *(f"-A K8SLITE-EGRESS -d {cidr} -j MASQUERADE" for cidr in outside),
        *(f"-A K8SLITE-EGRESS -d {cidr} -j RETURN" for cidr in inside),
        "-A K8SLITE-EGRESS -j MASQUERADE",
        "COMMIT",
    ]
    return "\n".join(lines) + "\n"


def _refusals(service_cidrs: Sequence[str], version: int) -> str:
    """Return the rules that reject packets to Services which the proxy has not redirected."""
    return "".join(
        f"*filter\n-A FORWARD -d {cidr} -j REJECT\nCOMMIT\n"
        for cidr in service_cidrs
        if ipaddress.ip_network(cidr).version == version
    )


def set_switch_rules(cluster: str, rules: str) -> None:
    """Apply these iptables rules to packets on the switch, replacing others; "" removes all. Raises
    OSError.
    """
    netns = namespaces.path_of(namespace_name(cluster, SWITCH))
    was_loaded = BRIDGE_SETTINGS.exists()
    if not rules and not was_loaded:
        return
    with namespaces.inside(netns):
        try:
            # The first rule with `-m physdev` makes the kernel load br_netfilter, for any user.
            for command in ("iptables-restore", "ip6tables-restore"):
                _restore([command], rules or "*filter\n:FORWARD ACCEPT\nCOMMIT\n", netns)
        except OSError as error:
            if BRIDGE_SETTINGS.exists():
                raise
            raise OSError(f"{NO_BRIDGE_FILTER} ({error})") from error
        if not BRIDGE_SETTINGS.exists():
            raise OSError(NO_BRIDGE_FILTER)
    if not was_loaded:  # the module has turned itself on for the nodes' bridges too
        for name in namespaces.names():
            if name.startswith(namespace_name(cluster, "")):
                with Rtnl(path := namespaces.path_of(name)) as rtnl:
                    _filter_bridges(path, not rtnl.has_link(POD_BRIDGE))
    _filter_bridges(netns, bool(rules))


def saved_switch_rules(cluster: str) -> str:
    """Return the rules of the switch for IPv4 and IPv6 with their counters, as iptables
    saves them.
    """
    commands = [[f"{name}-save", "-c", "-t", "filter"] for name in ("iptables", "ip6tables")]
    with namespaces.inside(namespaces.path_of(namespace_name(cluster, SWITCH))):
        ran = [subprocess.run(c, capture_output=True, text=True, check=False) for c in commands]
    return "".join(each.stdout for each in ran)


def _restore(command: list[str], rules: str, netns: str) -> None:
    """Load rules in the current namespace. Raises OSError, naming `netns` in the message."""
    done = subprocess.run(command, input=rules, capture_output=True, text=True, check=False)
    if done.returncode:
        raise OSError(f"{command[0]} in {netns}: {done.stderr.strip()}")
