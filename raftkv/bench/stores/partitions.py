"""Partitions one local member from the others, without root.

Members reach each other through one TCP relay per member, because etcd requires that everybody uses
the same address for a member. So a relay knows the target of a connection, and looks up its source
in /proc. Clients connect directly, and can still reach a partitioned member.
"""

from __future__ import annotations

import contextlib
import functools
from collections.abc import AsyncIterator, Iterator, Sequence

import attrs
import trio

from raftkv.base.host import parse_address
from raftkv.base.nursery import open_background
from raftkv.base.streams import GONE
from raftkv.bench.stores.links import NO_WIRES, Wires
from raftkv.bench.stores.sockets import Ports, owners, ports_of


@attrs.define
class _Partition:
    member: int
    pid: int
    healed: trio.Event = attrs.field(factory=trio.Event)
    _owners: dict[Ports, int | None] = attrs.field(factory=dict)

    def blocks(self, target: int, ports: Ports) -> bool:
        if ports not in self._owners:
            self._owners |= owners([self.pid])
        return target == self.member or self._owners.get(ports) is not None


class PartitionableLinks:
    """Relays the traffic between members, and holds it back during a partition, as TCP would."""

    def __init__(self, wires: Wires = NO_WIRES) -> None:
        self._wires = wires
        self._partition: _Partition | None = None

    @contextlib.asynccontextmanager
    async def open(self, listens: Sequence[str]) -> AsyncIterator[list[str]]:
        """Yield the addresses at which members reach each other, for their listening addresses."""
        async with self._wires.open(listens) as delayed, open_background() as nursery:
            addresses = []
            for member, listen in enumerate(delayed):
                listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
                relay = functools.partial(self._relay, member, listen)
                await nursery.start(trio.serve_listeners, relay, listeners)
                addresses.append(f"127.0.0.1:{listeners[0].socket.getsockname()[1]}")
            yield addresses

    @contextlib.contextmanager
    def isolate(self, member: int, pid: int) -> Iterator[None]:
        """Block all peer traffic to and from a member (from 0) during the block."""
        partition = self._partition = _Partition(member, pid)
        try:
            yield
        finally:
            self._partition = None
            partition.healed.set()

    async def _relay(self, target: int, listen: str, near: trio.SocketStream) -> None:
        async def copy(source: trio.SocketStream, sink: trio.SocketStream) -> None:
            with contextlib.suppress(*GONE):
                async for data in source:
                    await self._wait_connected(target, ports)
                    await sink.send_all(data)
            await self._wait_connected(target, ports)  # A close does not cross a partition either.
            nursery.cancel_scope.cancel()

        with contextlib.suppress(OSError):
            ports = ports_of(near)
            far = await trio.open_tcp_stream(*parse_address(listen))
            async with far, trio.open_nursery() as nursery:
                nursery.start_soon(copy, near, far)
                nursery.start_soon(copy, far, near)

    async def _wait_connected(self, target: int, ports: Ports) -> None:
        while self._partition and self._partition.blocks(target, ports):
            await self._partition.healed.wait()
