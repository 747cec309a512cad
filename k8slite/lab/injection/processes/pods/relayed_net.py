"""The network through which a proxy's relays reach pods. Faults of pods act on its connections.

Until the first fault, it only notes the connections, and `relays.py` is not even imported.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import TYPE_CHECKING
from weakref import WeakKeyDictionary

import trio

from k8slite.cluster.control_socket import control
from k8slite.cluster.control_socket.messages import Json, from_json
from k8slite.cluster.state.layout import Layout
from k8slite.lab.injection.processes.pods.channel import relay_socket
from k8slite.lab.injection.processes.shaping import splice
from raftkv.base.host import Address, Listener, Net
from raftkv.base.nursery import open_background
from raftkv.base.streams import plain_socket

if TYPE_CHECKING:
    from k8slite.lab.injection.processes.pods.relays import RelayFaults


@asynccontextmanager
async def open_relayed_net(net: Net, layout: Layout, node: str) -> AsyncIterator[Net]:
    """The network for the relays of a node's proxy, which listens for the injector."""
    async with control.listen(relay_socket(layout, node)) as listener, open_background() as nursery:
        relayed = RelayedNet(net, nursery)
        nursery.start_soon(control.serve, listener, relayed.handle)
        yield relayed


class RelayedNet:
    """A network that gives the connections to affected pods to a relay, which holds data back."""

    def __init__(self, net: Net, nursery: trio.Nursery) -> None:
        self._net = net
        self._nursery = nursery
        self._faults: RelayFaults | None = None
        self._direct: WeakKeyDictionary[trio.abc.Stream, str] = WeakKeyDictionary()
        """The connections that have no such relay, each with the address of its pod."""

    async def handle(self, message: Json) -> object:
        """Answer a request of the injector."""
        from k8slite.lab.injection.processes.pods.relays import RelayFaults, SetFilters

        self._faults = self._faults or RelayFaults()
        answer = self._faults.take(from_json(SetFilters, message))
        for stream in list(self._direct):
            self._relay_if_affected(stream)
        return answer

    async def listen(self, address: Address) -> Listener:
        return await self._net.listen(address)

    async def open_stream(self, address: Address) -> trio.abc.Stream:
        if self._faults is not None:
            await self._faults.shake_hands(address.host)
        stream = await self._net.open_stream(address)
        self._direct[stream] = address.host
        self._relay_if_affected(stream)
        return stream

    def _relay_if_affected(self, stream: trio.abc.Stream) -> None:
        pod = self._direct[stream]
        fd = plain_socket(stream)
        if self._faults is not None and self._faults.affects(pod) and fd >= 0:
            with suppress(OSError):  # out of descriptors: the injector's next request tries again
                self._nursery.start_soon(self._faults.relay, pod, *splice(fd))
                del self._direct[stream]
