"""A simulated host's network, which implements the `raftkv.base.host.Net` protocol.

An address is any named tuple of (host, port), and a listener's address has the type that was passed
in. Connecting takes a round trip. If the link is blocked or the machine is off, it is retried after
1, 2, 4... seconds and finally fails with ETIMEDOUT. A port without a listener refuses it.
"""

from __future__ import annotations

import collections
import errno
import os
from collections.abc import Awaitable, Callable
from typing import Any, Generic, NoReturn, Protocol, TypeVar

import trio

from netsim.fabric import Fabric
from netsim.life import CURRENT_LIFE, Incarnation, Machine, Port
from netsim.streams import SimStream, connect_streams

BACKLOG_MAX = 1024
"""Connections waiting to be accepted. Further attempts are ignored, as on Linux."""
SYN_TRIES = 7
FIRST_FREE_PORT = 32768
_ANY = ("", "0.0.0.0", "::")


class AddressLike(Protocol):
    """The interface of `raftkv.base.host.Address`."""

    @property
    def host(self) -> str: ...

    @property
    def port(self) -> int: ...


A = TypeVar("A", bound=AddressLike)


def _fail(number: int, what: str) -> NoReturn:
    raise OSError(number, f"{os.strerror(number)}: {what}")


class SimListener(Generic[A]):
    """A bound server socket of a simulated host."""

    def __init__(self, life: Incarnation, key: tuple[str, int], address: A) -> None:
        self._life = life
        self._key = key
        self._address = address
        self._waiting: collections.deque[SimStream] = collections.deque()
        self._acceptors: collections.deque[trio.lowlevel.Task] = collections.deque()
        self._closed = False

    @property
    def address(self) -> A:
        return self._address

    async def accept(self) -> trio.abc.Stream:
        await trio.lowlevel.checkpoint()
        while True:
            if self._closed:
                raise trio.ClosedResourceError("this listener was closed")
            if self._waiting:
                return self._waiting.popleft()
            task = trio.lowlevel.current_task()
            self._acceptors.append(task)

            def abort(_: object, task: trio.lowlevel.Task = task) -> trio.lowlevel.Abort:
                self._acceptors.remove(task)
                return trio.lowlevel.Abort.SUCCEEDED

            await trio.lowlevel.wait_task_rescheduled(abort)

    async def aclose(self) -> None:
        self.close()
        await trio.lowlevel.checkpoint()

    def close(self) -> None:
        """Free the port. Connections that were not accepted are reset."""
        if not self._closed:
            self._closed = True
            self._life.listeners.pop(self._key, None)
            while self._waiting:
                self._waiting.popleft().end_with_process()
            while self._acceptors:
                trio.lowlevel.reschedule(self._acceptors.popleft())

    @property
    def full(self) -> bool:
        return len(self._waiting) >= BACKLOG_MAX

    def arrive(self, stream: SimStream) -> None:
        """Add an incoming connection."""
        self._waiting.append(stream)
        if self._acceptors:
            trio.lowlevel.reschedule(self._acceptors.popleft())


class SimNet:
    """The network of one host."""

    def __init__(self, fabric: Fabric, machine: Machine, window: int) -> None:
        self._fabric = fabric
        self._machine = machine
        self._window = window
        self._next_port = FIRST_FREE_PORT
        self.translate: Callable[[Any], Awaitable[AddressLike]] | None = None
        """Replaces the destination of each new connection, as NAT does. It may raise OSError."""

    def _life(self) -> Incarnation:
        """The caller's life. Callers from outside the simulation get the host's current one."""
        life = CURRENT_LIFE.get()
        if life is None or life.machine is not self._machine:
            life = self._machine.life
        return life

    async def listen(self, address: A) -> SimListener[A]:
        await trio.lowlevel.checkpoint()
        life = self._life()
        if not life.alive:
            _fail(errno.ENETDOWN, f"{life} has ended")
        where = "*"
        if address.host not in _ANY:
            owner, where = self._fabric.resolve(address.host, life.machine.network)
            if owner != life.machine.network:
                _fail(
                    errno.EADDRNOTAVAIL, f"{address.host} is not an address of {life.machine.name}"
                )
        port = address.port
        while port == 0:
            self._next_port += 1
            if not self._taken(life, where, self._next_port):
                port = self._next_port
        if self._taken(life, where, port):
            _fail(errno.EADDRINUSE, f"{address.host} port {port} on {life.machine.name}")
        bound: Any = type(address)
        listener: SimListener[A] = SimListener(life, (where, port), bound(address.host, port))
        life.listeners[where, port] = listener
        self._fabric.note_detail(f"{life} listens {where} {port}")
        return listener

    @staticmethod
    def _taken(life: Incarnation, where: str, port: int) -> bool:
        """Whether the address conflicts with an existing listener."""
        return any(
            taken == port and (where == other or "*" in (where, other))
            for machine in life.machine.sharing
            for other, taken in machine.life.listeners
        )

    async def open_stream(self, address: AddressLike) -> trio.abc.Stream:
        await trio.lowlevel.checkpoint()
        life = self._life()
        if self.translate is not None:
            address = await self.translate(address)
        fabric = self._fabric
        source = life.machine.network
        target, where = fabric.resolve(address.host, source)
        there = fabric.link(source, target)
        back = fabric.link(target, source)
        pause = 1.0
        for _ in range(SYN_TRIES):
            began = fabric.now()
            await fabric.sleep(there.transit(began, 0))
            if not life.alive:
                break
            machine = fabric.machines[target]
            if not there.blocked and machine.powered:
                found = self._find(target, where, address.port)
                if found is None or not found[1].full:
                    await fabric.sleep(back.transit(fabric.now(), 0))
                    if not back.blocked and life.alive:
                        return self._connect(life, target, where, address)
            if there.blocked or back.blocked:
                (there if there.blocked else back).lost += 1
            await trio.sleep_until(began + pause)
            pause *= 2
        if not life.alive:
            _fail(errno.ENETDOWN, f"{life} has ended")
        _fail(errno.ETIMEDOUT, f"{address.host} port {address.port} from {source}")

    def _connect(
        self, life: Incarnation, target: str, where: str, address: AddressLike
    ) -> SimStream:
        found = self._find(target, where, address.port)
        if found is None:
            self._fabric.note_detail(f"{life} refused {address.host} {address.port}")
            raise ConnectionRefusedError(
                errno.ECONNREFUSED,
                f"Connection refused: {address.host} port {address.port}",
            )
        server, listener = found
        near, far = connect_streams(self._fabric, life, server, self._window)
        self._fabric.note_detail(f"{near!r} opened to {where} {address.port}")
        listener.arrive(far)
        return near

    def _find(self, target: str, where: str, port: int) -> tuple[Incarnation, Port] | None:
        for machine in self._fabric.machines[target].sharing:
            life = machine.life
            listener = life.listeners.get((where, port)) or life.listeners.get(("*", port))
            if listener is not None and life.alive:
                return life, listener
        return None
