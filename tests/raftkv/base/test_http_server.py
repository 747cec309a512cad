"""The small HTTP server: its limits, and input while a response is still being written."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

import pytest
import trio
import trio.testing

from raftkv.base.host import Address
from raftkv.base.http.server import (
    ONE_REQUEST,
    PIPELINED_MAX,
    Answer,
    Limits,
    Request,
    serve,
    serve_stream,
)
from tests.k8slite.client.world import MemoryNet

GET = b"GET /%b HTTP/1.1\r\nHost: x\r\n\r\n"


class Served:
    """A server whose /follow sends data every second; `ended` is set when it stops."""

    def __init__(self) -> None:
        self.ended = trio.Event()

    async def handle(self, request: Request) -> Answer:
        if request.path == "/follow":
            return Answer(body=self._follow())
        return Answer(body=request.path.encode() + request.body)

    async def _follow(self) -> AsyncGenerator[bytes]:
        try:
            for _ in range(20):
                yield b"x"
                await trio.sleep(1)
        finally:
            self.ended.set()


@asynccontextmanager
async def following() -> AsyncIterator[tuple[Served, trio.abc.Stream]]:
    """A connection whose first response has started."""
    served, net = Served(), MemoryNet()
    listener = await net.listen(Address("127.0.0.1", 80))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(serve, listener, served.handle, None)
        stream = await net.open_stream(Address("127.0.0.1", 80))
        await stream.send_all(GET % b"follow")
        assert (await stream.receive_some(17)).startswith(b"HTTP/1.1 200")
        yield served, stream
        nursery.cancel_scope.cancel()


async def test_pipelined_requests_are_answered_afterwards(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with following() as (_, stream):
        for name in (b"a", b"b"):
            await trio.sleep(1.5)
            await stream.send_all(GET % name)
        data = b""
        while not data.endswith(b"/b"):
            data += await stream.receive_some(1000)
        assert data.count(b"1\r\nx\r\n") == 20
        assert data.index(b"0\r\n\r\n") < data.index(b"/a") < data.index(b"/b")


async def test_who_leaves_after_pipelining_is_noticed(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with following() as (served, stream):
        await stream.send_all(GET % b"a")
        await trio.sleep(1.5)
        await stream.aclose()
        with trio.fail_after(2):
            await served.ended.wait()


@pytest.mark.parametrize(
    "sent",
    [
        b"nonsense\r\n\r\n",
        b"GET / HTTP/1.1\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n",
        (GET % b"a") * (PIPELINED_MAX + 1),
        b"GET / HTTP/1.1\r\nA: " + b"a" * 100_000,
    ],
)
async def test_who_sends_nonsense_meanwhile_is_closed(
    autojump_clock: trio.testing.MockClock, sent: bytes
) -> None:
    async with following() as (served, stream):
        await stream.send_all(sent)
        with trio.fail_after(2):
            await served.ended.wait()
            while data := await stream.receive_some(1000):
                assert b"/a" not in data


@asynccontextmanager
async def serving(limits: Limits):
    """Yields the listener, and a function that connects to it."""
    net = MemoryNet()
    listener = await net.listen(Address("127.0.0.1", 80))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(partial(serve, listener, Served().handle, limits=limits))
        yield listener, partial(net.open_stream, listener.address)
        nursery.cancel_scope.cancel()


async def receive_all(stream: trio.abc.Stream) -> bytes:
    with trio.fail_after(60):
        return b"".join([data async for data in stream])


@pytest.mark.parametrize("path", [b"a", b"follow"])
async def test_the_response_to_head_has_no_body(autojump_clock, path: bytes) -> None:
    async with serving(ONE_REQUEST) as (_, connect):
        stream = await connect()
        await stream.send_all(b"HEAD /%b HTTP/1.1\r\n\r\n" % path)
        head, _, body = (await receive_all(stream)).partition(b"\r\n\r\n")
    assert head.startswith(b"HTTP/1.1 200 OK")
    assert body == b""


async def test_a_slow_client_loses_its_place_to_the_next(autojump_clock) -> None:
    async with serving(Limits(connections=1, request_seconds=5, keep_alive=False)) as (_, connect):
        slow, waiting = await connect(), await connect()
        await waiting.send_all(GET % b"a")
        for byte in b"GET ":
            await slow.send_all(bytes((byte,)))
            await trio.sleep(1)
        assert (await receive_all(waiting)).endswith(b"\r\n\r\n/a")
        assert trio.current_time() == pytest.approx(5, abs=0.5)
        assert await receive_all(slow) == b""


async def test_closing_the_listener_closes_the_connections(autojump_clock) -> None:
    async with serving(Limits()) as (listener, connect):
        stream = await connect()
        await trio.sleep(1)
        await listener.aclose()
        assert await receive_all(stream) == b""


async def exchange(sent: bytes) -> bytes:
    """All that a server answers to these bytes. Its handler returns the path and the body."""
    async with serving(Limits(request_bytes=1000)) as (_, connect):
        stream = await connect()
        await stream.send_all(sent)
        await stream.send_eof()
        return await receive_all(stream)


@pytest.mark.parametrize(
    ("sent", "status"),
    [
        (b"Content-Length: 1001\r\n\r\n" + bytes(1001), 413),
        (b"Content-Length: 1001\r\nExpect: 100-continue\r\n\r\n", 413),
        (b"Transfer-Encoding: chunked\r\n\r\n3e9\r\n" + bytes(1001) + b"\r\n0\r\n\r\n", 413),
        (b"A: " + b"a" * 2000 + b"\r\n\r\n", 431),
        (b"Content-Length: 3\r\n\r\nab", 400),
        (b"Transfer-Encoding: chunked\r\n\r\n2\r\nab\r\n", 400),
        (b"Transfer-Encoding: gzip, chunked\r\n\r\n2\r\nab\r\n0\r\n\r\n", 501),
        (b"Expect: more\r\n\r\n", 417),
    ],
    ids=range(8),
)
@pytest.mark.parametrize("upgrade", [b"", b"Connection: Upgrade\r\nUpgrade: h2c\r\n"])
async def test_a_request_that_is_not_whole_is_refused(autojump_clock, sent, status, upgrade):
    answer = await exchange(b"POST /a HTTP/1.1\r\n" + upgrade + sent)
    assert answer.startswith(b"HTTP/1.1 %d " % status)
    assert answer.count(b"HTTP/1.1") == 1


async def test_the_body_is_asked_for_if_the_client_waits(autojump_clock) -> None:
    async with serving(ONE_REQUEST) as (_, connect):
        stream = await connect()
        await stream.send_all(
            b"POST /a HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n"
            b"Expect: 100-continue\r\nContent-Length: 2\r\n\r\n"
        )
        assert await stream.receive_some() == b"HTTP/1.1 100 Continue\r\n\r\n"
        await stream.send_all(b"bc")
        assert (await receive_all(stream)).endswith(b"\r\n\r\n/abc")


async def test_an_http_1_0_client_gets_a_stream_without_chunks(autojump_clock):
    ours, theirs = trio.testing.memory_stream_pair()
    await ours.send_all(b"GET /follow HTTP/1.0\r\nConnection: keep-alive\r\n\r\n")
    await serve_stream(theirs, Served().handle, Limits())
    response = await ours.receive_some()
    assert response.endswith(b"Connection: close\r\n\r\n" + b"x" * 20)
