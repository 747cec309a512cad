"""Keeps one component or program of a simulated cluster running, as a supervisor would."""

from __future__ import annotations

import collections
from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from typing import Any, Final

import attrs
import trio

from k8slite.api.status import ApiError
from k8slite.client.errors import UnknownOutcome, Unreachable
from netsim import SimHost, World
from raftkv.errors import KvError

RESTART_SECONDS: Final = 1.0
ERRORS_KEPT: Final = 5
EXITS: Final[tuple[type[Exception], ...]] = (
    KvError, ApiError, UnknownOutcome, Unreachable, OSError,
)  # fmt: skip
"""Errors that end a process without being a bug: a failed disk, an API server that is away."""

Opener = Callable[[SimHost], AbstractAsyncContextManager[Any]]


@attrs.define(eq=False)
class SimProcess:
    """A component with the name and role that it has on a real cluster, or a program (role `host`).

    After one of EXITS it is started again. Any other error is a bug and ends the simulation.
    """

    name: str
    role: str
    world: World
    host: SimHost
    open: Opener | None
    """Opens the component; None for a host on which the user has started programs directly."""
    node: str = ""
    zone: str = ""
    leave: Callable[[Any], Awaitable[None]] | None = None
    """Called with the component's handle before a graceful stop."""
    on_ready: Callable[[Any], None] | None = None
    on_bug: Callable[[SimProcess, Exception], None] | None = None
    """If it is set, a bug is reported to it and ends only this process."""
    holds: int = 0
    """The number of faults that keep it from starting."""
    pauses: int = 0
    starts: int = 0
    errors: collections.deque[tuple[float, BaseException]] = attrs.field(
        factory=lambda: collections.deque(maxlen=ERRORS_KEPT)
    )
    """The last errors that ended it, with their times."""
    _handle: Any = None
    _life: object = None
    _running: trio.CancelScope | None = None
    _released: trio.Event = attrs.field(factory=trio.Event)

    @property
    def is_up(self) -> bool:
        """Whether the process exists, even if it is starting, paused or shutting down."""
        return self.host.alive and (self._life is self.host.life or self.open is None)

    @property
    def handle(self) -> Any:
        """The component while it is ready and not paused; otherwise None."""
        return self._handle if self.is_up and not self.host.paused else None

    @property
    def state(self) -> str:
        """The state of the process, as `k8slite status` words it."""
        if not self.is_up:
            return "crashed" if self.errors and self.host.alive and not self.holds else "killed"
        if self.host.paused:
            return "paused"
        return "starting" if self._handle is None and self.role != "host" else "running"

    def start(self) -> None:
        """Run the component now, and after each restart of its host."""
        self.host.start(self._supervise)

    def kill(self, *, power: bool = False) -> None:
        """End the process at once. It stays down until `release`."""
        self.holds += 1
        self.world.crash(self.host, power=power)

    def terminate(self) -> None:
        """Shut the process down, or kill it if it is paused. It stays down until `release`."""
        self.holds += 1
        if self.host.paused:
            self.world.crash(self.host, power=False)
        elif self.is_up and self._running is not None:
            self._running.cancel()

    def release(self) -> None:
        """Undo one `kill` or `terminate`. After the last, it starts unless its node is down."""
        self.holds -= 1
        if not self.holds:
            self._released.set()
            if not self.node or self.world.hosts[self.node].alive:
                self.world.restart_nowait(self.host)

    def pause(self) -> None:
        """Stop the process until `resume`, as SIGSTOP does."""
        self.pauses += 1
        self.world.pause(self.host)

    def resume(self) -> None:
        self.pauses -= 1
        if not self.pauses:
            self.world.resume(self.host)

    async def _supervise(self) -> None:
        while True:
            while self.holds:
                self._released = trio.Event()
                await self._released.wait()
            try:
                await self._run_once()
            except Exception as error:
                if not self.host.alive or (self.on_bug is None and not isinstance(error, EXITS)):
                    raise
                if self.on_bug is not None and not isinstance(error, EXITS):
                    self.on_bug(self, error)
                self.errors.append((self.world.time(), error))
                self.world.note(f"{self.host.name} ended: {type(error).__name__}: {error}")
                await trio.sleep(RESTART_SECONDS)

    async def _run_once(self) -> None:
        """Run the component until it is terminated. One that is not ready is just cancelled."""
        assert self.open is not None
        life = self._life = self.host.life
        self._handle = None
        self.starts += 1
        try:
            with trio.CancelScope() as self._running:
                async with self.open(self.host) as handle:
                    self._handle = handle
                    if self.on_ready is not None:
                        self.on_ready(handle)
                    with trio.CancelScope() as self._running:
                        await trio.sleep_forever()
                    if self.leave is not None:
                        await self.leave(handle)
        finally:
            if self._life is life:  # after a crash, the next incarnation may have begun already
                self._life = None
