"""The cheap stream of the HTTP load waits and fails like any other."""

import socket

import pytest
import trio

from k8slite.lab.worlds.processes.brief_stream import open_brief_stream
from k8slite.lab.worlds.processes.source_ports import connect_from_fresh_port
from raftkv.base.host import Address
from raftkv.base.linux.host import TcpNet


async def test_it_carries_more_than_the_buffers_hold(nursery):
    listener, sent = await TcpNet().listen(Address("127.0.0.1", 0)), 8 << 20

    async def count():
        async with await listener.accept() as stream:
            received = 0
            while received < sent:
                received += len(await stream.receive_some())
            await stream.send_all(b"%d" % received)

    nursery.start_soon(count)
    async with await open_brief_stream(socket.socket(), listener.address) as stream:
        await stream.send_all(bytes(sent))
        assert [data async for data in stream] == [b"%d" % sent]
    await listener.aclose()


async def test_a_refused_connection_raises_and_closes_its_socket():
    with socket.socket() as unused, socket.socket() as sock:
        unused.bind(("127.0.0.1", 0))
        with pytest.raises(ConnectionRefusedError):
            await open_brief_stream(sock, Address(*unused.getsockname()))
        assert sock.fileno() == -1


async def test_a_connection_without_an_answer_waits_until_it_is_cancelled():
    with socket.create_server(("127.0.0.1", 0), backlog=0) as full, socket.socket() as sock:
        with socket.create_connection(full.getsockname()), trio.move_on_after(0.05) as scope:
            await open_brief_stream(sock, Address(*full.getsockname()))
        assert (scope.cancelled_caught, sock.fileno()) == (True, -1)


async def test_the_source_port_of_an_unanswered_connection_is_not_used_again():
    with socket.create_server(("127.0.0.1", 0), backlog=0) as full, socket.socket() as first:
        first.bind(("127.0.0.1", 0))
        source = first.getsockname()
        with socket.create_connection(full.getsockname()), trio.move_on_after(0.05):
            await connect_from_fresh_port(lambda: first, Address(*full.getsockname()))
    with socket.socket() as same, socket.socket() as other:
        same.bind(source)
        with socket.create_server(("127.0.0.1", 0)) as server:
            await connect_from_fresh_port([other, same].pop, Address(*server.getsockname()))
            assert (same.fileno(), other.getpeername()) == (-1, server.getsockname())
