"""The network through which a proxy's relays reach pods. Faults of pods act on its connections.

Until the first fault, it only passes calls on, and `relays.py` is not even imported.
"""

from __future__ import annotations

from collections import deque
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Any

import trio

from k8slite.cluster import control
from k8slite.cluster.layout import Layout
from k8slite.lab.injection.processes.pods.channel import relay_socket
from raftkv.base.host import Address, Listener, Net
from raftkv.base.nursery import open_background

if TYPE_CHECKING:
    from k8slite.lab.injection.processes.pods.relays import RelayFaults

__all__ = ["open_relayed_net"]


@asynccontextmanager
async def open_relayed_net(net: Net, layout: Layout, node: str) -> AsyncIterator[Net]:
    """The network for the relays of a node's proxy, which listens for the injector."""
    relayed = RelayedNet(net)
    async with control.listen(relay_socket(layout, node)) as listener, open_background() as nursery:
        nursery.start_soon(control.serve, listener, relayed.handle)
        yield relayed


class RelayedNet:
    """A `Net`. `handle` serves the requests of the injector."""

    def __init__(self, net: Net) -> None:
        self.faults: RelayFaults | None = None
        self._net = net

    async def handle(self, request: dict[str, Any]) -> dict[str, Any]:
        from k8slite.lab.injection.processes.pods.relays import RelayFaults

        self.faults = self.faults or RelayFaults()
        return self.faults.take(request)

    async def listen(self, address: Address) -> Listener:
        return await self._net.listen(address)

    async def open_stream(self, address: Address) -> trio.abc.Stream:
        if self.faults is not None:  # the handshake
            await self.faults.pass_chunk(address.host, incoming=True)
            await self.faults.pass_chunk(address.host, incoming=False)
        return _Stream(self, address.host, await self._net.open_stream(address))


class _Stream(trio.abc.HalfCloseableStream):
    def __init__(self, net: RelayedNet, pod: str, inner: trio.abc.Stream) -> None:
        self._net = net
        self._pod = pod
        self._inner = inner
        self._ahead: deque[Any] = deque()

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        data = b"" if self._ahead else bytes(await self._inner.receive_some(max_bytes))
        if self._net.faults is None:
            return data
        return await self._net.faults.delay_received(self._pod, self._inner, data, self._ahead)

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        if self._net.faults is not None:
            await self._net.faults.pass_chunk(self._pod, incoming=True, size=len(data))
        await self._inner.send_all(data)

    async def send_eof(self) -> None:
        if isinstance(self._inner, trio.abc.HalfCloseableStream):
            await self._inner.send_eof()

    async def wait_send_all_might_not_block(self) -> None:
        await self._inner.wait_send_all_might_not_block()

    async def aclose(self) -> None:
        await self._inner.aclose()
