"""Our gRPC client against grpcio's server."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")

import grpc
import pytest
import trio

from raftkv.base.grpc.channel import Channel, open_channel, tcp, unix
from raftkv.base.grpc.protocol import Method, NotSent
from raftkv.base.grpc.schema import load_messages
from raftkv.base.grpc.status import GrpcError, Status
from raftkv.base.host import Address
from raftkv.base.linux.host import OsHost
from tests.certificates import Authority

MESSAGES = load_messages("toy", "Text: text=1 string, data=2 bytes, number=3 int64, labels=4 map")
Text = MESSAGES["Text"]
ECHO, FAIL, COUNT, CHAT, WAIT, SEEN = (
    Method(f"/toy.Toy/{name}", Text) for name in ("Echo", "Fail", "Count", "Chat", "Wait", "Seen")
)
PATIENCE_SECONDS = 20


class Toy:
    """The server; it records cancelled calls and deadlines."""

    def __init__(self) -> None:
        self.cancelled = threading.Event()
        self.remaining: list[float | None] = []

    def echo(self, request: Any, _: Any) -> Any:
        return request

    def fail(self, request: Any, context: Any) -> Any:
        context.abort(grpc.StatusCode.FAILED_PRECONDITION, request.text)

    def seen(self, _: Any, context: Any) -> Any:
        found = {key: str(value) for key, value in context.invocation_metadata()}
        return Text(labels=found)

    def count(self, request: Any, context: Any) -> Iterator[Any]:
        for number in range(request.number):
            yield Text(number=number, data=request.data)
        if request.text:
            context.abort(grpc.StatusCode.ABORTED, request.text)

    def chat(self, requests: Iterator[Any], _: Any) -> Iterator[Any]:
        total = 0
        for request in requests:
            total += request.number
            yield Text(number=total)

    def wait(self, _: Any, context: Any) -> Any:
        self.remaining.append(context.time_remaining())
        ended = threading.Event()
        context.add_callback(ended.set)
        assert ended.wait(PATIENCE_SECONDS)
        self.cancelled.set()
        return Text()

    def handlers(self) -> dict[str, Any]:
        kinds: dict[str, tuple[Callable[..., Any], Callable[..., Any]]] = {
            "Echo": (grpc.unary_unary_rpc_method_handler, self.echo),
            "Fail": (grpc.unary_unary_rpc_method_handler, self.fail),
            "Seen": (grpc.unary_unary_rpc_method_handler, self.seen),
            "Wait": (grpc.unary_unary_rpc_method_handler, self.wait),
            "Count": (grpc.unary_stream_rpc_method_handler, self.count),
            "Chat": (grpc.stream_stream_rpc_method_handler, self.chat),
        }
        return {
            name: kind(method, Text.FromString, lambda answer: answer.SerializeToString())
            for name, (kind, method) in kinds.items()
        }


def start(toy: Toy, address: str, credentials: Any = None) -> tuple[Any, int]:
    server = grpc.server(
        ThreadPoolExecutor(40), options=[("grpc.max_receive_message_length", 64 * 1024 * 1024)]
    )
    service = grpc.method_handlers_generic_handler("toy.Toy", toy.handlers())
    server.add_generic_rpc_handlers((service,))
    if credentials is None:
        port = server.add_insecure_port(address)
    else:
        port = server.add_secure_port(address, credentials)
    server.start()
    return server, port


@pytest.fixture
def toy() -> Toy:
    return Toy()


@pytest.fixture
def port(toy: Toy) -> Iterator[int]:
    server, port = start(toy, "127.0.0.1:0")
    yield port
    server.stop(0).wait()


@pytest.fixture
async def channel(port: int) -> Any:
    with trio.fail_after(PATIENCE_SECONDS):
        async with open_channel(tcp(OsHost().net, Address("127.0.0.1", port))) as opened:
            yield opened


async def test_calls_of_all_shapes(channel: Channel) -> None:
    answer = await channel.unary(ECHO, Text(text="ä", labels={"a": "b"}))
    assert (answer.text, dict(answer.labels)) == ("ä", {"a": "b"})
    async with channel.stream(COUNT, Text(number=5)) as call:
        assert [answer.number async for answer in call] == list(range(5))
    async with channel.stream(CHAT) as call:
        for number, total in ((1, 1), (2, 3), (3, 6)):
            await call.send(Text(number=number))
            assert (await anext(call)).number == total
        await call.end()
        assert [answer async for answer in call] == []


@pytest.mark.long
async def test_many_calls_at_once(channel: Channel) -> None:
    """Large and small calls on one connection, next to an open stream that is not read."""
    size = 9_000_000
    found = []

    async def ask(number: int) -> None:
        data = bytes(size) if number % 20 == 0 else b""
        answer = await channel.unary(ECHO, Text(number=number, data=data))
        assert answer.data == data
        found.append(answer.number)

    async with channel.stream(COUNT, Text(number=1000, data=bytes(100_000))) as unread:
        async with trio.open_nursery() as nursery:
            for number in range(60):
                nursery.start_soon(ask, number)
        assert sorted(found) == list(range(60))
        assert [answer.number async for answer in unread] == list(range(1000))


async def test_errors_have_code_and_text(channel: Channel) -> None:
    with pytest.raises(GrpcError) as caught:
        await channel.unary(FAIL, Text(text="100% of ä\n"))
    assert (caught.value.status, caught.value.message) == (
        Status.FAILED_PRECONDITION,
        "100% of ä\n",
    )
    with pytest.raises(GrpcError) as caught:
        await channel.unary(Method("/toy.Toy/Absent", Text), Text())
    assert caught.value.status is Status.UNIMPLEMENTED
    async with channel.stream(COUNT, Text(number=3, text="enough")) as call:
        assert [(await anext(call)).number for _ in range(3)] == [0, 1, 2]
        with pytest.raises(GrpcError, match="enough"):
            await anext(call)


async def test_answers_have_a_bound(port: int) -> None:
    dial = tcp(OsHost().net, Address("127.0.0.1", port))
    async with open_channel(dial, answer_bytes_max=1000) as channel:
        with pytest.raises(GrpcError) as caught:
            await channel.unary(ECHO, Text(data=bytes(1001)))
        assert caught.value.status is Status.RESOURCE_EXHAUSTED
        assert (await channel.unary(ECHO, Text(number=1))).number == 1


async def test_metadata(channel: Channel) -> None:
    answer = await channel.unary(SEEN, Text(), [("hasleader", "true"), ("x-bin", b"\0\1")])
    assert answer.labels["hasleader"] == "true"
    assert answer.labels["x-bin"] == str(b"\0\1")


async def test_the_scope_is_the_deadline(channel: Channel, toy: Toy) -> None:
    """The cancel scope ends the call, and the server is informed."""

    async def hasten(scope: trio.CancelScope) -> None:
        while not toy.remaining:
            await trio.sleep(0.01)
        scope.deadline = trio.current_time()

    scope = trio.CancelScope(deadline=trio.current_time() + PATIENCE_SECONDS / 2)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(hasten, scope)
        with scope:
            await channel.unary(WAIT, Text())
    assert scope.cancelled_caught
    assert await trio.to_thread.run_sync(toy.cancelled.wait, PATIENCE_SECONDS)
    [remaining] = toy.remaining
    assert remaining is not None
    assert remaining <= PATIENCE_SECONDS / 2


async def test_a_call_of_who_is_cancelled_already(channel: Channel) -> None:
    await channel.unary(ECHO, Text(text="connected"))
    with trio.CancelScope() as scope:
        scope.cancel()
        await channel.unary(ECHO, Text())
    assert scope.cancelled_caught
    assert (await channel.unary(ECHO, Text(text="on"))).text == "on"


async def test_a_cancelled_call_is_cancelled_there(channel: Channel, toy: Toy) -> None:
    async with trio.open_nursery() as nursery:
        nursery.start_soon(channel.unary, WAIT, Text())
        while not toy.remaining:
            await trio.sleep(0.01)
        nursery.cancel_scope.cancel()
    assert await trio.to_thread.run_sync(toy.cancelled.wait, PATIENCE_SECONDS)
    assert (await channel.unary(ECHO, Text(number=1))).number == 1


async def refused(channel: Channel) -> bool:
    """Whether the server refuses new calls, and the client has noticed."""
    try:
        await channel.unary(ECHO, Text())
    except NotSent:
        return True
    except GrpcError:
        pass
    return False


async def test_a_server_that_goes_and_comes(toy: Toy, tmp_path: Path) -> None:
    """It completes open calls while draining, then is down, then is replaced by another one."""
    path = str(tmp_path / "socket")
    with trio.fail_after(PATIENCE_SECONDS):
        async with open_channel(unix(path)) as channel:
            with pytest.raises(NotSent, match="No such file"):
                await channel.unary(ECHO, Text())
            server, _ = start(toy, f"unix:{path}")
            async with channel.stream(CHAT) as call:
                await call.send(Text(number=1))
                assert (await anext(call)).number == 1
                stopped = server.stop(PATIENCE_SECONDS)
                while not await refused(channel):
                    pass
                await call.send(Text(number=2), last=True)
                assert [answer.number async for answer in call] == [3]
            assert await trio.to_thread.run_sync(stopped.wait, PATIENCE_SECONDS)
            server, _ = start(toy, f"unix:{path}")
            assert (await channel.unary(ECHO, Text(number=7))).number == 7
            async with channel.stream(CHAT) as call:
                await call.send(Text(number=1))
                await anext(call)
                server.stop(0)
                with pytest.raises(GrpcError) as caught:
                    await anext(call)
            assert not isinstance(caught.value, NotSent), "it may have taken place"


def credentials(authority: Authority) -> Any:
    ca, chain, key = (Path(file).read_bytes() for file in authority.files("server"))
    return grpc.ssl_server_credentials([(key, chain)], ca, require_client_auth=True)


async def test_mutual_tls(toy: Toy, tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    server, port = start(toy, "127.0.0.1:0", credentials(authority))
    tls = authority.tls("client")
    tls.client.set_alpn_protocols(["h2"])
    address = Address("127.0.0.1", port)
    try:
        with trio.fail_after(PATIENCE_SECONDS):
            async with open_channel(tcp(OsHost().net, address, tls.client)) as channel:
                assert (await channel.unary(ECHO, Text(data=bytes(100_000)))).data
            async with open_channel(tcp(OsHost().net, address)) as channel:
                with pytest.raises(GrpcError):
                    await channel.unary(ECHO, Text())
    finally:
        server.stop(0).wait()
