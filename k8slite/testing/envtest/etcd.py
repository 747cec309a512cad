"""envtest's `etcd`: one member of raftkv that serves etcd's API, and /health on the same port."""

from __future__ import annotations

import argparse
import contextlib
import socket
import sys
from typing import Final
from urllib.parse import urlsplit

import trio

from k8slite.testing.envtest.program import run_program
from raftkv.base.host import Address, Listener
from raftkv.base.linux.host import OsHost, TcpNet
from raftkv.etcd import open_front
from raftkv.server import ServerConfig, open_server

__all__ = ["main"]

HEALTHY: Final = (
    b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: 17\r\n"
    b'Connection: close\r\n\r\n{"health":"true"}'
)
NOT_FOUND: Final = b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
REQUEST_BYTES: Final = 8192
SILENT_SECONDS: Final = 10.0


class _SortingNet(TcpNet):
    """A network whose listeners answer GET requests themselves, and accept all other clients."""

    def __init__(self, nursery: trio.Nursery) -> None:
        self._nursery = nursery

    async def listen(self, address: Address) -> Listener:
        listener = _SortingListener(await super().listen(address))
        self._nursery.start_soon(listener.run, self._nursery)
        return listener


class _SortingListener:
    def __init__(self, listener: Listener) -> None:
        self.address = listener.address
        self.aclose = listener.aclose
        self._listener = listener
        self._others, self._accepted = trio.open_memory_channel[trio.abc.Stream](0)

    async def accept(self) -> trio.abc.Stream:
        return await self._accepted.receive()

    async def run(self, nursery: trio.Nursery) -> None:
        while True:
            nursery.start_soon(self._sort, await self._listener.accept())

    async def _sort(self, stream: trio.abc.Stream) -> None:
        assert isinstance(stream, trio.SocketStream)
        with (
            trio.move_on_after(SILENT_SECONDS),
            contextlib.suppress(OSError, trio.BrokenResourceError),
        ):
            if await stream.socket.recv(1, socket.MSG_PEEK) != b"G":
                await self._others.send(stream)
                return
            request = await stream.receive_some(REQUEST_BYTES)
            await stream.send_all(HEALTHY if request.startswith(b"GET /health") else NOT_FOUND)
        await stream.aclose()


async def _serve(arguments: argparse.Namespace) -> None:
    url = urlsplit(arguments.listen_client_urls.partition(",")[0])
    if url.scheme != "http" or not url.hostname or url.port is None:
        raise ValueError(f"--listen-client-urls={url.geturl()}: must be like http://127.0.0.1:2379")
    config = ServerConfig(
        data_dir=arguments.data_dir,
        client_address=Address("127.0.0.1", 0),
        campaign_at_start=True,
        fsync=False,
    )
    async with open_server(config, OsHost()) as server, trio.open_nursery() as nursery:
        host = OsHost()
        host.net = _SortingNet(nursery)
        async with open_front(
            server,
            Address(url.hostname, url.port),
            host,
            tls=None,
            peers_secure=False,
            cluster=config.cluster,
            election_seconds=config.election_seconds,
        ):
            await trio.sleep_forever()


def main() -> int:
    """The program; its exit code."""
    parser = argparse.ArgumentParser(prog="etcd", description=__doc__, allow_abbrev=False)
    parser.add_argument("--data-dir", required=True, help="where the log is kept")
    parser.add_argument("--listen-client-urls", required=True, help="http://HOST:PORT")
    for flag in ("--advertise-client-urls", "--listen-peer-urls", "--unsafe-no-fsync"):
        parser.add_argument(flag, nargs="?", help="has no effect")
    return run_program(parser, _serve)


if __name__ == "__main__":
    sys.exit(main())
