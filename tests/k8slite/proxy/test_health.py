"""Responses at the health check node port, for load balancers."""

from __future__ import annotations

import json

import trio
import trio.testing

from k8slite.proxy.healthz import OwnHealth
from k8slite.proxy.node_port_health import HealthServers
from k8slite.proxy.table import build_table
from raftkv.base.linux.host import OsHost, TcpNet
from raftkv.base.nursery import open_background
from tests.k8slite.proxy.objects import endpoint, endpoint_slice, service
from tests.ports import free_port

HERE = "127.100.78.30"


async def ask(port: int, path: str = "/") -> tuple[bytes, bytes]:
    async with await trio.open_tcp_stream(HERE, port) as stream:
        await stream.send_all(f"GET {path} HTTP/1.1\r\nHost: x\r\n\r\n".encode())
        answer = b"".join([data async for data in stream])
    head, _, body = answer.partition(b"\r\n\r\n")
    return head.split(b"\r\n")[0], body


async def get(port: int) -> tuple[bytes, dict[str, object]]:
    line, body = await ask(port)
    return line, json.loads(body)


async def test_health_check_node_ports() -> None:
    port = free_port(HERE)
    local = service(type="LoadBalancer", externalTrafficPolicy="Local", healthCheckNodePort=port)
    near, far = endpoint("10.244.1.2"), endpoint("10.244.2.2", "node-2")
    async with open_background() as nursery:
        servers = HealthServers(HERE, TcpNet(), nursery)
        assert await servers.sync(build_table([local], [endpoint_slice(near, far)], "node-1")) == []
        status, body = await get(port)
        assert status == b"HTTP/1.1 200 OK"
        assert body == {
            "service": {"namespace": "default", "name": "web"},
            "localEndpoints": 1,
            "serviceProxyHealthy": True,
        }
        await servers.sync(build_table([local], [endpoint_slice(far)], "node-1"))
        assert (await get(port))[0] == b"HTTP/1.1 503 Service Unavailable"
        other = HealthServers(HERE, TcpNet(), nursery)
        (problem,) = await other.sync(build_table([local], [], "node-1"))
        assert problem.startswith(f"default/web has no health check at port {port}")
        await servers.sync({})
        assert servers.ports == []
        await trio.testing.wait_all_tasks_blocked()
        assert await other.sync(build_table([local], [], "node-1")) == []


async def test_the_proxys_own_health() -> None:
    """Load balancers stop using a node that is deleted, or whose rules cannot be written."""

    now = 1_000_000.0

    async def codes() -> list[int]:
        lines = [(await ask(10256, path))[0] for path in ("/healthz", "/livez", "/nothing")]
        return [int(line.split()[1]) for line in lines]

    host = OsHost("own-health", clock=lambda: now)
    node: dict[str, object] = {}
    async with open_background() as nursery:
        health = OwnHealth("nftables", host, nursery, lambda: node, HERE, HERE)
        assert await health.sync({}) == []
        assert await codes() == [200, 200, 404]
        assert (await ask(10249, "/proxyMode"))[1] == b"nftables"
        node["spec"] = {"taints": [{"key": "ToBeDeletedByClusterAutoscaler"}]}
        assert await codes() == [503, 200, 404]
        node["spec"], now = {}, now + 61
        assert await codes() == [503, 503, 404]
        assert await health.sync({}) == []
        assert await codes() == [200, 200, 404]
        first, _ = await OwnHealth("x", host, nursery, lambda: node, HERE, HERE).sync({})
        assert "cannot serve the proxy's health check at" in first
