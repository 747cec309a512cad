"""Learns from a node's conntrack events which endpoint got a connection to a cluster IP.

A lookup in its table would come too late: a refused connection's entry is deleted at once.
"""

from __future__ import annotations

import errno
import socket
from typing import Final

from k8slite.lab.base.delivery import NO_ENDPOINT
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
        self._by_source: dict[tuple[str, int], Address] = {}
        self._is_complete = False
        """Whether events arrive and none was lost, so that a missing event means something."""

    def take(self, source: tuple[str, int], *, refused: bool) -> Address | None:
        """Return where the latest connection from `source` went, or None if that is unknown."""
        self.read_events()
        destination = self._by_source.pop(source, None)
        # iptables and nftables reject a packet before conntrack reports it, and IPVS afterwards.
        if destination is None or destination == self._service:
            return NO_ENDPOINT if refused and self._is_complete else None
        return destination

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
                self._by_source[source] = Address(*destination)
        while len(self._by_source) > REMEMBERED_MAX:
            del self._by_source[next(iter(self._by_source))]
