"""Learns from a node's conntrack events which endpoint got a connection to a cluster IP.

A lookup in its table would come too late: a refused connection's entry is deleted at once.
"""

from __future__ import annotations

import errno
import socket
from typing import Final

from k8slite.lab.base.delivery import NO_ENDPOINT, Delivery
from k8slite.proxy.conntrack_netlink import RECEIVE_BYTES, new_connections
from raftkv.base.host import Address

REMEMBERED_MAX: Final = 8192


class Destinations:
    """The endpoints that one node has chosen for the connections to one Service address."""

    def __init__(self, events: socket.socket, service: Address) -> None:
        self._events = events
        self._service = service
        family = socket.AF_INET6 if ":" in service.host else socket.AF_INET
        self._packed_ip = socket.inet_pton(family, service.host)
        self._by_source: dict[tuple[str, int], tuple[Address, Address]] = {}
        """The first and the latest endpoint of each connection."""
        self._is_complete = False
        """Whether events arrive and none was lost, so that a missing event means something."""

    def forget(self, source: tuple[str, int]) -> None:
        """Forget the earlier connections from `source`, before a new one's events are read."""
        self._by_source.pop(source, None)

    def report(self, source: tuple[str, int], delivery: Delivery, *, refused: bool) -> None:
        """Note in `delivery` where the connection from `source` went, if that is known."""
        self.read_events()
        first, last = self._by_source.pop(source, (None, None))
        # iptables and nftables reject a packet before conntrack reports it, and IPVS afterwards.
        if last is None or last == self._service:
            delivery.destination = NO_ENDPOINT if refused and self._is_complete else None
        else:
            delivery.destination = last
            delivery.rerouted_from = None if first in (last, self._service) else first

    def read_events(self) -> None:
        """Empty the socket's buffer, which all connections of the node fill."""
        has_overflowed = False
        while True:
            try:
                data = self._events.recv(RECEIVE_BYTES)
            except OSError as error:
                if error.errno != errno.ENOBUFS:
                    break
                has_overflowed = True
                continue
            self._is_complete = True
            if self._packed_ip in data:
                self._remember(data)
        if has_overflowed:
            self._is_complete = False

    def _remember(self, data: bytes) -> None:
        for source, target, destination in new_connections(data):
            if target == self._service:
                last = Address(*destination)
                first, _ = self._by_source.get(source, (last, last))
                self._by_source[source] = first, last
        while len(self._by_source) > REMEMBERED_MAX:
            del self._by_source[next(iter(self._by_source))]
