"""The kubelet's HTTPS server: authorization, responses, and following of logs."""

from __future__ import annotations

import json
import os
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
import trio

from k8slite.api.kinds import PODS
from k8slite.kubelet.cleanup import cleanup
from k8slite.kubelet.images.store import ImageStore
from k8slite.kubelet.runtime.fake import Life, open_fake_runtime
from k8slite.kubelet.runtime.local.process import open_process_runtime
from raftkv.base.host import Address
from raftkv.base.http.client import Connection, encode_request
from raftkv.base.linux.host import OsHost
from tests.certificates import Authority
from tests.k8slite.kubelet.world import Node, container, open_fake_node, open_node, pod


@asynccontextmanager
async def connected(
    net: Any, address: Address, tls: ssl.SSLContext | None = None
) -> AsyncIterator[Connection]:
    stream: trio.abc.Stream = await net.open_stream(address)
    if tls is not None:
        stream = trio.SSLStream(stream, tls, server_hostname="localhost", https_compatible=True)
    connection = Connection(stream, address)
    try:
        yield connection
    finally:
        with trio.CancelScope(shield=True):
            await connection.aclose()


async def ask(connection: Connection, path: str) -> tuple[int, bytes]:
    head = await connection.request(encode_request("GET", path, "kubelet", (), None))
    return head.status, await connection.receive_all()


async def test_health_pods_and_unknown_paths(autojump_clock: trio.testing.MockClock) -> None:
    listen = Address("127.100.0.1", 10250)
    async with open_fake_node(serve=True, listen=listen) as (node, _):
        node.api.add(PODS, pod())
        await node.until(lambda: node.status()["phase"] == "Running")
        async with connected(node.host.net, listen) as connection:
            assert await ask(connection, "/healthz") == (200, b"ok")
            status, body = await ask(connection, "/pods")
            assert status == 200
            assert b'"name":"p"' in body
            [running] = json.loads((await ask(connection, "/runningpods"))[1])["items"]
            assert running["metadata"]["name"] == "p"
            assert [c["name"] for c in running["spec"]["containers"]] == ["c"]
            assert b'"maxPods":110' in (await ask(connection, "/configz"))[1]
            assert (await ask(connection, "/nothing"))[0] == 404
            assert (await ask(connection, "/containerLogs/default/q/c"))[0] == 404
            assert (await ask(connection, "/containerLogs/default/p/x"))[0] == 404
            assert (await ask(connection, "/containerLogs/default/p/c")) == (200, b"")
            wrong = await ask(connection, "/containerLogs/default/p/c?tailLines=x")
            assert wrong == (400, b"tailLines must be a whole number, not 'x'\n")
            gone = await ask(connection, "/containerLogs/default/p/c?previous=true")
            assert gone[0] == 400
            assert b"previous terminated container" in gone[1]


async def test_nonsense_closes_the_connection(autojump_clock: trio.testing.MockClock) -> None:
    listen = Address("127.100.0.1", 10250)
    async with open_fake_node(serve=True, listen=listen) as (node, _):
        stream = await node.host.net.open_stream(listen)
        await stream.send_all(b"\0\1\2 nonsense\r\n\r\n")
        answer = b""
        while data := await stream.receive_some(1000):
            answer += data
        assert answer.startswith(b"HTTP/1.1 400")
        async with connected(node.host.net, listen) as connection:
            assert (await ask(connection, "/healthz"))[0] == 200


@pytest.mark.parametrize(
    ("who", "token", "always", "status"),
    [
        ("", "", (), 401),
        ("", "bad", (), 401),
        ("", "anna", (), 200),
        ("apiserver", "", (), 200),
        ("other", "", (), 403),
        ("other", "", ("other",), 200),
        ("other", "", ("y",), 200),
        ("other", "anna", (), 403),  # the certificate takes precedence
    ],
)
async def test_who_may_use_the_server(
    who: str, token: str, always: tuple[str, ...], status: int, tmp_path: Path
) -> None:
    authority = Authority(tmp_path)
    groups = {"apiserver": "system:masters", "other": "y"}
    host = OsHost()
    async with open_fake_runtime(host) as runtime:
        fields: dict[str, Any] = {
            "serve": True,
            "tls": authority.tls("kubelet", require_client=False).server,
            "authorized_users": always,
        }
        async with open_node(runtime, host=host, **fields) as node:
            tls = (
                authority.tls(who, groups[who]).client
                if who
                else ssl.create_default_context(cafile=authority.path)
            )
            headers = [("Authorization", f"Bearer {token}")] if token else []
            async with connected(host.net, node.kubelet.address, tls) as connection:
                for path in (
                    "/pods",
                    "/pods/",
                    "/healthz",
                    "/exec/default/p/c?command=ls&output=1",
                ):
                    request = encode_request("GET", path, "kubelet", headers, None)
                    answer = await connection.request(request)
                    await connection.receive_all()
                    found = 200 if answer.status == 404 else answer.status  # 404: authorized
                    assert found == status, path
            asked = [spec["resourceAttributes"]["subresource"] for spec in node.api.reviews]
            needed = {200: ["pods", "healthz", "proxy"], 403: ["pods", "proxy", "healthz"]}
            assert asked == ([] if always else needed.get(status, []))


@asynccontextmanager
async def open_logging_node(root: Path) -> AsyncIterator[Node]:
    try:
        images = ImageStore(root / "images")
        async with open_process_runtime(root, OsHost(), images) as runtime:
            host = OsHost()
            async with open_node(runtime, host=host, root_dir=str(root), serve=True) as node:
                yield node
    finally:
        cleanup(root)


async def test_logs_of_real_containers(tmp_path: Path) -> None:
    async with open_logging_node(tmp_path) as node:
        script = (
            f"echo one; echo two >&2; while ! test -e {tmp_path}/go; do sleep 0.05; done; echo end"
        )
        node.api.add(PODS, pod(containers=[container("c", "sh", "-c", script)]))
        await node.until(lambda: node.status()["phase"] == "Running")
        address = node.kubelet.address
        path = "/containerLogs/default/p/c"
        async with connected(node.host.net, address) as connection:
            with trio.fail_after(10):
                while (await ask(connection, path)) != (200, b"one\ntwo\n"):
                    await trio.sleep(0.02)
            assert (await ask(connection, f"{path}?tailLines=1"))[1] == b"two\n"
            assert (await ask(connection, f"{path}?sinceSeconds=3600"))[1] == b"one\ntwo\n"
            assert (await ask(connection, f"{path}?sinceSeconds={2**62}"))[1] == b"one\ntwo\n"
            stamped = (await ask(connection, f"{path}?timestamps=true"))[1].split(b"\n")[0]
            assert stamped.endswith(b"Z one")
        async with connected(node.host.net, address) as connection:
            request = encode_request("GET", f"{path}?follow=true", "kubelet", (), None)
            assert (await connection.request(request)).status == 200
            seen = b""
            while seen != b"one\ntwo\n":
                seen += await connection.receive()
            (tmp_path / "go").touch()
            with trio.fail_after(10):
                assert seen + await connection.receive_all() == b"one\ntwo\nend\n"
        await node.until(lambda: node.status()["containerStatuses"][0]["restartCount"] == 1)
        async with connected(node.host.net, address) as connection:
            previous = await ask(connection, f"{path}?previous=true")
            assert previous == (200, b"one\ntwo\nend\n")


async def test_a_reader_who_leaves_is_not_followed_for_ever(tmp_path: Path) -> None:
    async with open_logging_node(tmp_path) as node:
        node.api.add(PODS, pod(containers=[container("c", "sh", "-c", "echo on; sleep 1000")]))
        await node.until(lambda: node.status()["phase"] == "Running")
        for _ in range(3):
            async with connected(node.host.net, node.kubelet.address) as connection:
                path = "/containerLogs/default/p/c?follow=true"
                await connection.request(encode_request("GET", path, "kubelet", (), None))
                assert await connection.receive() == b"on\n"
        async with connected(node.host.net, node.kubelet.address) as connection:
            assert (await ask(connection, "/healthz"))[0] == 200


async def test_the_logs_of_the_node(tmp_path: Path) -> None:
    (tmp_path / "secret").write_text("not a log")
    async with open_logging_node(tmp_path) as node:
        node.api.add(
            PODS, pod(uid="u", containers=[container("c", "sh", "-c", "echo hi; sleep 99")])
        )
        await node.until(
            lambda: (
                (tmp_path / "logs/default_p_u/c/0.log").exists()
                and (tmp_path / "logs/default_p_u/c/0.log").read_text()
            )
        )
        logs = tmp_path / "var-log"
        (link,) = (logs / "containers").iterdir()
        (logs / "<a b>.log").write_bytes(b"x" * 200_000)
        (logs / os.fsdecode(b"\xff")).touch()
        (logs / "out").symlink_to(tmp_path / "secret")
        (logs / "up").symlink_to("..")
        os.mkfifo(logs / "pipe")
        async with connected(node.host.net, node.kubelet.address) as connection:
            status, page = await ask(connection, "/logs/")
            assert status == 200
            assert b'<a href="pods/">pods/</a>' in page
            assert b'<a href="%3Ca%20b%3E.log">&lt;a b&gt;.log</a>' in page
            assert b'href="pods/default_p_u/"' in (await ask(connection, "/logs/pods"))[1]
            assert await ask(connection, "/logs/%3Ca%20b%3E.log") == (200, b"x" * 200_000)
            for path in ("pods/default_p_u/c/0.log", f"containers/{link.name}"):
                assert (await ask(connection, f"/logs/{path}"))[1].endswith(b" stdout F hi\n")
            for path in (
                "none",
                "out",
                "up/",
                "up/secret",
                "%2e%2e/secret",
                "pipe",
                "a%00",
                "x" * 300,
            ):
                assert (await ask(connection, f"/logs/{path}"))[0] == 404, path


async def test_counters_of_containers_and_probes(autojump_clock: trio.testing.MockClock) -> None:
    async def scrape(path: str) -> list[str]:
        autojump_clock.autojump_threshold = 10  # time must not jump while the server uses a thread
        async with connected(node.host.net, node.kubelet.address) as connection:
            _, body = await ask(connection, path)
        autojump_clock.autojump_threshold = 0
        return body.decode().splitlines()

    lives = {
        "init": Life(run_seconds=1),
        "bad": Life(run_seconds=1, exit_code=3),
        "c": Life(ready_seconds=15),
    }
    probed = container(readinessProbe={"exec": {"command": ["true"]}, "periodSeconds": 10})
    async with open_fake_node(lives, serve=True) as (node, runtime):
        runtime.missing_images.add("none")
        three = [probed, container("bad"), container("absent", image="none")]
        inits = [container("init")]
        node.api.add(
            PODS, pod(uid="u", initContainers=inits, containers=three, restartPolicy="Never")
        )
        await trio.sleep(25)
        main = 'container_type="container"'
        assert {
            "kubelet_started_pods_total 1",
            "kubelet_started_pods_errors_total 0",
            'kubelet_started_containers_total{container_type="init_container"} 1',
            'kubelet_started_containers_total{container_type="container"} 4',
            f'kubelet_started_containers_errors_total{{code="ErrImagePull",{main}}} 2',
            f'kubelet_terminated_containers_total{{{main},exit_code="3",reason="Error"}} 1',
            'kubelet_runtime_operations_total{operation_type="start_container"} 3',
        } <= set(await scrape("/metrics"))
        who = 'container="c",namespace="default",pod="p",probe_type="Readiness"'
        counts = dict(line.rsplit(" ", 1) for line in await scrape("/metrics/probes"))
        failed = int(counts[f'prober_probe_total{{{who},pod_uid="u",result="failed"}}'])
        assert failed in (3, 4)  # the exit of `bad` causes a probe, which may merge with another
        assert counts[f'prober_probe_total{{{who},pod_uid="u",result="successful"}}'] == "1"
        assert counts[f"prober_probe_duration_seconds_count{{{who}}}"] == str(failed + 1)
        node.api.end("default/p", 0)
        await node.until(lambda: not node.kubelet.pods())
        assert await scrape("/metrics/probes") == []
