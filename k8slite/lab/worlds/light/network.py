"""A light cluster's network: in-memory between components, and TCP for everything else.

Connections in memory need no TLS and no system calls, and nothing is ever in transit on them, so
the clock can tell when all components are idle.
"""

from __future__ import annotations

import errno
import os
import socket
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Final

import trio
from trio.testing import memory_stream_pair

from raftkv.base.host import Address, Listener
from raftkv.base.linux.host import TcpListener, TcpNet

BACKLOG: Final = 1024
PATIENCE_SECONDS: Final = 10.0
"""A connection that is silent for longer is taken for a stream, such as a proxied watch."""


class LightNet(TcpNet):
    """A network that connects the addresses in `inner` through memory, and all others by TCP.

    `api` is the API server's listening socket. It stays open while that server is killed, so the
    port cannot be lost.
    """

    def __init__(self, inner: Collection[Address], api: socket.socket | None = None) -> None:
        self._inner = inner
        self._api = api
        self._listeners: dict[Address, _MemoryListener] = {}
        self._waiting_since: list[float] = []

    def waits_for_others(self) -> bool:
        """Whether a request to another process, such as a webhook, has no answer yet."""
        return any(time.monotonic() - since < PATIENCE_SECONDS for since in self._waiting_since)

    @contextmanager
    def _waiting(self) -> Iterator[None]:
        self._waiting_since.append(since := time.monotonic())
        try:
            yield
        finally:
            self._waiting_since.remove(since)

    async def listen(self, address: Address) -> Listener:
        if self._api is not None and address == self._api.getsockname()[:2]:
            return TcpListener(trio.socket.from_stdlib_socket(self._api.dup()))
        if address not in self._inner:
            return await super().listen(address)
        listener = self._listeners[address] = _MemoryListener(address)
        return listener

    async def open_stream(self, address: Address) -> trio.abc.Stream:
        if address not in self._inner:
            with self._waiting():
                return _OuterStream(await super().open_stream(address), self._waiting)
        ours, theirs = memory_stream_pair()
        try:
            await self._listeners[address].connections.send(theirs)
        except (KeyError, trio.BrokenResourceError):
            raise OSError(errno.ECONNREFUSED, os.strerror(errno.ECONNREFUSED)) from None
        return ours


class _MemoryListener:
    def __init__(self, address: Address) -> None:
        self.address = address
        self.connections, self._accepted = trio.open_memory_channel[trio.abc.Stream](BACKLOG)

    async def accept(self) -> trio.abc.Stream:
        return await self._accepted.receive()

    async def aclose(self) -> None:
        await self._accepted.aclose()


class _OuterStream(trio.abc.Stream):
    """A TCP connection whose operations are marked by `waiting`."""

    def __init__(
        self, stream: trio.abc.Stream, waiting: Callable[[], AbstractContextManager[None]]
    ) -> None:
        self._stream = stream
        self._waiting = waiting

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        with self._waiting():
            await self._stream.send_all(data)

    async def receive_some(self, max_bytes: int | None = None) -> bytes | bytearray:
        with self._waiting():
            return await self._stream.receive_some(max_bytes)

    async def wait_send_all_might_not_block(self) -> None:
        await self._stream.wait_send_all_might_not_block()

    async def aclose(self) -> None:
        await self._stream.aclose()
