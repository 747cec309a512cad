"""Health check node ports: tells load balancers whether this node has endpoints of a service.

For services with external traffic policy Local. The response is kube-proxy's: 200 if there are
ready endpoints on this node, else 503, with their number as JSON.
"""

from __future__ import annotations

import json

import trio

from k8slite.proxy.status_server import AnsweringServer, respond
from k8slite.proxy.table import ServicePort, Table
from raftkv.base.host import Address, Listener, Net
from raftkv.base.http.server import Answer


class HealthServers:
    """Listens on the health check ports in the table. One task calls `sync`."""

    def __init__(self, address: str, net: Net, nursery: trio.Nursery) -> None:
        self._address = address
        self._net = net
        self._nursery = nursery
        self._servers: dict[int, _Server] = {}

    async def sync(self, table: Table) -> list[str]:
        """Start and stop health check servers to match the table.

        Returns a message for each port that could not be bound.
        """
        wanted: dict[int, ServicePort] = {}
        for entry in table.values():
            known = wanted.get(entry.health_port)  # from another port, or the other IP family
            if entry.health_port and (known is None or known.ready_here < entry.ready_here):
                wanted[entry.health_port] = entry
        for port in [port for port in self._servers if port not in wanted]:
            await self._servers.pop(port).aclose()
        problems = []
        for port, entry in wanted.items():
            server = self._servers.get(port)
            if server is None:
                try:
                    listener = await self._net.listen(Address(self._address, port))
                except OSError as error:
                    where = f"{entry.namespace}/{entry.name}"
                    problems.append(f"{where} has no health check at port {port}: {error}")
                    continue
                server = self._servers[port] = _Server(listener)
                self._nursery.start_soon(server.run, name=f"health check {port}")
            server.entry = entry
        return problems

    @property
    def ports(self) -> list[int]:
        return sorted(self._servers)


class _Server(AnsweringServer):
    """Serves one Service's health check node port. Set `entry` before the first request."""

    entry: ServicePort

    def __init__(self, listener: Listener) -> None:
        super().__init__(listener, self._tell)

    def _tell(self, _path: str) -> Answer:
        entry = self.entry
        count = entry.ready_here
        body = json.dumps(
            {
                "service": {"namespace": entry.namespace, "name": entry.name},
                "localEndpoints": count,
                "serviceProxyHealthy": True,
            }
        ).encode()
        weight = f"X-Load-Balancing-Endpoint-Weight: {count}"
        return respond(200 if count else 503, body, "application/json", weight)
