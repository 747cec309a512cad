"""The addresses of Services and pods, and the load balancer of the API servers.

A Service is destination NAT at the client, by the table that a node's real proxy has computed.
"""

from __future__ import annotations

import errno
import os
from typing import Any, Final

import attrs
import trio

from k8slite.cluster.forwarding.balancer import balance
from k8slite.cluster.settings.timings import Timings
from k8slite.lab.base.delivery import NO_ENDPOINT, current_delivery
from k8slite.lab.worlds.simulation.components import Components
from k8slite.lab.worlds.simulation.nodes import POD_PORT, SimNode
from k8slite.lab.worlds.simulation.process import SimProcess
from netsim import SimHost
from raftkv.base.host import Address

TIMEOUT_SECONDS: Final = 127.0
"""After this time, Linux gives up a connection that gets no answer."""


class Routes:
    """Translates the destinations of one host's connections."""

    def __init__(self, components: Components, host: SimHost) -> None:
        self._components = components
        self._rng = components.world.rng(f"routes {host.name}")
        self._own_node = components.nodes.get(host.name)
        host.net.translate = self._translate

    async def _translate(self, address: Address) -> Address:
        if not address.host[:1].isdigit() or address.host.startswith(("10.0.", "127.")):
            return address  # a name, or the address of a component or node
        ip = self._endpoint(address)
        current_delivery().destination = Address(ip, POD_PORT)
        return await self._pod(ip)

    def _endpoint(self, address: Address) -> str:
        """The IP of a pod behind a Service's address, or without a rule the address's own IP.

        A host that is not a node uses the rules of the first node that has some.
        """
        nodes = [self._own_node] if self._own_node else self._components.nodes.values()
        table = next((n.table for n in nodes if n.host.alive and n.table is not None), {})
        for port in table.values():
            if (port.cluster_ip, port.port, port.protocol) == (*address, "TCP"):
                if not port.endpoints:
                    current_delivery().destination = NO_ENDPOINT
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


def _is_on(node: SimNode, ip: str) -> bool:
    return ip.rpartition(".")[0] == node.pod_cidr.rpartition(".")[0]


def _error(number: int, what: str) -> OSError:
    return OSError(number, f"{os.strerror(number)}: {what}")


async def balance_apiservers(components: Components, timings: Timings) -> None:
    """Run the health checks of the load balancer until cancelled."""
    backends = {server.name: _Backend(server) for server in components.of_role("apiserver")}
    await balance(lambda: backends, timings)


@attrs.frozen
class _Backend:
    """An API server as the load balancer sees it. As in a real cluster, no network is between."""

    server: SimProcess

    async def status(self) -> dict[str, Any]:
        return self.server.handle.status() if self.server.handle is not None else {}

    async def set_rotation(self, in_rotation: bool) -> None:
        if self.server.handle is not None:
            self.server.handle.set_rotation(in_rotation)
