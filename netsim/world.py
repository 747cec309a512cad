"""A world of hosts on a simulated network, under one seed and a virtual clock.

    def test_it() -> None:
        outcome = run(7, scenario)

    async def scenario(world: World) -> None:
        a, b = world.host("a"), world.host("b")
        a.start(serve, a)
        with world.partition("a", "b"):
            ...
        world.crash("a")
        await world.restart("a")

Owns the hosts, and the task that executes the timeline. All randomness comes from the seed. Two
runs are equal if their trace hashes are. `run` uses the deterministic scheduler. `open_world` works
in any trio run, but is deterministic only if clock and scheduler are.
"""

from __future__ import annotations

import contextlib
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Any, Generic, NamedTuple, TypeVar

import trio

from netsim.determinism import VirtualClock, deterministic_run
from netsim.errors import UnknownHost
from netsim.fabric import Fabric
from netsim.faults import Faults
from netsim.hosts import Freezer, SimHost
from netsim.life import Incarnation
from netsim.link import LinkSettings
from netsim.trace import Trace

T = TypeVar("T")

EPOCH = 1_767_225_600.0
"""2026-01-01T00:00:00Z, the start time of every world."""
WINDOW_BYTES = 131_072
DEFAULT_LINKS = LinkSettings()


class World(Faults):
    """Hosts, links and faults. Methods take hosts by name or as objects."""

    def __init__(
        self, seed: int, links: LinkSettings = DEFAULT_LINKS, *, keep_trace: bool = False
    ) -> None:
        self.seed = seed
        self.epoch = EPOCH
        self.window = WINDOW_BYTES
        self.trace = Trace(keep=keep_trace)
        self.hosts: dict[str, SimHost] = {}
        self._began = trio.current_time()
        self.fabric = Fabric(seed, links, trio.lowlevel.current_clock().current_time, self.trace)
        self._rng = self.fabric.random("world")
        self._nursery: trio.Nursery | None = None
        self._freezer: Freezer | None = None
        self.explain: Callable[[], list[str]] = self.last_events
        """Gives the lines that are added to an error of the run. It can be replaced."""

    def time(self) -> float:
        """Seconds since the world began."""
        return self.fabric.now() - self._began

    def rng(self, purpose: str) -> random.Random:
        """Return an independent, seeded random number generator for `purpose`."""
        return self.fabric.random(purpose)

    def note(self, line: str) -> None:
        """Write a line to the trace."""
        self.fabric.note(line)

    def last_events(self) -> list[str]:
        """The last faults, crashes and notes, each with its time."""
        return [f"{at - self._began:9.3f} s  {line}" for at, line in self.trace.events]

    @property
    def trace_hash(self) -> str:
        """A hash of the trace so far. Equal hashes mean that two runs went the same way."""
        return self.trace.hash()

    def host(self, name: str, *addresses: str) -> SimHost:
        """Get or create the host with this name, and assign it any additional `addresses`."""
        host = self.hosts.get(name)
        if host is None:
            host = self.hosts[name] = SimHost(self, self.fabric, name, self.window)
            self.fabric.own(name, name)
            self._live(host)
        for address in addresses:
            self.fabric.own(address, name)
        return host

    def process(self, name: str, on: str | SimHost) -> SimHost:
        """Get or create an additional process on a host.

        It shares the host's addresses and links. It can crash or pause on its own, and always does
        when the host does.
        """
        if name not in self.hosts:
            parent = self.find(on)
            host = self.hosts[name] = SimHost(self, self.fabric, name, self.window, parent)
            parent.processes.append(host)
            self._live(host)
        return self.hosts[name]

    def find(self, host: str | SimHost) -> SimHost:
        """The host with this name. Raises UnknownHost."""
        if not isinstance(host, str):
            return host
        if host not in self.hosts:
            raise UnknownHost(f"there is no host {host!r}; there are {', '.join(self.hosts)}")
        return self.hosts[host]

    # Crashes and pauses

    def crash(self, host: str | SimHost, *, power: bool = True) -> None:
        """Crash the host's process.

        With `power`, the machine loses power: unsynced data is lost, and peers get no answer.
        Otherwise the kernel keeps running, so files are intact and connections are reset.
        """
        host = self.find(host)
        for process in host.processes:
            self.crash(process, power=power)
        machine = host._machine
        life = host.life
        if machine.paused:
            self.resume(host)
        if life.alive:
            self.note(f"crash {life} power={power}")
            life.alive = False
            if life.scope is not None:
                life.scope.cancel()
        for listener in list(life.listeners.values()):
            listener.close()
        for stream in list(life.streams):
            if power:
                stream.end_with_machine(self._rng)
            else:
                stream.end_with_process()
        if power and machine.powered:
            machine.powered = False
            for disk in host.sim_disks():
                disk.lose_power()

    async def restart(self, host: str | SimHost, *, programs: bool = True) -> None:
        """Start a crashed host again, by default with its programs. No effect on a running host."""
        host = self.find(host)
        await trio.lowlevel.checkpoint()
        self.restart_nowait(host, programs=programs)

    def restart_nowait(self, host: str | SimHost, *, programs: bool = True) -> None:
        """Like `restart`, without a checkpoint."""
        host = self.find(host)
        if not host.life.alive:
            self._boot(host, programs)
        for process in host.processes:
            self.restart_nowait(process, programs=programs)

    def _boot(self, host: SimHost, programs: bool) -> None:
        machine = host._machine
        if not machine.powered:
            machine.powered = True
            machine.boots += 1
        previous = host.life
        machine.life = Incarnation(
            machine, previous.number + 1, previous.programs if programs else []
        )
        self.note(f"restart {host.life}")
        self._live(host)

    def _live(self, host: SimHost) -> None:
        assert self._nursery is not None, "hosts are made inside open_world"
        self._nursery.start_soon(host.live, host.life, name=f"life of {host.life}")

    def pause(self, host: str | SimHost, *, alone: bool = False) -> None:
        """Pause all of the host's tasks, as SIGSTOP does.

        Its kernel keeps running. With `alone`, its additional processes keep running too.
        """
        host = self.find(host)
        for process in () if alone else host.processes:
            self.pause(process)
        if not host.paused and host.alive:
            self.note(f"pause {host.life}")
            host._machine.paused = True
            if self._freezer is None:
                self._freezer = Freezer()
                trio.lowlevel.add_instrument(self._freezer)
            host.freeze_runnable()

    def resume(self, host: str | SimHost, *, alone: bool = False) -> None:
        """Continue a paused host. Deadlines that passed meanwhile expire at once."""
        host = self.find(host)
        for process in () if alone else host.processes:
            self.resume(process)
        if host.paused:
            self.note(f"resume {host.life}")
            host._machine.paused = False
            host.thaw()

    def reset_connections(self, a: str | SimHost, b: str | SimHost) -> int:
        """Reset all connections between two hosts, and return their number.

        A part of the data in flight may arrive.
        """
        first = self.find(a)._machine
        second = self.find(b)._machine
        streams = [
            stream
            for machine in first.sharing
            for stream in machine.life.streams
            if stream.hosts[1] == second.network
        ]
        self.fabric.note_detail(f"reset {first.name} {second.name}")
        for stream in streams:
            stream.break_off(self._rng)
        return len(streams)

    # The timeline

    async def pump(self) -> None:
        """Execute the events of the timeline. Started by `running`."""
        timeline = self.fabric.timeline
        clock = trio.lowlevel.current_clock()
        if isinstance(clock, VirtualClock) and clock.timeline is None:
            with clock.driving(timeline):
                await trio.sleep_forever()
        while True:
            when = timeline.next_at()
            with trio.CancelScope(deadline=when) as scope:

                def earlier(when: float, scope: trio.CancelScope = scope) -> None:
                    scope.deadline = when

                timeline.on_earlier = earlier
                await trio.sleep_forever()
            timeline.on_earlier = None
            timeline.run_due(trio.current_time())

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Run hosts and timeline during the block. At its end, all hosts are stopped."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            nursery.start_soon(self.pump)
            try:
                yield
            finally:
                for host in list(self.hosts.values()):
                    if host.paused:
                        self.resume(host)
                    host.life.alive = False
                if self._freezer is not None:
                    trio.lowlevel.remove_instrument(self._freezer)
                nursery.cancel_scope.cancel()


@contextlib.asynccontextmanager
async def open_world(
    seed: int, links: LinkSettings = DEFAULT_LINKS, *, keep_trace: bool = False
) -> AsyncIterator[World]:
    """Run a new world during the block. `links` has the default latency and loss of links."""
    world = World(seed, links, keep_trace=keep_trace)
    with _explained(world):
        async with world.running():
            yield world


@contextlib.contextmanager
def _explained(world: World) -> Iterator[None]:
    """Add seed, time and last events to errors, and unwrap groups that contain a single error."""
    try:
        yield
    except BaseException as raised:
        error = raised
        while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
            error = error.exceptions[0]
        head = f"netsim: seed {world.seed}, {world.time():.6f} virtual seconds"
        error.add_note("\n    ".join([head, *world.explain()]))
        if error is raised:
            raise
        raise error from None


class Outcome(NamedTuple, Generic[T]):
    """A scenario's return value, and the hash of the run's trace."""

    result: T
    trace_hash: str


def run(
    seed: int,
    main: Callable[..., Awaitable[T]],
    *args: Any,
    links: LinkSettings = DEFAULT_LINKS,
    trace_to: list[str] | None = None,
) -> Outcome[T]:
    """Run `main(world, *args)` in a new world. Returns its result and the hash of the trace.

    `trace_to` gets all lines of the trace, even after an error. Exceptions get the seed, the
    virtual time and the last events as notes.
    """

    async def body() -> Outcome[T]:
        async with open_world(seed, links, keep_trace=trace_to is not None) as world:
            try:
                result = await main(world, *args)
                return Outcome(result, world.trace_hash)
            finally:
                if trace_to is not None:
                    trace_to.extend(world.trace.lines)
        raise AssertionError("a world swallows nothing")

    return deterministic_run(seed, body)
