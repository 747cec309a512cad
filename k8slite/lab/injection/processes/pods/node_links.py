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
from typing import Final

from k8slite.lab.injection.processes.socket_filter import SYS_BPF
from k8slite.network import namespaces
from k8slite.network.netlink import Link, Rtnl
from k8slite.network.topology import UPLINK
from raftkv.base.linux.syscalls import libc

SHARED_LINKS: Final = ("lo", UPLINK, "kube-ipvs0")
"""Further addresses on these links belong to Services, and not to one node."""
BPF_PROG_QUERY, TCX_INGRESS, TCX_EGRESS = 16, 46, 47
NOT_ROUTED: Final = "its node has no link to it"


def tunnel_addresses(netns: str) -> list[str]:
    """Return the addresses from which a node talks to pods, such as those of its tunnels."""
    with Rtnl(netns) as rtnl:
        labelled = rtnl.labelled_addresses()
    return [
        address
        for address, label in labelled
        if label.partition(":")[0] not in SHARED_LINKS
        if not ipaddress.ip_address(address).is_link_local
    ]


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
