"""Bulk transfers are batched without losing data, backpressure or interactive latency."""

import os
import socket
import ssl

import pytest
import trio
import trio.testing

from k8slite.kubelet.runtime.local.pipes import Pipe
from k8slite.streaming import pace
from k8slite.streaming.batching import BULK_BYTES, GAP_SECONDS
from k8slite.streaming.bytes import ByteStream, Endpoint, relay, wait_delivered
from k8slite.streaming.websocket import WebSocket
from raftkv.base.tls import TlsStream, unverified_context
from tests.certificates import Authority

CHUNK = bytes(32 * 1024)
CHUNKS = 10 * BULK_BYTES // len(CHUNK)


async def test_a_bulk_transfer_takes_few_reads(autojump_clock, nursery):
    near, far = trio.testing.memory_stream_pair()

    async def send():
        async with far:
            for _ in range(CHUNKS):
                await far.send_all(CHUNK)
                await trio.sleep(0.0005)

    nursery.start_soon(send)
    endpoint, sizes = Endpoint(near), []
    while data := await endpoint.receive():
        sizes.append(len(data))
    assert sum(sizes) == CHUNKS * len(CHUNK)
    assert len(sizes) < CHUNKS / 3


async def test_responses_to_requests_are_not_delayed(autojump_clock):
    near, far = trio.testing.memory_stream_pair()
    endpoint = Endpoint(near)
    for _ in range(CHUNKS):
        await endpoint.send(b"request")
        await far.send_all(CHUNK)
        assert await endpoint.receive() == CHUNK
    assert trio.current_time() == 0


async def test_a_gap_ends_a_bulk_transfer(autojump_clock, nursery):
    near, far = trio.testing.memory_stream_pair()

    async def send():
        await far.send_all(bytes(2 * BULK_BYTES))
        await trio.sleep(2 * GAP_SECONDS)
        await far.send_all(b"a")

    nursery.start_soon(send)
    endpoint = Endpoint(near)
    while await endpoint.receive() != b"a":
        pass
    now = trio.current_time()
    await far.send_all(b"b")
    assert (await endpoint.receive(), trio.current_time()) == (b"b", now)


async def test_a_full_queue_blocks_its_writer_until_it_is_read(autojump_clock):
    queue, stalls = pace.Queue(), []

    async def stalled():
        stalls.append(await queue.get())

    for _ in range(pace.BYTES_MAX // len(CHUNK) + 1):
        await queue.put(CHUNK, stalled)
    queue.close()
    assert [len(each) for each in stalls] == [pace.BYTES_MAX]
    assert [await queue.get(), await queue.get()] == [CHUNK, b""]


async def test_a_pipe_carries_more_than_its_buffer_holds(nursery):
    data, received = os.urandom(4 * BULK_BYTES), b""
    reader, writer = map(trio.lowlevel.FdStream, os.pipe())

    async def send():
        async with writer:
            await Pipe(writer).send(data)

    nursery.start_soon(send)
    async with reader:
        pipe = Pipe(reader)
        while piece := await pipe.receive():
            received += piece
    assert received == data


async def tls_pair(directory):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*Authority(directory).files("server")[1:])
    near, far = trio.testing.memory_stream_pair()
    pair = TlsStream(near, unverified_context(), "localhost"), TlsStream(far, context)
    async with trio.open_nursery() as nursery:
        for each in pair:
            nursery.start_soon(each.do_handshake)
    return pair


async def test_relayed_messages_do_not_share_a_tls_record(tmp_path, nursery):
    """Otherwise Kubernetes' Python client would not see the second one until more data came."""
    (client, front), (back, kubelet) = await tls_pair(tmp_path), await tls_pair(tmp_path)
    sizes, sender = [1, 200, 100_000, 5, 700_000, 3], WebSocket(ByteStream.over(kubelet))
    for size in sizes:
        await sender.send_on(1, bytes(size), base64=False)
    nursery.start_soon(relay, ByteStream.over(front), ByteStream.over(back))
    records = []

    async def read_record():
        records.append(await client.receive_some())
        return records[-1]

    receiver = WebSocket(ByteStream(read_record, client.send_all), client=True)
    left, pieces = sum(sizes), 0
    while left:
        piece = await receiver.receive()
        left, pieces = left - piece.data.count(0), pieces + 1
    assert pieces == len(records)


@pytest.mark.parametrize("reads", [True, False])
async def test_a_slow_readers_ping_does_not_cut_off_the_output(reads):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        client = await trio.open_tcp_stream(*listener.getsockname())
        server = trio.SocketStream(trio.socket.from_stdlib_socket(listener.accept()[0]))
    sent = await server.socket.send(bytes(16 * BULK_BYTES))

    async def close():
        async with server:
            await wait_delivered(server)

    async with trio.open_nursery() as nursery, client:
        nursery.start_soon(close)
        await trio.testing.wait_all_tasks_blocked()
        await client.send_all(b"ping")
        while reads and sent:
            data = await client.receive_some()
            assert data
            sent -= len(data)
