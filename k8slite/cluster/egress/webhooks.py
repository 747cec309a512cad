"""Decides which webhooks and aggregated servers the API servers of a test's cluster may call."""

from __future__ import annotations

import contextlib
import ipaddress
import socket
import time
from typing import Final

import trio

from k8slite.cluster.control_socket import control
from k8slite.cluster.control_socket.requests import FindOwnListeners
from k8slite.cluster.egress.attempts import Attempt, Recorder
from k8slite.cluster.egress.own_servers import own_listeners, serves
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout, NoSuchCluster
from k8slite.network.allowances import API_SERVER, allowances_in, with_port
from raftkv.base.host import Address

LOCALHOST: Final = ("127.0.0.1", "::1")


class Guard:
    """Allows the cluster's own addresses, the test's own servers, and what the user has listed."""

    def __init__(self, layout: Layout, spec: ClusterSpec, place: Place) -> None:
        self._layout, self._spec, self._place = layout, spec, place
        self._allowances = allowances_in(spec.allow_egress)
        self._recorder = Recorder(layout)

    async def permitted(self, target: Address) -> list[Address]:
        """Return the addresses at which `target` may be called. Raises PermissionError if none.

        A name that is not allowed itself is resolved here, since it may lead to several servers.
        """
        host, port = target.host.lower().removesuffix("."), target.port
        ports = [each for each in self._allowances if each.has_port(port)]
        if any(each.has_name(host) for each in ports):
            return [target]
        is_address = _is_address(host)
        if is_address and self._is_inner(host):
            return [target]
        listeners = await self._listeners(port)
        # Without a chance of success, no slow name server may delay the refusal.
        found = await _resolve(host) if ports or listeners else []
        if allowed := [ip for ip in found if self._allows(ip, port, listeners)]:
            return [Address(ip, port) for ip in allowed]
        address, name = (host, "") if is_address else ("", host)
        self._recorder.record(Attempt(time.time(), API_SERVER, address, port, "tcp", name))
        flag = f"--allow-egress={with_port(host, port)}"
        raise PermissionError(f"the test's cluster has no egress without {flag}")

    async def allows_address(self, address: str, port: int) -> bool:
        """Decide for an API server that has resolved the name by itself."""
        for each in self._allowances:
            is_name = each.name and not each.name.startswith("*")
            if is_name and each.has_port(port) and address in await _resolve(each.name):
                return True
        return self._allows(address, port, await self._listeners(port))

    def _allows(self, address: str, port: int, listeners: list[str]) -> bool:
        is_listed = any(each.covers(address, port) for each in self._allowances)
        return is_listed or any(serves(listener, address) for listener in listeners)

    def _is_inner(self, address: str) -> bool:
        place = self._place
        ranges = filter(None, (place.subnet, place.loopback_range))
        is_within = any(ipaddress.ip_address(address) in ipaddress.ip_network(r) for r in ranges)
        return is_within and address != place.host

    async def _listeners(self, port: int) -> list[str]:
        """Return the machine's addresses at which this port may be called."""
        with contextlib.suppress(NoSuchCluster):  # `up` can change these ports
            if str(port) in self._layout.read()[0].host_loopback_ports.split(","):
                return list(LOCALHOST)
        if not self._spec.user_namespace:
            return own_listeners(self._layout, self._spec, port)
        try:  # A user namespace hides the files of the test's processes.
            found = await control.request(self._layout.socket, FindOwnListeners(port))
        except (control.NotRunning, control.Refused):
            return []
        return list(found)


def _is_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


async def _resolve(host: str) -> list[str]:
    try:
        found = await trio.socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError):
        return []
    return list(dict.fromkeys(str(address[0]) for *_, address in found))
