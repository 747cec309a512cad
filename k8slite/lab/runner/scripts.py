"""Runs the code of a scripted fault, in the process that has injected it."""

from __future__ import annotations

import contextlib
import os
import traceback
from collections.abc import Awaitable, Callable, Iterator, Mapping
from typing import Any, Final

import attrs
import trio

from k8slite.client.client import Client
from k8slite.lab.base.commands import CommandResult
from k8slite.lab.faults.injection import Evidence, Injection
from k8slite.lab.faults.scripted import ScriptedFault
from k8slite.lab.faults.values import Fault
from k8slite.lab.faults.vocabulary import parse_step
from k8slite.lab.world import World
from raftkv.base.nursery import open_background

ACT_SECONDS: Final = 60.0
"""The limit for the code that begins a fault, and for the code that heals it."""
OBSERVATIONS_SHOWN: Final = 5


@attrs.define
class Script:
    """One run of a scripted fault, and its `FaultContext`. `start` begins another fault."""

    fault: ScriptedFault
    targets: tuple[str, ...]
    world: World
    directory: str
    start: Callable[[Fault], Awaitable[Injection]]
    api: Client = attrs.field(init=False)
    _nursery: trio.Nursery = attrs.field(init=False)
    _background: list[trio.CancelScope] = attrs.field(factory=list)
    _observed: list[str] = attrs.field(factory=list)
    _failure: str = ""

    def observe(self, text: str) -> None:
        self._observed.append(str(text))

    async def inject(self, fault: Fault | Mapping[str, Any]) -> tuple[str, ...]:
        return (await self.start(fault if isinstance(fault, Fault) else parse_step(fault))).targets

    async def run(self, command: str) -> CommandResult:
        return await self.world.run_command(command, self.directory)

    def start_soon(self, work: Callable[[], Awaitable[object]]) -> None:
        async def run(scope: trio.CancelScope) -> None:
            with scope, self._recording_failure():
                await work()

        self._background.append(trio.CancelScope())
        self._nursery.start_soon(run, self._background[-1])

    @property
    def evidence(self) -> Evidence:
        """Return the evidence that the script observed. A script that failed proves nothing."""
        seen = list(dict.fromkeys(self._observed))
        if self._failure or not seen:
            return Evidence(False, self._failure or "its code did not call context.observe")
        more = "; ..." if len(seen) > OBSERVATIONS_SHOWN else ""
        return Evidence(True, "; ".join(seen[:OBSERVATIONS_SHOWN]) + more)

    async def act(self, lasting: Callable[[], Awaitable[None]]) -> None:
        """Begin the fault, await `lasting`, and heal it. Only the beginning can be cancelled."""
        with trio.move_on_after(ACT_SECONDS) as limit, self._recording_failure():
            async with (
                self.world.open_api() as self.api,
                open_background() as self._nursery,
                contextlib.asynccontextmanager(self.fault.act)(self),
            ):
                limit.shield, limit.deadline = True, float("inf")
                await lasting()
                limit.deadline = trio.current_time() + ACT_SECONDS
                for scope in self._background:
                    scope.cancel()
        if limit.cancelled_caught:
            self._failure = f"its code did not finish within {ACT_SECONDS:g} s"

    @contextlib.contextmanager
    def _recording_failure(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:  # the user's code may raise anything
            frames = traceback.extract_tb(error.__traceback__)
            own = [f for f in frames if f.filename == self.fault.act.__code__.co_filename]
            where = f" at {os.path.basename(own[-1].filename)}:{own[-1].lineno}" if own else ""
            self._failure = f"its code failed{where}: {type(error).__name__}: {error}"
