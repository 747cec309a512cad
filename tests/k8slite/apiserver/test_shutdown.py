"""Graceful shutdown: requests in progress are answered, new ones are told to go elsewhere."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

import orjson
import pytest
import trio

from k8slite.apiserver import Apiserver
from k8slite.apiserver.store.base import Unchanged, Write
from k8slite.apiserver.store.memory import MemoryStore
from tests.k8slite.apiserver.support import (
    ADMIN,
    Answer,
    config_map,
    encode_request,
    open_session,
    open_test_apiserver,
    open_watch,
)

MAPS = "/api/v1/namespaces/default/configmaps"


class HeldStore(MemoryStore):
    """Commits block until they are released."""

    def __init__(self) -> None:
        super().__init__()
        self.held = trio.Event()
        self.go_on = trio.Event()
        self.go_on.set()

    async def commit(self, writes: Sequence[Write], given: Sequence[Unchanged] = ()) -> int:
        if not self.go_on.is_set():
            self.held.set()
            await self.go_on.wait()
        return await super().commit(writes, given)


async def test_readiness_goes_first_and_connections_last() -> None:
    store = HeldStore()
    async with open_test_apiserver(store) as server, trio.open_nursery() as nursery:
        with trio.fail_after(20):
            async with (
                open_session(server) as session,
                open_session(server) as writer,
                open_watch(server, f"{MAPS}?watch=1") as watch,
            ):
                store.go_on = trio.Event()
                body = encode_request("POST", MAPS, config_map("a"), "", "", ADMIN)
                await writer.stream.send_all(body)
                await store.held.wait()
                nursery.start_soon(server.leave, 0.5, 1000.0)
                while not server.core.leaving:
                    await trio.sleep(0.01)
                assert (await session.call("GET", "/readyz"))[0] == 500
                assert "[-]shutdown failed: reason withheld" in session.text.decode()
                async with open_session(server) as late:  # connections are still accepted
                    assert (await late.call("GET", "/livez"))[0] == 200
                while not server.core.connections.closing:
                    await trio.sleep(0.01)
                with pytest.raises(OSError, match="connect"):
                    await trio.open_tcp_stream(*server.address)
                store.go_on.set()
                answer = Answer()
                while not answer.done:
                    answer.feed(bytes(await writer.stream.receive_some(65536)))
                assert answer.status == 201
                assert answer.headers["connection"] == "close"
                while not watch.ended:
                    try:
                        await watch.next()
                    except EOFError:
                        break
                assert watch.ended


@pytest.mark.parametrize("sent", [0, 20], ids=["just connected", "sending"])
async def test_an_accepted_connection_gets_its_response(sent: int) -> None:
    request = encode_request("POST", MAPS, config_map("a"), "", "", ADMIN)
    async with open_test_apiserver(MemoryStore()) as server, trio.open_nursery() as nursery:
        with trio.fail_after(20):
            async with open_session(server) as idle, open_session(server) as late:
                await idle.call("GET", "/livez")
                await late.stream.send_all(request[:sent])
                nursery.start_soon(server.leave, 1.0, 1000.0)
                assert await idle.stream.receive_some() == b""
                await late.stream.send_all(request[sent:])
                response = b"".join([bytes(chunk) async for chunk in late.stream])
                assert response.startswith(b"HTTP/1.1 201")


async def test_the_connection_of_an_ended_watch_takes_one_more_request() -> None:
    async with open_test_apiserver(MemoryStore()) as server, trio.open_nursery() as nursery:
        with trio.fail_after(20):
            async with open_session(server) as session:
                stream = session.stream
                await stream.send_all(encode_request("GET", f"{MAPS}?watch=1", None, "", "", ADMIN))
                watched = bytes(await stream.receive_some())
                nursery.start_soon(server.leave, 1.0, 1000.0)
                while not watched.endswith(b"0\r\n\r\n"):
                    watched += await stream.receive_some()
                assert (await session.call("POST", MAPS, config_map("a")))[0] == 201


@pytest.mark.slow
def test_sigterm_finishes_what_is_at_work(tmp_path: Path) -> None:
    """In a separate process: an open watch ends with its last chunk, and the exit code is 0."""
    tokens = tmp_path / "tokens.csv"
    tokens.write_text(f"{ADMIN},admin,,system:masters\n")
    command = [sys.executable, "-m", "k8slite.programs.apiserver", "--token-auth-file", str(tokens)]
    with subprocess.Popen(
        [*command, "--etcd-compaction-interval=0"], stdout=subprocess.PIPE, text=True
    ) as process:
        assert process.stdout is not None
        host, _, port = process.stdout.readline().strip().removeprefix("http://").rpartition(":")

        async def watch_to_the_end() -> bytes:
            with trio.fail_after(30):
                async with await trio.open_tcp_stream(host, int(port)) as stream:
                    path = "/api/v1/namespaces?watch=1"
                    await stream.send_all(encode_request("GET", path, None, "", "", ADMIN))
                    said = bytes(await stream.receive_some(65536))
                    os.kill(process.pid, signal.SIGTERM)
                    return said + b"".join([bytes(chunk) async for chunk in stream])

        try:
            assert trio.run(watch_to_the_end).endswith(b"0\r\n\r\n")
            assert process.wait(30) == 0
        finally:
            process.kill()


@pytest.mark.parametrize(
    ("path", "accept", "status", "part"),
    [
        ("/statusz", "", 200, "kube-apiserver statusz\nWarning: This endpoint"),
        ("/statusz", "application/json, */*", 200, "\nUp: 0 hr 00 min"),
        ("/statusz", "application/json", 406, "only the following media types are accepted"),
        ("/statusz", "application/json;v=v1beta1;g=config.k8s.io;as=Statusz", 200, "uptimeSeconds"),
        ("/flagz", "text/plain", 200, "\nservice-cluster-ip-range=10.96.0.0/16\n"),
        ("/flagz", "application/json;v=v1alpha1;g=config.k8s.io;as=Flagz", 200, '"flags":{'),
        ("/metrics/slis", "", 200, 'kubernetes_healthcheck{name="etcd",type="readyz"} 1\n'),
        ("/metrics/slis", "", 200, '{name="ping",status="success",type="readyz"} 1\n'),
    ],
)
async def test_pages_for_operators(
    path: str, accept: str, status: int, part: str, server: Apiserver
) -> None:
    async with open_session(server) as session:
        got, _ = await session.call("GET", path, accept=accept)
        assert (got, part in session.text.decode()) == (status, True), session.text
        if "as=" in accept:
            assert orjson.loads(session.text)["metadata"] == {"name": "kube-apiserver"}
