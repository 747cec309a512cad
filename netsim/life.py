"""A machine, and the incarnations ("lives") of the process on it.

A crash ends a life. Its tasks are cancelled, so unlike in a killed process, their `finally` blocks
run. Therefore every stream, listener and file belongs to a life and has no effect after its end. A
task's life is stored in its context.
"""

from __future__ import annotations

import contextvars
import random
from collections.abc import Awaitable, Callable
from typing import Any, Protocol

import trio

Program = tuple[Callable[..., Awaitable[object]], tuple[Any, ...]]


class Connection(Protocol):
    """One end of a connection, as the kernel sees it."""

    @property
    def hosts(self) -> tuple[str, str]: ...
    def end_with_process(self) -> None: ...
    def end_with_machine(self, rng: random.Random) -> None: ...
    def break_off(self, rng: random.Random) -> None: ...


class Port(Protocol):
    """A listening socket, as the kernel sees it."""

    @property
    def full(self) -> bool: ...
    def arrive(self, stream: Any) -> None: ...
    def close(self) -> None: ...


class Machine:
    """The kernel of a host, which works independently of the process."""

    __slots__ = ("boots", "life", "name", "network", "paused", "powered", "sharing")

    def __init__(self, name: str, parent: Machine | None = None) -> None:
        self.name = name
        self.network: str = name if parent is None else parent.network
        """The host whose links and addresses it uses."""
        self.sharing: list[Machine] = [] if parent is None else parent.sharing
        """All that use this network, itself included."""
        self.sharing.append(self)
        self.boots = 1
        self.powered = True
        self.paused = False
        self.life = Incarnation(self, 1, [])
        """The current incarnation of its process, or the last one."""


class Incarnation:
    """One incarnation of the process on a machine."""

    __slots__ = (
        "alive",
        "boot",
        "frozen",
        "listeners",
        "machine",
        "number",
        "nursery",
        "programs",
        "scope",
        "streams",
    )

    def __init__(self, machine: Machine, number: int, programs: list[Program]) -> None:
        self.machine = machine
        self.number = number
        self.boot = machine.boots
        self.alive = True
        self.programs = programs
        self.streams: dict[Connection, None] = {}
        self.listeners: dict[tuple[str, int], Port] = {}
        self.scope: trio.CancelScope | None = None
        self.nursery: trio.Nursery | None = None
        self.frozen: list[trio.lowlevel.Task] = []

    def __str__(self) -> str:
        return f"{self.machine.name}#{self.number}"

    @property
    def kernel_alive(self) -> bool:
        """Whether the machine has not been rebooted since this life began."""
        return self.machine.powered and self.machine.boots == self.boot


CURRENT_LIFE: contextvars.ContextVar[Incarnation | None] = contextvars.ContextVar(
    "netsim_current_life", default=None
)
