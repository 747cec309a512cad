"""Reads what a network add-on has made of a node: its addresses, and its links to pods.

All functions block, and raise OSError.
"""

from __future__ import annotations

import ctypes
import functools
import ipaddress
import os
import struct
from collections.abc import Iterable
from pathlib import Path
from typing import Final, NamedTuple

from k8slite.lab.injection.processes.socket_filter import SYS_BPF
from k8slite.network import namespaces
from k8slite.network.netlink import Link, Rtnl
from k8slite.network.topology import UPLINK
from raftkv.base.linux.syscalls import libc

SHARED_LINKS: Final = ("lo", UPLINK)
"""Load balancers put the addresses of Services on these links."""
SERVICE_LINK: Final = "kube-ipvs0"
"""It has the same addresses on every node."""
BPF_PROG_QUERY, TCX_INGRESS, TCX_EGRESS = 16, 46, 47
NOT_ROUTED: Final = "its node has no link to it"


class NodeAddresses(NamedTuple):
    """The addresses that a node has now."""

    own: tuple[str, ...] = ()
    """Those that lead only to this node, such as the addresses of its tunnels."""
    virtual: tuple[str, ...] = ()
    """Those that may be a Service's, which a pod reaches without this node."""


def addresses_of_node(netns: str, pod_ranges: str) -> NodeAddresses:
    """Return the addresses from which a node can talk to pods. `pod_ranges` is the cluster's."""
    ranges = [ipaddress.ip_network(text) for text in pod_ranges.split(",")]
    with Rtnl(netns) as rtnl:
        labelled = rtnl.labelled_addresses()
    own: list[str] = []
    virtual: list[str] = []
    for text, label in labelled:
        address = ipaddress.ip_address(text)
        link = label.partition(":")[0]
        if link != SERVICE_LINK and not address.is_link_local:
            is_own = link not in SHARED_LINKS or any(address in each for each in ranges)
            (own if is_own else virtual).append(text)
    return NodeAddresses(tuple(own), tuple(virtual))


def why_bypassed(netns: str, addresses: Iterable[str]) -> dict[str, str]:
    """Say for each pod's address why its packets may not pass the node's netfilter hooks.

    The reason is "" if they do.
    """
    with Rtnl(netns) as rtnl:
        links = rtnl.described_links()

        @functools.cache
        def why(index: int, is_ipv6: bool) -> str:
            link = links.get(index)
            if link is None or link.name == UPLINK:
                return NOT_ROUTED
            if link.kind not in ("veth", "bridge"):
                return f"it is behind the {link.kind} device {link.name}"
            if link.kind == "bridge" and not _filters_bridges(netns, is_ipv6):
                return (
                    f"the bridge {link.name} does not call netfilter (try `modprobe br_netfilter`)"
                )
            for port in (link, *(other for other in links.values() if other.master == index)):
                if rtnl.has_bpf_filter(port.index) or _has_tcx_program(netns, port):
                    return f"an eBPF program on {port.name} can forward them"
            return ""

        return {address: why(rtnl.link_towards(address), ":" in address) for address in addresses}


def _filters_bridges(netns: str, is_ipv6: bool) -> bool:
    program = "ip6tables" if is_ipv6 else "iptables"
    setting = Path(f"/proc/sys/net/bridge/bridge-nf-call-{program}")
    with namespaces.inside(netns):
        return setting.exists() and setting.read_text().strip() == "1"


def _has_tcx_program(netns: str, link: Link) -> bool:
    """Ask for the programs that Linux 6.6 and later attach without a tc filter."""
    for direction in (TCX_INGRESS, TCX_EGRESS):
        query = ctypes.create_string_buffer(struct.pack("=II", link.index, direction), 64)
        with namespaces.inside(netns):
            failed = libc.syscall(
                SYS_BPF.get(os.uname().machine, -1), BPF_PROG_QUERY, query, len(query)
            )
        if not failed and struct.unpack_from("=I", query, 24)[0]:
            return True
    return False
