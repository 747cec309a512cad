"""What the `http` load sends, and which responses it accepts."""

import json
from types import SimpleNamespace

import pytest
import trio.testing

from k8slite.grammar.fields import Invalid
from k8slite.lab.base.delivery import current_delivery
from k8slite.lab.journal import FaultEnded, FaultStarted, Readiness
from k8slite.lab.journal.secrets.hiding import Passwords
from k8slite.lab.journal.service_records import REROUTED
from k8slite.lab.workloads.connection_pool import ConnectionPool
from k8slite.lab.workloads.http import POOL_SIZE
from k8slite.lab.workloads.table import LOAD
from raftkv.base.host import Address
from tests.k8slite.lab.workloads.test_load import send


class Server:
    """A world whose Service closes a connection after so many requests, without warning."""

    def __init__(self, nursery, requests=1000):
        self.nursery, self.requests, self.received, self.connections = nursery, requests, [], 0

    async def reach_service(self, *_):
        return self.connect

    async def connect(self):
        near, far = trio.testing.memory_stream_pair()
        self.connections += 1
        self.nursery.start_soon(self.serve, far)
        return near

    async def serve(self, stream):
        async with stream:
            for _ in range(self.requests):
                if not (request := await stream.receive_some()):
                    return
                self.received.append(bytes(request))
                body = b"" if request.startswith(b"HEAD") else b"ok"
                await stream.send_all(b"HTTP/1.1 201 Created\r\nContent-Length: 2\r\n\r\n" + body)


async def errors(server, **options):
    return {op.error for op in await send(server, 1, "http", **options)}


async def test_the_method_headers_and_body_are_sent(nursery, autojump_clock):
    server = Server(nursery)
    await errors(server, method="POST", headers=(("host", "shop"), ("X-A", "b")), body="é")
    assert server.received[0].decode().split("\r\n") == [
        *("POST / HTTP/1.1", "Host: shop", "User-Agent: k8slite-chaos", "Connection: close"),
        *("X-A: b", "Content-Length: 2", "", "é"),
    ]


@pytest.mark.parametrize(
    ("options", "error"),
    [({"status": (200,)}, "status 201"), ({"status": (200, 201)}, ""), ({"method": "HEAD"}, "")],
)
async def test_only_an_unexpected_status_is_an_error(options, error, nursery, autojump_clock):
    assert await errors(Server(nursery), **options) == {error}


async def test_keep_alive_reuses_connections_and_replaces_closed_ones(nursery, autojump_clock):
    lasting, closing = Server(nursery), Server(nursery, requests=2)
    assert await errors(lasting, keep_alive=True) == await errors(closing, keep_alive=True) == {""}
    assert lasting.connections == POOL_SIZE < closing.connections


@pytest.mark.parametrize("headers", [{"a b": "c"}, {"A": "b\nC: d"}, {"Content-Length": "1"}, "A"])
def test_headers_that_would_break_the_request_are_refused(headers):
    with pytest.raises(Invalid):
        LOAD.read({"http": {"service": "web", "headers": headers}})


@pytest.mark.parametrize(
    "header",
    [{"Authorization": "Basic czNjcjN0"}, {"Cookie": "a=1; id=czNjcjN0"}, {"X-Mine": "czNjcjN0"}],
)
def test_credentials_in_headers_are_hidden_everywhere(header):
    load = {"http": {"service": "web", "headers": {"Accept": "text/plain", **header}}}
    passwords = Passwords(load)
    shown = json.dumps(passwords.hide_document(load)) + passwords.hide("denied czNjcjN0")
    assert ("czNjcjN0" in shown, "text/plain" in shown) == (False, True)


async def test_a_mixed_load_opens_and_reuses_connections_in_turn(nursery, autojump_clock):
    ops = await send(Server(nursery), 1, "http", connections="mixed")
    assert [op.reused for op in ops[:6]] == [False, True] * 3


class Quitter(Server):
    """Closes each connection some time after its second request, which it may have read."""

    def __init__(self, nursery, seconds, has_read):
        super().__init__(nursery)
        self.seconds, self.has_read = seconds, has_read

    async def serve(self, stream):
        if await stream.receive_some():
            await stream.send_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
        await stream.receive_some()
        await trio.sleep(self.seconds)
        await (stream.send_eof() if self.has_read else stream.aclose())


@pytest.mark.parametrize(
    ("seconds", "has_read", "is_blamed"),
    [(0.01, True, False), (0.3, False, False), (0.3, True, True), (2, False, True)],
)
async def test_a_dropped_request_is_an_error_but_a_closed_idle_connection_is_not(
    seconds, has_read, is_blamed, nursery, autojump_clock
):
    found = await errors(Quitter(nursery, seconds, has_read), connections="mixed", concurrency=512)
    assert found - {""} == ({"connection lost"} if is_blamed else set())


async def test_connections_to_a_terminating_pod_are_reused_first(autojump_clock):
    pool = ConnectionPool(least=1, per_pod=1)
    for pod in "aabc":
        stream, _ = trio.testing.memory_stream_pair()
        await pool.put(SimpleNamespace(reusable=True, stream=stream, aclose=stream.aclose), pod)
    pool.saw_record(Readiness(0, "pod", "c", "unready", "Terminating"))
    assert [(await pool.take()).pod for _ in range(3)] == ["c", "a", "b"]
    assert await pool.take() is None


class Rerouting(Server):
    """Like IPVS, it connects only after the first endpoint has stayed silent."""

    async def connect(self):
        current_delivery().rerouted_from = Address("10.244.1.2", 80)
        return await super().connect()


def rollout(delay):
    return FaultStarted(0, 1, "maintenance", "", step={"maintenance": {"propagationDelay": delay}})


@pytest.mark.parametrize(
    ("before", "error"),
    [([rollout("2s")], REROUTED), ([rollout("0s")], ""), ([rollout("2s"), FaultEnded(0, 1)], "")],
)
async def test_a_rerouted_connection_fails_only_under_a_propagation_delay(
    before, error, nursery, autojump_clock
):
    assert await errors(Rerouting(nursery), before=before) == {error}
    assert await errors(Server(nursery), before=before) == {""}
