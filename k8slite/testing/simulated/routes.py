"""The shared address of the API servers, and the addresses of Services and pods.

Both are destination NAT at the client, so a request crosses the same links as on a real cluster.
"""

from __future__ import annotations

import errno
import os
from typing import Any, Final

import attrs
import trio

from k8slite.cluster.balancer import balance
from k8slite.cluster.timings import Timings
from k8slite.testing.simulated.components import Components
from k8slite.testing.simulated.config import API_PORT, CLIENTS_HOST
from k8slite.testing.simulated.nodes import POD_PORT, SimNode
from k8slite.testing.simulated.process import SimProcess
from netsim import SimHost
from raftkv.base.host import Address

__all__ = ["SHARED_API", "Routes", "balance_apiservers"]

SHARED_API: Final = Address("kubernetes", API_PORT)
"""The address in a kubeconfig. Each connection goes to an API server that is in rotation."""
ACCEPT_SECONDS: Final = 0.02
TIMEOUT_SECONDS: Final = 127.0
"""After this time, Linux gives up a connection that gets no answer."""


class Routes:
    """Translates the destinations of one host's connections."""

    def __init__(self, components: Components, host: SimHost) -> None:
        self._components = components
        self._rng = components.world.rng(f"routes {host.name}")
        host.net.translate = self._translate

    async def _translate(self, address: Address) -> Address:
        if address == SHARED_API:
            return await self._apiserver()
        if not address.host[:1].isdigit() or address.host.startswith(("10.0.", "127.")):
            return address  # a name, or the address of a component or node
        return await self._pod(self._endpoint(address))

    async def _apiserver(self) -> Address:
        """As with a socket that they share, a connection waits until one of them accepts it."""
        while True:
            servers = self._components.of_role("apiserver")
            if serving := [each for each in servers if _accepts(each)]:
                return Address(self._rng.choice(serving).host.name, API_PORT)
            await trio.sleep(ACCEPT_SECONDS)

    def _endpoint(self, address: Address) -> str:
        """The IP address of a pod behind this one, by the rules of the first node that is ready to
        forward. Without a rule, it is the address itself."""
        nodes = self._components.nodes.values()
        table = next((n.table for n in nodes if n.host.alive and n.table is not None), {})
        for port in table.values():
            if (port.cluster_ip, port.port, port.protocol) == (*address, "TCP"):
                if not port.endpoints:
                    raise _error(errno.ECONNREFUSED, f"{port.key} has no endpoints")
                return self._rng.choice(port.endpoints).ip
        return address.host

    async def _pod(self, ip: str) -> Address:
        node = next((n for n in self._components.nodes.values() if _is_on(n, ip)), None)
        if node is not None and not node.host.alive:
            await trio.sleep(TIMEOUT_SECONDS)
            raise _error(errno.ETIMEDOUT, ip)
        for pod in node.pods.values() if node is not None else ():
            if pod.ip == ip and pod.host is not None:
                return Address(pod.host.name, POD_PORT)
        raise _error(errno.EHOSTUNREACH, ip)


def _accepts(server: SimProcess) -> bool:
    status = server.handle.status() if server.handle is not None else None
    return status is not None and status["serving"] and not status["leaving"]


def _is_on(node: SimNode, ip: str) -> bool:
    return ip.rpartition(".")[0] == node.pod_cidr.rpartition(".")[0]


def _error(number: int, what: str) -> OSError:
    return OSError(number, f"{os.strerror(number)}: {what}")


async def balance_apiservers(components: Components, timings: Timings) -> None:
    """Run the health checks of the load balancer until cancelled."""
    servers = components.of_role("apiserver")
    backends = {server.name: _Backend(server, servers, timings) for server in servers}
    await balance(lambda: backends, timings)


@attrs.define
class _Backend:
    """An API server as the load balancer sees it. As in a real cluster, no network is between."""

    server: SimProcess
    servers: list[SimProcess]
    timings: Timings
    paused_seconds: float = 0.0

    async def status(self) -> dict[str, Any]:
        server, world = self.server, self.server.world
        is_paused = server.state == "paused"
        self.paused_seconds = self.paused_seconds + self.timings.store_check if is_paused else 0.0
        is_due = self.paused_seconds >= self.timings.withdrawal and CLIENTS_HOST in world.hosts
        if is_due and any(other.handle is not None for other in self.servers):
            world.reset_connections(CLIENTS_HOST, server.host)
        return server.handle.status() if server.handle is not None else {}

    async def set_rotation(self, in_rotation: bool) -> None:
        if self.server.handle is not None:
            self.server.handle.set_rotation(in_rotation)
