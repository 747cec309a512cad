"""Empties a network namespace in place, as a reboot would.

A new namespace would be simpler, but loads and the fault injector hold the old one open.
"""

from __future__ import annotations

import contextlib
import errno
import os
import re
import shutil
import socket
import struct
import subprocess
import time
from pathlib import Path
from typing import Final

from k8slite.network import namespaces, raw_netlink
from k8slite.network.netlink import Rtnl
from k8slite.network.raw_netlink import Message, attribute, netfilter_message
from k8slite.network.sysctls import reset_sysctls

FLUSH_NFTABLES: Final = netfilter_message(raw_netlink.NFTABLES, 2, socket.AF_UNSPEC)
"""NFT_MSG_DELTABLE without a name. It spares the tables that a living process owns."""
FLUSH_CONNTRACK: Final = netfilter_message(1, 2, socket.AF_UNSPEC)
IPSET_PROTOCOL: Final = attribute(1, b"\x06")
FLUSH_IPSETS: Final = netfilter_message(6, 4, socket.AF_INET, IPSET_PROTOCOL)
DESTROY_IPSETS: Final = netfilter_message(6, 3, socket.AF_INET, IPSET_PROTOCOL)
FLUSH_IPSEC: Final = (Message(0x1C, bytes(4)), Message(0x1D, b""))
"""XFRM_MSG_FLUSHSA and XFRM_MSG_FLUSHPOLICY."""
IP_VS_SO_SET_FLUSH: Final = 1157
IPSET_IN_USE: Final = 4100
IPSET_SECONDS: Final = 2.0
NOT_IN_KERNEL: Final = (errno.EINVAL, errno.EOPNOTSUPP, errno.EPROTONOSUPPORT, errno.ENOPROTOOPT)
ADDRESSES, ROUTES, RULES, NEXTHOPS = 20, 24, 32, 104
"""RTM_NEWADDR, RTM_NEWROUTE and so on. The next two numbers delete and list."""
NHA_ID: Final = 1
DEFAULT_RULES: Final = {
    socket.AF_INET: {0: 255, 32766: 254, 32767: 253},
    socket.AF_INET6: {0: 255, 32766: 254},
}
"""The routing rules of a new network namespace: tables by priority."""
FR_ACT_TO_TBL, FRA_PRIORITY = 1, 6
LEGACY_TABLES: Final = {"iptables": "ip_tables_names", "ip6tables": "ip6_tables_names"}


def wipe(netns: str) -> None:
    """Remove all links, addresses, routes, firewall rules, flows and sysctls. Raises OSError."""
    with Rtnl(netns) as rtnl:
        for link in rtnl.links():
            if link != "lo":
                rtnl.delete_link(link)
        for link in rtnl.links():  # the kernel keeps `lo`, and one device for each kind of tunnel
            rtnl.set_down(link)
    with namespaces.inside(netns):
        _flush_routing()
        _flush_legacy_iptables()
        for flush in (
            _flush_nexthops,
            _flush_nftables,
            _flush_ipsets,
            _flush_ipvs,
            _flush_ipsec,
            _flush_conntrack,
        ):
            try:
                flush()
            except OSError as error:
                if error.errno not in NOT_IN_KERNEL:
                    raise
    reset_sysctls(netns)


def _flush_nexthops() -> None:
    header = bytes(8)
    with raw_netlink.open_socket(raw_netlink.NETLINK_ROUTE) as kernel:
        for body in raw_netlink.dump(kernel, NEXTHOPS + 2, header):
            number = raw_netlink.attributes_of(body[len(header) :])[NHA_ID]
            with contextlib.suppress(OSError):  # a group goes with its last member
                raw_netlink.request(
                    kernel, Message(NEXTHOPS + 1, header + attribute(NHA_ID, number))
                )


def _flush_routing() -> None:
    with raw_netlink.open_socket(raw_netlink.NETLINK_ROUTE) as kernel:
        for family, rules in DEFAULT_RULES.items():
            for kind in (ADDRESSES, ROUTES, RULES):
                _delete_all(kernel, kind, family)
            for priority, table in rules.items():
                header = struct.pack("=B3xB2xB4x", family, table, FR_ACT_TO_TBL)
                body = header + attribute(FRA_PRIORITY, struct.pack("=I", priority))
                with contextlib.suppress(OSError):  # the kernel has no rules for this family
                    raw_netlink.request(kernel, Message(RULES, body, raw_netlink.CREATE))


def _delete_all(kernel: socket.socket, kind: int, family: int) -> None:
    listed = []
    with contextlib.suppress(OSError):  # the kernel has no such objects
        listed = raw_netlink.dump(kernel, kind + 2, struct.pack("=B11x", family))
    # A kernel without IPv6 answers with the objects of all families.
    for body in (body for body in listed if body[0] == family):
        with contextlib.suppress(OSError):  # it has gone with an earlier one
            raw_netlink.request(kernel, Message(kind + 1, body))


def _flush_legacy_iptables() -> None:
    for family, listing in LEGACY_TABLES.items():
        path = Path("/proc/thread-self/net", listing)
        if not (os.access(path, os.R_OK) and path.read_text()):
            continue
        program = shutil.which(f"{family}-legacy") or family
        saved = _run([f"{program}-save"])
        # Only built-in chains have a policy.
        kept = re.findall(r"(?m)^(?:\*\w+|COMMIT|:\w+ (?:ACCEPT|DROP))", saved)
        _run([f"{program}-restore", "--wait"], "\n".join([*kept, ""]).replace(" DROP", " ACCEPT"))


def _run(command: list[str], text: str = "") -> str:
    done = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
    if done.returncode:
        raise OSError(f"{command[0]}: {done.stderr.strip()}")
    return done.stdout


def _flush_nftables() -> None:
    with raw_netlink.open_socket(raw_netlink.NETLINK_NETFILTER) as kernel:
        raw_netlink.commit(kernel, [FLUSH_NFTABLES])


def _flush_ipsets() -> None:
    """Destroy all IP sets. The kernel releases the rules that used them in the background."""
    ends_at = time.monotonic() + IPSET_SECONDS
    with raw_netlink.open_socket(raw_netlink.NETLINK_NETFILTER) as kernel:
        raw_netlink.request(kernel, FLUSH_IPSETS)
        while True:
            try:
                return raw_netlink.request(kernel, DESTROY_IPSETS)
            except OSError as error:
                if error.errno != IPSET_IN_USE or time.monotonic() > ends_at:
                    raise
            time.sleep(0.01)


def _flush_ipvs() -> None:
    with socket.socket() as sock:
        if Path("/proc/thread-self/net/ip_vs").exists():
            sock.setsockopt(socket.IPPROTO_IP, IP_VS_SO_SET_FLUSH, b"")


def _flush_ipsec() -> None:
    with raw_netlink.open_socket(raw_netlink.NETLINK_XFRM) as kernel:
        raw_netlink.request(kernel, *FLUSH_IPSEC)


def _flush_conntrack() -> None:
    with raw_netlink.open_socket(raw_netlink.NETLINK_NETFILTER) as kernel:
        raw_netlink.request(kernel, FLUSH_CONNTRACK)
