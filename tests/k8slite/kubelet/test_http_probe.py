"""HTTP probes and hooks against a small server with scripted responses."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest
import trio

from k8slite.kubelet.containers.hooks import run_hook
from k8slite.kubelet.probes.outcome import Outcome
from k8slite.kubelet.probes.prober import probe
from k8slite.kubelet.runtime.fake import open_fake_runtime
from raftkv.base.linux.host import OsHost
from tests.k8slite.kubelet.world import container


def leading(to: str, status: int = 302) -> str:
    return f"HTTP/1.1 {status} Found\r\nLocation: {to}\r\nContent-Length: 2\r\n\r\nhi"


ANSWERS = {
    "/ok": "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok",
    "/ok?a=b": "HTTP/1.1 204 No Content\r\n\r\n",
    "/bare": "HTTP/1.0 200 OK\r\nContent-type: text/plain\n\nas many a script answers",
    "/no": "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n",
    "/near": leading("ok?a=b"),
    "/whole": leading("http://127.0.0.1:PORT/ok", 307),
    "/to-no": leading("/no"),
    "/away": leading("http://0.0.0.0/ok"),
    "/nowhere": "HTTP/1.1 302 Found\r\nContent-Length: 0\r\n\r\n",
    "/round": leading("/round"),
}


@asynccontextmanager
async def serving() -> AsyncIterator[tuple[int, list[bytes]]]:
    """The port, and the requests received."""
    asked: list[bytes] = []

    async def answer(stream: trio.SocketStream) -> None:
        async with stream:
            asked.append(await stream.receive_some(4096))
            text = ANSWERS[asked[-1].split()[1].decode()].replace("PORT", str(port))
            await stream.send_all(text.encode())

    async with trio.open_nursery() as nursery:
        [listener] = await trio.open_tcp_listeners(0, host="127.0.0.1")
        port = listener.socket.getsockname()[1]
        nursery.start_soon(trio.serve_listeners, answer, [listener])
        yield port, asked
        nursery.cancel_scope.cancel()


REDIRECTED = "Probe terminated redirects, Response body: "


@pytest.mark.parametrize(
    ("path", "outcome"),
    [
        ("/ok", Outcome(True, "")),
        ("/bare", Outcome(True, "")),
        ("/no", Outcome(False, "HTTP probe failed with statuscode: 404")),
        ("/near", Outcome(True, "")),
        ("/whole", Outcome(True, "")),
        ("/to-no", Outcome(False, "HTTP probe failed with statuscode: 404")),
        ("/away", Outcome(True, "", f"{REDIRECTED}hi")),
        ("/nowhere", Outcome(True, "", REDIRECTED)),
    ],
)
async def test_what_answers_mean(path: str, outcome: Outcome) -> None:
    assert await ask(path) == outcome


async def ask(path: str, **action: Any) -> Outcome:
    host = OsHost()
    async with serving() as (port, _), open_fake_runtime(host) as runtime:
        handler = {"httpGet": {"port": port, "path": path, **action}}
        return await probe(
            host, runtime, container(), "id", handler, pod_ip="127.0.0.1", timeout=10
        )


async def test_a_redirect_without_an_end_is_a_failure() -> None:
    found = await ask("/round")
    assert not found.success
    assert found.text.endswith("stopped after 10 redirects")


async def test_a_hook_is_content_with_any_answer() -> None:
    host = OsHost()
    async with serving() as (port, asked), open_fake_runtime(host) as runtime:
        headers = [{"name": "Host", "value": "me"}, {"name": "X-A", "value": "b"}]
        hook = {"httpGet": {"port": port, "path": "no", "httpHeaders": headers}}
        assert await run_hook(host, runtime, container(), "id", hook, "127.0.0.1") == ("", 0)
    assert b"\r\nHost: me\r\n" in asked[0]
    assert b"\r\nX-A: b\r\n" in asked[0]
    problem, _ = await run_hook(host, runtime, container(), "id", hook, "127.0.0.1")
    assert problem.endswith("connect: connection refused")
