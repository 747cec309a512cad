"""The state of one component that the supervisor keeps running.

A component that dies is restarted: at once if it has run for a while, otherwise after increasing
delays. One that chaos killed stays dead for a given time, and that death adds no delay.
"""

from __future__ import annotations

import math
import os
import signal
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any, Final, TypeVar

import attrs
import trio

from k8slite.cluster.control_socket.messages import Json, Request
from k8slite.cluster.health.crashes import CrashHistory
from k8slite.cluster.health.store import needs_repair
from k8slite.cluster.processes.link import Spawned
from k8slite.cluster.processes.protocol import GetStatus, Spawn
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import NODE_ROLES, ClusterSpec, Component
from k8slite.cluster.state.layout import Layout
from raftkv.base.starvation import stretched

T = TypeVar("T")

PAUSE_SECONDS_MIN: Final = 0.5
PAUSE_SECONDS_MAX: Final = 30.0
SETTLED_SECONDS: Final = 30.0
"""After running for this long, a component that dies is restarted at once."""
STATUS_SECONDS: Final = 1.0
SHUTDOWN_SECONDS: Final = 90.0
"""The limit for the shutdown of a component that hangs. Others limit their own."""


class StartFailed(Exception):
    """The cluster cannot be started, or a job has failed; the message is for the user."""


@attrs.define(eq=False)
class SupervisedProcess:
    """A component, its current process and its restarts. All times are on trio's clock."""

    component: Component
    netns: str = ""
    abroad: str = ""
    """Another network in which it opens sockets: see `network.abroad`."""
    process: Spawned | None = None
    alive: bool = False
    """True from just before its process is forked until that has ended."""
    ready: bool = False
    paused: bool = False
    started_at: float = 0.0
    ended_at: float = 0.0
    restarts: int = 0
    given_up: bool = False
    """Whether it died so often during the cluster's start that the start no longer waits for it."""
    last_code: int | None = None
    last_words: str = ""
    """The error with which it ended; empty if it was killed."""
    dead_until: float | None = None
    """The time until which a fault keeps the component dead."""
    holds: int = 0
    """The number of callers that need it dead: see `held_dead`."""
    pause: float = 0.0
    """The delay before the next restart."""
    starts_at: float = 0.0
    settings: Request[None] | None = None
    """A request that each of its processes handles before the component opens."""
    changed: trio.Event = attrs.field(factory=trio.Event)
    """Set when it ends, when `dead_until` changes, and when a hold ends."""
    became_ready: trio.Event = attrs.field(factory=trio.Event)
    settled: trio.Event = attrs.field(factory=trio.Event)
    """Set when it was ready once, or was given up."""
    ready_at: float = attrs.field(default=0.0, init=False)
    former_options: dict[str, Any] = attrs.field(factory=dict, init=False)
    """Options of the spec that it keeps until a deliberate restart: see `changes/rollout.py`."""
    upgraded_from: str = attrs.field(default="", init=False)
    """The directory of the upstream programs that it ran before its last upgrade."""
    crashes: CrashHistory = attrs.field(factory=CrashHistory, init=False)

    @property
    def uptime(self) -> float | None:
        """For how many seconds its process has been ready; None if it is not ready."""
        return trio.current_time() - self.ready_at if self.ready else None

    @property
    def name(self) -> str:
        return self.component.name

    @property
    def state(self) -> str:
        if self.process is None:
            if self.dead_until is not None:
                return "killed"
            return "crashed" if self.last_code is not None else "waiting"
        if self.paused:
            return "paused"
        return "running" if self.ready else "starting"

    def starts_in(self, now: float) -> float | None:
        """Seconds until a restart; None if it runs or waits for others."""
        if self.process is not None or self.state == "waiting":
            return None
        until = self.starts_at if self.dead_until is None else self.dead_until
        return max(0.0, until - now)

    def set_dead_until(self, when: float | None) -> None:
        """Keep the component dead until then. With None, restart it at once if it is dead.

        Either resets its restart delay, so that a healed fault slows no later restart.
        """
        self.dead_until, self.pause = when, 0.0
        if when is None:
            self.starts_at = 0.0
        self._has_changed()

    def _has_changed(self) -> None:
        changed, self.changed = self.changed, trio.Event()
        changed.set()

    @property
    def has_to_be_dead(self) -> bool:
        return self.dead_until is not None or self.holds > 0

    @contextmanager
    def held_dead(self) -> Iterator[None]:
        """Keep the component from starting during the block. A running process is not affected."""
        self.holds += 1
        try:
            yield
        finally:
            self.holds -= 1
            self._has_changed()

    async def wait_ended(self) -> None:
        """Wait until it does not run. Use it only while the component is held dead."""
        while self.alive:
            await self.changed.wait()

    async def end(self, graceful: bool) -> None:
        """End its process and wait for that. Use it only while the component is held dead."""
        if graceful and not self.paused:
            self._signal(signal.SIGTERM)
            with trio.move_on_after(SHUTDOWN_SECONDS):
                await self.wait_ended()
        self._signal(signal.SIGKILL)
        await self.wait_ended()

    def _signal(self, number: int) -> None:
        if self.process is not None and not self.process.ended.is_set():
            with suppress(ProcessLookupError):
                os.kill(self.process.pid, number)

    def start_afresh(self) -> None:
        """Schedule an immediate restart after `end`, clearing the backoff and last exit status."""
        self.last_code, self.last_words = None, ""
        self.crashes.clear()
        self.set_dead_until(None)

    async def wait_start(self) -> None:
        """Wait while it must stay dead."""
        self.starts_at = trio.current_time() + self.pause
        while True:
            until = self.starts_at if self.dead_until is None else self.dead_until
            if self.holds:
                until = math.inf
            if until <= trio.current_time():
                self.dead_until = None
                return
            with trio.move_on_at(until):
                await self.changed.wait()

    def begins(self) -> None:
        """Record that the component is about to be forked."""
        self.alive, self.started_at = True, trio.current_time()

    def is_ready(self) -> None:
        """Record that the component has reported ready."""
        self.ready, self.given_up = True, False
        self.became_ready.set()
        self.settled.set()

    def give_up(self) -> None:
        self.given_up = True
        self.settled.set()

    def ended(self, code: int | None, words: str) -> None:
        """Record that the component's process has exited, with its exit code and last error."""
        lived = trio.current_time() - self.started_at
        self.pause = 0.0 if self.has_to_be_dead else next_pause(self.pause, lived)
        self.process, self.alive, self.ready, self.paused = None, False, False, False
        self.last_code, self.last_words = code, words
        self.ended_at = trio.current_time()
        self.restarts += 1
        self._has_changed()

    async def configure(self, settings: Request[None]) -> None:
        """Replace the settings. They are in effect on return, unless the process is paused."""
        self.settings = settings
        if self.process is not None:
            await self.process.tell(settings)
            await self.status()

    async def status(self) -> Json:
        """The component's status; {} if it does not answer in time."""
        return await self.ask(GetStatus()) or {}

    async def ask(self, request: Request[T]) -> T | None:
        """The component's answer to a request; None if it does not answer in time."""
        if self.process is None or not self.ready or self.paused:
            return None
        with trio.move_on_after(stretched(STATUS_SECONDS)):
            return await self.process.ask(request)
        return None


def next_pause(pause: float, lived: float) -> float:
    """The next restart delay, given the previous one and how long it has run."""
    if lived >= SETTLED_SECONDS:
        return 0.0
    return min(max(PAUSE_SECONDS_MIN, pause * 2), PAUSE_SECONDS_MAX)


def how_ended(code: int | None) -> str:
    """Describe an exit code."""
    if code is None:
        return "has not ended"
    if code >= 0:
        return f"ended with code {code}"
    try:
        return f"was killed by {signal.Signals(-code).name}"
    except ValueError:
        return f"was killed by signal {-code}"


def too_few(kept: Sequence[SupervisedProcess]) -> SupervisedProcess | None:
    """A failed component without which the cluster cannot run, or None.

    That is one that was given up, if the store then lacks a majority, its role has no other left,
    or it belongs to a node. Members without data are judged by their directories instead
    (`supervision/starting_store.py`).
    """
    kept = [k for k in kept if not needs_repair(k.last_words)]
    lost = [k for k in kept if k.given_up]
    if not lost:
        return None
    for role in dict.fromkeys(k.component.role for k in lost):
        there = [k for k in kept if k.component.role == role]
        bearable = len(there) - 1
        if role == "raftkv":
            bearable = (len(there) - 1) // 2
        elif role in NODE_ROLES:
            bearable = 0
        of_role = [k for k in lost if k.component.role == role]
        if len(of_role) > bearable:
            return of_role[0]
    return None


def request_of(kept: SupervisedProcess, spec: ClusterSpec, place: Place, layout: Layout) -> Spawn:
    """The request to the zygote for a process of a component."""
    role = kept.component.role
    number = kept.component.number
    root = str(layout.root)
    spec = attrs.evolve(spec, **kept.former_options) if kept.former_options else spec
    request = Spawn(role, kept.name, root, spec, place, number, kept.netns, kept.abroad)
    return attrs.evolve(request, settings=kept.settings, is_restart=kept.became_ready.is_set())
