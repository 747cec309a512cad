"""A server that was starved does no work for clients that have given up in the meantime."""

import contextlib
import socket
import ssl
from functools import partial

import h2.connection
import pytest
import trio
import trio.testing

from k8slite.apiserver.http.connection import serve_connection
from k8slite.apiserver.http.message import Response
from raftkv.base.tls import TlsStream
from tests.certificates import Authority


async def test_the_hello_of_a_closed_connection_gets_no_response(tmp_path):
    tls = Authority(tmp_path).tls("test")
    hello = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        tls.client.wrap_bio(ssl.MemoryBIO(), hello, server_hostname="127.0.0.1").do_handshake()
    client, server = map(trio.SocketStream, trio.socket.socketpair())
    async with client:
        await client.send_all(hello.read())
        await client.send_eof()
        await serve_connection(server, None, tls=tls.server, body_bytes_max=1)
        assert await client.receive_some() == b""


def request_in(protocol):
    if protocol == "http/1.1":
        return b"GET / HTTP/1.1\r\n\r\n"
    connection = h2.connection.H2Connection()
    connection.initiate_connection()
    headers = {":method": "GET", ":path": "/", ":scheme": "https", ":authority": "api"}
    connection.send_headers(1, list(headers.items()), end_stream=True)
    return connection.data_to_send()


@pytest.mark.parametrize("protocol", ["http/1.1", "h2"])
@pytest.mark.parametrize("was_idle", [False, True])
@pytest.mark.parametrize("gives_up", [False, True])
async def test_a_queued_request_is_handled_only_if_its_client_waits(
    protocol, was_idle, gives_up, tmp_path
):
    handled = trio.Event()

    async def handler(request):
        handled.set()
        return Response(200, b"")

    tls = Authority(tmp_path).tls("test")
    tls.server.set_alpn_protocols([protocol])
    tls.client.set_alpn_protocols([protocol])
    plain, server = map(trio.SocketStream, trio.socket.socketpair())
    serve = partial(serve_connection, tls=tls.server, body_bytes_max=1, cancels_abandoned=True)
    async with TlsStream(plain, tls.client, "127.0.0.1") as client, trio.open_nursery() as nursery:
        nursery.start_soon(serve, server, handler)
        await client.do_handshake()
        if was_idle:
            await trio.testing.wait_all_tasks_blocked()
        assert client.send_nowait(request_in(protocol)) is None
        if not gives_up:
            await handled.wait()
        plain.socket.shutdown(socket.SHUT_WR)
    assert handled.is_set() != gives_up
