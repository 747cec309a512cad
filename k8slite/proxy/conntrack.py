"""Removes stale UDP flows from the kernel's conntrack table.

A UDP client may use the same port forever, and the kernel sends its datagrams to the destination of
the first one: to a deleted pod, or nowhere if the service had no endpoints yet. So after a change
of a UDP service, flows to its addresses that are not answered by a current endpoint are deleted.
Flows of terminating endpoints are kept while these serve. TCP needs nothing, as new connections
follow the new rules.
"""

from __future__ import annotations

import logging
import socket
from collections.abc import Callable, Collection, Mapping
from contextlib import AbstractContextManager, aclosing, nullcontext
from typing import Final, NamedTuple

import trio

from k8slite.proxy.conntrack_netlink import Flow, datagram_flows, forget
from k8slite.proxy.table import IPV4, IPV6, Table

log = logging.getLogger(__name__)

Endpoints = frozenset[tuple[str, int]]
"""Addresses with ports, since a pod's port may change."""
FAMILIES: Final = {IPV4: int(socket.AF_INET), IPV6: int(socket.AF_INET6)}
TIMEOUTS: Final = {
    "netfilter/nf_conntrack_tcp_timeout_established": "86400",
    "netfilter/nf_conntrack_tcp_timeout_close_wait": "3600",
}
"""kube-proxy's settings below /proc/sys/net: half-closed connections are kept for an hour, idle
ones for a day.
"""
NETFILTER: Final = 12
PORTS_MAX: Final = 10
"""Up to this number of ports, flows are listed port by port; the kernel scans all its flows each
time.
"""
Enter = Callable[[], AbstractContextManager[None]]


class Fronts(NamedTuple):
    """Addresses of UDP Services, and their endpoints. Without endpoints, packets are rejected by
    rules.
    """

    addresses: Mapping[tuple[str, int], Endpoints]
    node_ports: Mapping[int, Endpoints]


def fronts_of(table: Table, family: str) -> Fronts:
    addresses: dict[tuple[str, int], Endpoints] = {}
    node_ports: dict[int, Endpoints] = {}
    for entry in table.values():
        if entry.protocol != "UDP" or not entry.endpoints or entry.family != family:
            continue
        ends = frozenset((each.ip, each.port) for each in entry.lasting_endpoints)
        for ip in (entry.cluster_ip, *entry.external_ips):
            addresses[ip, entry.port] = ends
        if entry.node_port:
            node_ports[entry.node_port] = ends
    return Fronts(addresses, node_ports)


def changed_ports(old: Fronts, new: Fronts) -> set[int]:
    """Return the destinations whose flows may have become stale; others need not be checked."""
    found = {where[1] for where, ends in new.addresses.items() if old.addresses.get(where) != ends}
    return found | {p for p, ends in new.node_ports.items() if old.node_ports.get(p) != ends}


def is_stale(fronts: Fronts, flow: Flow) -> bool:
    """Return whether the flow leads to an endpoint that no longer serves it."""
    known = fronts.addresses.get(flow.asked)
    if known is not None:
        return flow.answers not in known
    known = fronts.node_ports.get(flow.asked[1])
    if known is None or flow.answers in known:
        return False
    # A flow with a reply and without a changed destination belongs to another server. Without any
    # reply, it started before the port had rules.
    return flow.answers != flow.asked or not flow.answered


class FlowCleaner:
    """Deletes stale UDP flows. Call `sync` after the rules are written. `enter` is for tests."""

    def __init__(self, enter: Enter = nullcontext) -> None:
        self._enter = enter
        self._cleaned = {family: Fronts({}, {}) for family in FAMILIES}

    async def sync(self, table: Table) -> list[str]:
        """Delete stale conntrack entries of UDP Services. Returns a message if that fails."""
        for family, number in FAMILIES.items():
            fronts = fronts_of(table, family)
            if fronts == self._cleaned[family]:
                continue
            try:
                ports = changed_ports(self._cleaned[family], fronts)
                forgotten = await self._clean(fronts, number, ports)
            except OSError as error:
                return [f"old flows of UDP services are not forgotten: {error}"]
            self._cleaned[family] = fronts
            if forgotten:
                log.info("forgot flows=%d", forgotten)
        return []

    async def _clean(self, fronts: Fronts, family: int, ports: Collection[int]) -> int:
        with self._enter():
            sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETFILTER)
        with trio.socket.from_stdlib_socket(sock) as kernel:
            stale: list[Flow] = []
            for port in ports if len(ports) <= PORTS_MAX else (0,):
                async with aclosing(datagram_flows(kernel, family, port)) as flows:
                    stale += [flow async for flow in flows if is_stale(fronts, flow)]
            await forget(kernel, family, stale)
        return len(stale)
