"""Observes a virtual address on the nodes' network from this machine, as a client of it would."""

from __future__ import annotations

import contextlib
import os
import socket
import ssl
from collections.abc import Callable, Iterable
from typing import Final

import trio

from k8slite.cluster.components.tuning import CONSISTENT_READ
from k8slite.cluster.settings.endpoint import API_PORT
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout, NoSuchCluster
from k8slite.lab.journal.address_records import AddressHolders
from k8slite.lab.worlds.processes.brief_stream import open_brief_stream
from k8slite.network.arp_probe import ArpProbe
from k8slite.network.cuts import can_cut
from raftkv.base.host import Address
from raftkv.base.http.client import STREAM_ERRORS, Connection, ConnectionLost, encode_request
from raftkv.base.streams import secured

USER_AGENT: Final = (("User-Agent", "k8slite-chaos"),)


class WireSensor:
    """An `AddressSensor`. With `tls`, the address is the control plane's endpoint."""

    def __init__(
        self,
        layout: Layout,
        probe: ArpProbe,
        address: Address,
        path: str,
        tls: ssl.SSLContext | None,
    ) -> None:
        self.ip = address.host
        self.has_port = bool(address.port)
        self._layout = layout
        self._probe = probe
        self._address = address
        self._path = CONSISTENT_READ if tls else path
        self._tls = tls
        self._spec, self._place = layout.read()
        self._version = layout.config.stat().st_mtime_ns
        self._leaks_arp = not can_cut(layout.network(self._spec.name))

    def _current_spec(self) -> ClusterSpec:
        """Return the cluster's spec, which `scale` may have changed."""
        with contextlib.suppress(OSError, NoSuchCluster):
            if (version := self._layout.config.stat().st_mtime_ns) != self._version:
                self._spec = self._layout.read()[0]
                self._version = version
        return self._spec

    async def holders(self, seconds: float) -> AddressHolders:
        spec = self._current_spec()
        cached = self._probe.cached_holder()
        answers = await self._probe.ask({n: spec.node_name(n) for n in spec.node_numbers}, seconds)

        def names(numbers: Iterable[int]) -> tuple[str, ...]:
            return tuple(sorted(map(spec.node_name, numbers)))

        rivals = answers.connected | (answers.reachable if len(answers.reachable) > 1 else set())
        found = names(answers.holders), names(answers.reachable), names(rivals)
        cached_name = spec.node_name(cached) if cached else ""
        return AddressHolders(0.0, self.ip, *found, cached_name, self._leaks_arp)

    async def request(self) -> str:
        return await self._request(self._address, self._path)

    async def find_alternatives(self, report: Callable[[str], object]) -> None:
        spec = self._current_spec()

        async def ask(number: int) -> None:
            if self._tls:
                server = Address(self._place.node_address(number), API_PORT)
                error = await self._request(server, self._path)
            else:
                error = await self._request(self._place.kubelet(number), "")
            if not error:
                report(spec.node_name(number))

        async with trio.open_nursery() as nursery:
            for number in spec.plane_nodes.values() if self._tls else spec.node_numbers:
                nursery.start_soon(ask, number)

    async def _request(self, address: Address, path: str) -> str:
        """Connect, and request the path if there is one. Return the error, or ""."""
        try:
            stream = await open_brief_stream(socket.socket(), address)
        except OSError as error:
            return os.strerror(error.errno or 0).lower()
        try:
            if not path:
                return ""
            connection = Connection(secured(stream, self._tls, address.host), address)
            head = await connection.request(
                encode_request("GET", path, str(address), USER_AGENT, None)
            )
            return "" if head.status < 400 else f"status {head.status}"
        except (ConnectionLost, *STREAM_ERRORS):
            return "connection lost"
        finally:
            await stream.aclose()
