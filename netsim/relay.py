"""Simulated faults on real connections: TCP relays between real processes, without root.

For each pair of hosts, `route` opens an address at which `source` reaches `target`. The relay
delays and blocks data like a simulated link, with the same methods (`partition`, `one_way`,
`isolate`, `delay`, `drop`, `reset_connections`).

Owns its listeners and connections. TCP ends at the relay, so a connection attempt during a
partition is accepted and then silent, instead of unanswered. Data is delayed, never lost. Give
processes only relayed addresses, as they would bypass the relay otherwise.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from typing import NamedTuple, Protocol

import trio

from netsim.fabric import Fabric
from netsim.faults import NetworkFaults
from netsim.forwarding import Chunk, forward
from netsim.link import Link, LinkSettings
from netsim.trace import Trace

CHUNK_BYTES = 65536
CHUNKS_IN_FLIGHT_MAX = 64
LOOK_AGAIN_SECONDS = 0.02
NO_DELAY = LinkSettings(latency=0.0, jitter=0.0)

SleepUntil = Callable[[float], Awaitable[None]]
Identify = Callable[[trio.abc.Stream], Awaitable[str]]
"""Names the host that opened a connection. It raises OSError to refuse the connection."""


class RelayAddress(NamedTuple):
    """Host and port, like `raftkv.base.host.Address`."""

    host: str
    port: int


class _Listener(Protocol):
    @property
    def address(self) -> RelayAddress: ...
    async def accept(self) -> trio.abc.Stream: ...
    async def aclose(self) -> None: ...


class RelayNet(Protocol):
    """The interface of `raftkv.base.host.Net`, for RelayAddress."""

    async def open_stream(self, address: RelayAddress) -> trio.abc.Stream: ...
    async def listen(self, address: RelayAddress) -> _Listener: ...


class Relay(NetworkFaults):
    """The relayed links of a set of hosts. Created by `open_relay`."""

    def __init__(
        self,
        seed: int,
        net: RelayNet,
        nursery: trio.Nursery,
        sleep_until: SleepUntil = trio.sleep_until,
    ) -> None:
        self.fabric = Fabric(seed, NO_DELAY, trio.current_time, Trace())
        self._net = net
        self._nursery = nursery
        self._sleep_until = sleep_until
        self._hosts: dict[str, None] = {}
        self._connections: dict[trio.CancelScope, tuple[str, str]] = {}

    def host_names(self) -> list[str]:
        return list(self._hosts)

    @property
    def connections(self) -> int:
        """Number of current connections."""
        return len(self._connections)

    async def route(
        self, source: str, target: str, address: tuple[str, int], listen: str = "127.0.0.1"
    ) -> RelayAddress:
        """Open an address at which `source` reaches `target` at `address`. Raises OSError."""

        async def identify(_: trio.abc.Stream) -> str:
            return source

        self._hosts[source] = None
        return await self.shared_route(identify, target, address, listen)

    async def shared_route(
        self, identify: Identify, target: str, address: tuple[str, int], listen: str = "127.0.0.1"
    ) -> RelayAddress:
        """Open one address at which several hosts reach `target`, each over its own link."""
        self._hosts[target] = None
        listener = await self._net.listen(RelayAddress(listen, 0))
        self._nursery.start_soon(self._serve, identify, target, RelayAddress(*address), listener)
        return listener.address

    def reset_connections(self, a: str, b: str) -> None:
        """Close all connections between two hosts."""
        for scope, ends in list(self._connections.items()):
            if ends in ((a, b), (b, a)):
                scope.cancel()

    async def _serve(
        self, identify: Identify, target: str, address: RelayAddress, listener: _Listener
    ) -> None:
        try:
            async with trio.open_nursery() as nursery:
                while True:
                    stream = await listener.accept()
                    nursery.start_soon(self._connection, identify, target, address, stream)
        finally:
            with trio.CancelScope(shield=True):
                await listener.aclose()

    async def _connection(
        self, identify: Identify, target: str, address: RelayAddress, near: trio.abc.Stream
    ) -> None:
        try:
            source = await identify(near)
            await self._relay(source, target, address, near)
        except OSError as error:
            self.fabric.note(f"relay to {target}: {error}")
        finally:
            await trio.aclose_forcefully(near)

    async def _relay(
        self, source: str, target: str, address: RelayAddress, near: trio.abc.Stream
    ) -> None:
        there = self.fabric.link(source, target)
        back = self.fabric.link(target, source)
        with trio.CancelScope() as scope:
            self._connections[scope] = (source, target)
            try:
                await _wait_open(there)
                await _wait_open(back)
                far = await self._net.open_stream(address)
                try:
                    out, home = (partial(self._send_over, link) for link in (there, back))
                    await forward(near, far, out, home, CHUNKS_IN_FLIGHT_MAX)
                finally:
                    await trio.aclose_forcefully(far)
            except OSError as error:
                self.fabric.note(f"relay {source} {target}: {error}")
            finally:
                del self._connections[scope]

    async def _send_over(self, link: Link, source: trio.abc.Stream) -> Chunk:
        """The next chunk. It arrives after the link's delay, and only while the link is open."""
        data = bytes(await source.receive_some(CHUNK_BYTES))
        now = trio.current_time()
        due = now + link.transit(now, len(data))

        async def arrive() -> None:
            await self._sleep_until(due)
            await _wait_open(link)

        return data, arrive


async def _wait_open(link: Link) -> None:
    while link.blocked:
        await trio.sleep(LOOK_AGAIN_SECONDS)


@contextlib.asynccontextmanager
async def open_relay(
    seed: int, net: RelayNet, sleep_until: SleepUntil = trio.sleep_until
) -> AsyncIterator[Relay]:
    """Open a relay on the given network, and close all its connections on exit.

    With trio's own `sleep_until`, each delay is up to a millisecond too long.
    """
    async with trio.open_nursery() as nursery:
        yield Relay(seed, net, nursery, sleep_until)
        nursery.cancel_scope.cancel()
