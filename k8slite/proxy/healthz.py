"""Health and status of the proxy itself, at kube-proxy's ports and paths.

10256  /healthz    for load balancers: 200 if the rules are current and the node is not being
deleted
       /livez      only whether the rules are current
10249  /proxyMode, /healthz, /metrics
"""

from __future__ import annotations

import json
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Final

import trio

from k8slite.api.meta import Obj
from k8slite.proxy.status_server import AnsweringServer, respond
from k8slite.proxy.table import Table
from raftkv.base.host import Address, Host
from raftkv.base.http.server import Answer
from raftkv.base.process_metrics import process_text
from raftkv.base.prometheus import TEXT_TYPE

HEALTH_PORT: Final = 10256
STATUS_PORT: Final = 10249
LATE_SECONDS: Final = 60.0
"""Twice the interval at which the proxy passes on its table."""
LEAVING_TAINT: Final = "ToBeDeletedByClusterAutoscaler"
TEXT: Final = "text/plain; charset=utf-8"


def is_staying(node: Obj | None) -> bool:
    """Return whether load balancers should send new connections to the node. Pure."""
    metadata = (node or {}).get("metadata") or {}
    spec = (node or {}).get("spec") or {}
    taints = [taint["key"] for taint in spec.get("taints") or ()]
    return not metadata.get("deletionTimestamp") and LEAVING_TAINT not in taints


class OwnHealth:
    """Serves the proxy's own health checks, and is notified after each successful sync.

    `health_address` and `status_address` are where to listen after the first table. `node` returns
    the proxy's own Node, if known. `metrics` returns its metrics in Prometheus' text format.
    """

    def __init__(
        self,
        mode: str,
        host: Host,
        nursery: trio.Nursery,
        node: Callable[[], Obj | None],
        health_address: str,
        status_address: str,
        metrics: Callable[[], str] = str,
    ) -> None:
        self._metrics = metrics
        self._mode = mode
        self._host = host
        self._nursery = nursery
        self._node = node
        self._closed = {
            Address(health_address, HEALTH_PORT): self._health_response,
            Address(status_address, STATUS_PORT): self._status_response,
        }
        self._written_at = 0.0

    async def sync(self, table: Table) -> list[str]:
        """Record a successful sync, and open any health check listeners that are missing.

        Returns a message for each address that could not be bound. The next sync retries those.
        """
        self._written_at = self._host.now()
        problems = []
        for address, answer in list(self._closed.items()):
            try:
                listener = await self._host.net.listen(address)
            except OSError as error:
                problems.append(f"cannot serve the proxy's health check at {address}: {error}")
                continue
            del self._closed[address]
            server = AnsweringServer(listener, answer)
            self._nursery.start_soon(server.run, name=f"own health {address}")
        return problems

    def _health_response(self, path: str) -> Answer:
        if path not in ("/healthz", "/livez"):
            return respond(404, b"404 page not found\n", TEXT)
        now = self._host.now()
        stays = is_staying(self._node())
        times = [str(datetime.fromtimestamp(each, UTC)) for each in (self._written_at, now)]
        response = {"lastUpdated": times[0], "currentTime": times[1], "nodeEligible": stays}
        is_well = now - self._written_at < LATE_SECONDS and (stays or path == "/livez")
        return respond(200 if is_well else 503, json.dumps(response).encode())

    def _status_response(self, path: str) -> Answer:
        if path == "/metrics":
            return respond(200, (self._metrics() + process_text()).encode(), TEXT_TYPE)
        response = {"/healthz": "ok", "/proxyMode": self._mode}.get(path)
        if response is None:
            return respond(404, b"404 page not found\n", TEXT)
        return respond(200, response.encode(), TEXT)
