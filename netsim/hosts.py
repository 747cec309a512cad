"""A simulated host, which implements the `raftkv.base.host.Host` protocol and runs programs.

Owns the tasks of its programs, for each incarnation of its process. A program is an async function
that runs until it is cancelled. If it raises an error listed in `exit_on`, its process has ended,
and the machine stays up. Any other error is a bug and ends the simulation.

Clocks: `now()` can have an offset and another rate. `trio.current_time` is the same on all hosts.
To simulate fast or slow timers, give a component other intervals (`tick_seconds` of raftkv).
"""

from __future__ import annotations

import random
from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from typing import Any, Protocol, TypeVar

import trio

from netsim.determinism import run_queue
from netsim.disk import DiskSettings, LifeDisk, SimDisk
from netsim.errors import HostDown
from netsim.fabric import Fabric
from netsim.life import CURRENT_LIFE, Incarnation, Machine
from netsim.net import SimNet

T = TypeVar("T")


class Surroundings(Protocol):
    """The interface that a host needs from its World."""

    epoch: float
    hosts: dict[str, SimHost]

    def time(self) -> float: ...
    def crash(self, host: SimHost, *, power: bool) -> None: ...


class SimHost:
    """One machine of a World. Created by `World.host`."""

    def __init__(
        self,
        world: Surroundings,
        fabric: Fabric,
        name: str,
        window: int,
        parent: SimHost | None = None,
    ) -> None:
        self._world = world
        self._fabric = fabric
        self._parent = parent
        self._machine: Machine = Machine(name, None if parent is None else parent._machine)
        self.processes: list[SimHost] = []
        """The further processes on this machine: see `World.process`."""
        self._disks: dict[str, SimDisk] = {}
        self.disk_settings = DiskSettings()
        self.clock_offset = 0.0
        """Seconds by which `now()` is ahead of the world."""
        self.clock_rate = 1.0
        """Seconds of `now()` per second of the world."""
        self.exit_on: tuple[type[Exception], ...] = ()
        """Errors that end only the process of a program, as a supervisor would see it."""
        self.net = SimNet(fabric, self._machine, window)
        self.rng: random.Random = fabric.random(f"host {name}")
        fabric.machines[name] = self._machine

    def __repr__(self) -> str:
        return f"<SimHost {self.life}>"

    # The Host protocol

    @property
    def name(self) -> str:
        """The name of the host in its world."""
        return self._machine.name

    def disk(self, directory: str) -> LifeDisk:
        """The directory for the calling incarnation (outside the simulation: the current one)."""
        life = CURRENT_LIFE.get()
        if life is None or life.machine is not self._machine:
            life = self.life
        return self.sim_disk(directory).opened_by(life)

    def now(self) -> float:
        """The host's wall clock in seconds since 1970, with its offset and drift."""
        if self._parent is not None:
            return self._parent.now() + self.clock_offset
        elapsed = self._world.time()
        return self._world.epoch + elapsed * self.clock_rate + self.clock_offset

    def processor_seconds(self) -> float:
        """Return the CPU time used, which is 0 because computation takes no simulated time."""
        return 0.0

    # For scenarios

    @property
    def life(self) -> Incarnation:
        """The current incarnation of its process, or the last one."""
        return self._machine.life

    def sim_disk(self, directory: str) -> SimDisk:
        """The `SimDisk` of a directory, which outlives crashes, for injecting faults."""
        disk = self._disks.get(directory)
        if disk is None:
            disk = self._disks[directory] = SimDisk(
                self._fabric, self._machine, f"{self.name}:{directory}", self.disk_settings
            )
        return disk

    def sim_disks(self) -> list[SimDisk]:
        """All directories used so far, oldest first."""
        return list(self._disks.values())

    def neighbour(self, name: str) -> SimHost:
        """Look up another host in the same world by name. Raises KeyError."""
        return self._world.hosts[name]

    @property
    def alive(self) -> bool:
        """Whether the host's process is running."""
        return self.life.alive

    @property
    def powered(self) -> bool:
        """Whether the machine has power, even if its process has crashed."""
        return self._machine.powered

    @property
    def paused(self) -> bool:
        """Whether the host's tasks are stopped by `World.pause`."""
        return self._machine.paused

    def start(self, program: Callable[..., Awaitable[object]], *args: Any) -> None:
        """Run a program now and after each restart of this host."""
        if not self.life.alive:
            raise HostDown(f"{self.name} is down: restart it first")
        self.life.programs.append((program, args))
        self._spawn(self.life, program, args)

    async def enter(self, manager: Callable[[], AbstractAsyncContextManager[T]]) -> T:
        """Run a component on this host, and return its handle once it is ready.

        `manager` is called again after each restart.
        """
        ready = trio.Event()
        handles: list[T] = []

        async def program() -> None:
            async with manager() as handle:
                handles.append(handle)
                ready.set()
                await trio.sleep_forever()

        self.start(program)
        await ready.wait()
        return handles[0]

    def _spawn(
        self, life: Incarnation, program: Callable[..., Awaitable[object]], args: tuple[Any, ...]
    ) -> None:
        async def run() -> None:
            CURRENT_LIFE.set(life)
            await program(*args)

        if life.nursery is not None:
            life.nursery.start_soon(run, name=f"{life} {program!r}")

    async def live(self, life: Incarnation) -> None:
        """Run one incarnation until it ends. Started by the world."""
        try:
            async with trio.open_nursery() as nursery:
                life.nursery = nursery
                life.scope = nursery.cancel_scope
                if not life.alive:
                    nursery.cancel_scope.cancel()
                for program, args in list(life.programs):
                    self._spawn(life, program, args)
                await trio.sleep_forever()
        except BaseExceptionGroup as group:
            self._judge(life, group)
        finally:
            life.nursery = None

    def _judge(self, life: Incarnation, group: BaseExceptionGroup[BaseException]) -> None:
        """Decide whether an error ends only the process or the whole simulation."""
        cancelled, rest = group.split((trio.Cancelled, GeneratorExit))
        if rest is None:
            raise group
        if not life.alive:
            # Ignore errors from `finally` blocks: a killed process would not have run them.
            _, serious = rest.split(Exception)
        elif self.exit_on:
            exits, serious = rest.split(self.exit_on)
            if serious is None and exits is not None:
                self._fabric.note(f"{life} exits {_names(exits)}")
                self._world.crash(self, power=False)
        else:
            serious = rest
        if serious is not None:
            raise group
        if cancelled is not None:
            raise cancelled

    # Pausing

    def freeze_runnable(self) -> None:
        """Remove this host's tasks from the scheduler's queue."""
        queue = run_queue()
        for task in list(queue):
            if task.context.get(CURRENT_LIFE) is self.life:
                queue.remove(task)
                self.life.frozen.append(task)

    def thaw(self) -> None:
        """Return this host's frozen tasks to the scheduler's queue."""
        frozen, self.life.frozen = self.life.frozen, []
        run_queue().extend(frozen)


def _names(group: BaseExceptionGroup[BaseException]) -> str:
    names: list[str] = []
    for error in group.exceptions:
        if isinstance(error, BaseExceptionGroup):
            names.append(_names(error))
        else:
            names.append(type(error).__name__)
    return "+".join(names)


class Freezer(trio.abc.Instrument):
    """Keeps the tasks of paused hosts from running."""

    def task_scheduled(self, task: trio.lowlevel.Task) -> None:
        life = task.context.get(CURRENT_LIFE)
        if life is not None and life.machine.paused and life.alive:
            queue = run_queue()
            assert queue[-1] is task, "trio's run queue is not what the simulator knows"
            queue.pop()
            life.frozen.append(task)
