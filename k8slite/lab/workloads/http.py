"""Sends HTTP requests to a Service at a fixed rate (the `http` workload)."""

from __future__ import annotations

import errno
import os
from typing import Final

import attrs
import trio

from k8slite.grammar.fields import matching, option
from k8slite.lab.journal import Op
from k8slite.lab.workloads import workload as w
from k8slite.lab.world import NO_SERVICES, Connect
from raftkv.base.host import Address
from raftkv.base.http.client import Connection, ConnectionLost, encode_request

__all__ = ["HttpLoad"]

GOOD_REQUESTS: Final = 10
"""How many requests must succeed in a row to show that the nodes' proxies know the Service."""
HEADERS: Final = (("User-Agent", "k8slite-chaos"), ("Connection", "close"))
EXHAUSTED: Final = (errno.EMFILE, errno.ENFILE, errno.EADDRNOTAVAIL, errno.ENOMEM)
"""The errors for a runner without descriptors, ports or memory. They are not the Service's."""
_LABEL: Final = r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?"


@attrs.frozen(kw_only=True)
class HttpLoad(w.Workload):
    """GET requests to a Service, each on a new connection. A status from 400 on is an error."""

    kind = "http"
    short = "service"
    service: str = option(
        matching(f"({_LABEL}/)?{_LABEL}(:{_LABEL})?", "a Service such as default/web or web:8080"),
        "the Service, as NAMESPACE/NAME or NAMESPACE/NAME:PORT",
    )
    path: str = option(matching(r"/.*", "a path that starts with /"), "default: /", "/")
    concurrency: int = w.concurrency_option(512)

    def why_not(self, cluster: w.Abilities) -> str:
        return "" if cluster.services else NO_SERVICES

    async def open(self, context: w.LoadContext) -> w.LoadClient:
        address, _, port = self.service.partition(":")
        namespace, _, name = address.rpartition("/")
        namespace = namespace or "default"
        connect = await context.world.reach_service(namespace, name, port)
        request = encode_request("GET", self.path, f"{name}.{namespace}.svc", HEADERS, None)
        return _Client(connect, request, self.timeout)


@attrs.define
class _Client(w.LoadClient):
    connect: Connect
    request: bytes
    timeout: float

    async def prepare(self) -> None:
        for _ in range(GOOD_REQUESTS):
            with trio.fail_after(self.timeout):
                await self._get()

    async def invoke(self, op: Op) -> Op:
        await self._get()
        return op

    async def _get(self) -> None:
        try:
            stream = await self.connect()
        except OSError as error:
            reason = os.strerror(error.errno) if error.errno else str(error) or "no connection"
            if error.errno in EXHAUSTED:
                raise w.NotSent(reason) from None
            raise w.Failed(reason, certain=True) from None
        connection = Connection(stream, Address("", 0))
        try:
            head = await connection.request(self.request)
            while await connection.receive():
                continue
        except ConnectionLost:
            raise w.Failed("connection lost", certain=True) from None
        finally:
            await stream.aclose()  # plain TCP has nothing to flush, and a forced close costs more
        if head.status >= 400:
            raise w.Failed(f"status {head.status}", certain=True)
