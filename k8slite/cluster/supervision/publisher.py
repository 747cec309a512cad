"""Holds the published ports of a cluster, and hands them to the process that relays them.

The supervisor holds them so that none is lost while that process restarts. It cannot relay them
itself, since it is outside of the user namespace in which a non-root user's nodes are.
"""

from __future__ import annotations

import json
import logging
import socket
import struct
from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import Final

import trio

from k8slite.cluster.forwarding.publishing import PortTaken, bind, published
from k8slite.cluster.processes.protocol import Publish
from k8slite.cluster.processes.supervised import StartFailed
from k8slite.cluster.settings.ports import Port
from k8slite.cluster.settings.spec import ClusterSpec

log = logging.getLogger(__name__)

RETRY_SECONDS: Final = 0.5
RELEASE_SECONDS: Final = 2.0
"""How long a killed relay may take to let go of its ports."""


class Publisher:
    """Holds the published ports, and runs their relay by `job` if there are any."""

    def __init__(
        self, job: Callable[[Publish, Sequence[int]], Awaitable[None]], nursery: trio.Nursery
    ) -> None:
        self._job = job
        self._nursery = nursery
        self._sockets: dict[Port, socket.socket] = {}
        self._relay: trio.CancelScope | None = None
        self._unsent: list[Port] = []
        self._added = trio.Event()

    async def publish(self, spec: ClusterSpec) -> None:
        """Publish exactly the ports of the spec. Raises PortTaken, and then keeps the former ones.

        Open connections go on when ports are added, and end when one is removed.
        """
        before = list(self._sockets)
        try:
            await self._hold({each: None for port in published(spec) for each in port.each()})
        except PortTaken:
            await self._hold(dict.fromkeys(before))
            raise

    async def _hold(self, wanted: Collection[Port]) -> None:
        gone = [port for port in self._sockets if port not in wanted]
        reused = {port.host for port in gone}
        new = {}
        try:
            for port in wanted:  # first those whose failure need not disturb anything
                if port not in self._sockets and port.host not in reused:
                    new[port] = bind(port)
            if gone and self._relay is not None:
                self._relay.cancel()
                self._relay = None
            for port in gone:
                self._sockets.pop(port).close()
            for port in wanted:
                if port not in self._sockets and port not in new:
                    new[port] = await _bind_when_released(port)
        except PortTaken:
            for sock in new.values():
                sock.close()
            raise
        self._sockets |= new
        self._unsent += new
        self._added.set()
        if self._sockets and self._relay is None:
            self._relay = trio.CancelScope()
            self._nursery.start_soon(self._keep_relay, self._relay)

    def close(self) -> None:
        for sock in self._sockets.values():
            sock.close()

    async def _keep_relay(self, scope: trio.CancelScope) -> None:
        with scope:
            while True:
                ours, theirs = trio.socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
                with ours, theirs:
                    async with trio.open_nursery() as nursery:
                        nursery.start_soon(self._greet, ours)
                        nursery.start_soon(self._send, ours)
                        try:
                            await self._job(Publish(), [theirs.fileno()])
                        except StartFailed as error:
                            log.warning("%s", error)
                        nursery.cancel_scope.cancel()
                await trio.sleep(RETRY_SECONDS)

    async def _greet(self, channel: trio.socket.SocketType) -> None:
        """Send all ports to each relay that starts. The job is repeated when the zygote dies."""
        while await channel.recv(1):
            self._unsent = list(self._sockets)
            self._added.set()

    async def _send(self, channel: trio.socket.SocketType) -> None:
        while True:
            await self._added.wait()
            self._added = trio.Event()
            while self._unsent:
                if (sock := self._sockets.get(port := self._unsent.pop())) is not None:
                    rights = socket.SOL_SOCKET, socket.SCM_RIGHTS, struct.pack("i", sock.fileno())
                    await channel.sendmsg([json.dumps(port).encode()], [rights])


async def _bind_when_released(port: Port) -> socket.socket:
    with trio.move_on_after(RELEASE_SECONDS):
        while True:
            try:
                return bind(port)
            except PortTaken:
                await trio.sleep(0.02)
    return bind(port)
