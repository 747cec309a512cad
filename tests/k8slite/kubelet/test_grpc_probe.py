"""gRPC probes of a grpcio server, for each health status."""

from __future__ import annotations

import os
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")

import grpc
import pytest

from k8slite.kubelet.probes.grpc_health import MESSAGES
from k8slite.kubelet.probes.prober import Outcome, probe
from k8slite.kubelet.runtime.fake import open_fake_runtime
from raftkv.base.linux.host import OsHost
from tests.k8slite.kubelet.world import container
from tests.ports import free_port

STATES = {"": 1, "down": 2}


def check(request: Any, context: Any) -> Any:
    assert dict(context.invocation_metadata())["user-agent"] == "kube-probe/1.36"
    if request.service == "absent":
        context.abort(grpc.StatusCode.NOT_FOUND, "unknown service")
    return MESSAGES["HealthCheckResponse"](status=STATES[request.service])


@pytest.fixture(scope="module")
def port() -> Iterator[int]:
    server = grpc.server(ThreadPoolExecutor(4))
    method = grpc.unary_unary_rpc_method_handler(
        check, MESSAGES["HealthCheckRequest"].FromString, lambda answer: answer.SerializeToString()
    )
    service = grpc.method_handlers_generic_handler("grpc.health.v1.Health", {"Check": method})
    server.add_generic_rpc_handlers((service,))
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    yield port
    server.stop(0).wait()


async def ask(port: int, **action: Any) -> Outcome:
    handler = {"grpc": {"port": port, **action}}
    host = OsHost()
    async with open_fake_runtime(host) as runtime:
        return await probe(
            host, runtime, container(), "id", handler, pod_ip="127.0.0.1", timeout=10
        )


async def test_health(port: int) -> None:
    assert await ask(port) == Outcome(True, "service healthy")
    down = await ask(port, service="down")
    assert down == Outcome(False, 'service unhealthy (responded with "NOT_SERVING")')
    absent = await ask(port, service="absent")
    assert absent.text.startswith("error: health rpc probe failed: ")
    assert "unknown service" in absent.text


async def test_nobody_there() -> None:
    port = free_port()
    outcome = await ask(port)
    assert not outcome.success
    assert f'timeout: failed to connect service "127.0.0.1:{port}" within 10s: ' in outcome.text
