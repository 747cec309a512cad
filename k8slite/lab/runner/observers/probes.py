"""Probes the conditions of `expect` while a run goes on, and records each probe."""

from __future__ import annotations

import contextlib
import math
from collections.abc import Sequence
from typing import Final

import trio

from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.lab.checkers import Checker
from k8slite.lab.checkers.conditions.command import CommandProbe
from k8slite.lab.checkers.conditions.condition import Condition
from k8slite.lab.checkers.conditions.object_state import ObjectState
from k8slite.lab.checkers.windows import Window
from k8slite.lab.journal import FaultStarted, JournalWriter, Phase, Probe, Record
from k8slite.lab.journal.replies import ErrorText, Failure, Reply, error_text
from k8slite.lab.runner.observers.looking import look_with, why_impossible
from k8slite.lab.world import World

WAIT_SECONDS: Final = 0.1
REPEAT_SECONDS: Final = 1.0
"""A condition that held so long before the application had recovered is probed again."""


class Prober:
    """Probes the `expect` conditions, using the run's records to track which windows are open."""

    def __init__(
        self,
        world: World,
        client: Client,
        journal: JournalWriter,
        expect: Sequence[Checker],
        directory: str,
    ) -> None:
        self._world, self._client, self._journal = world, client, journal
        self._directory = directory
        self._conditions = {n: e for n, e in enumerate(expect) if isinstance(e, Condition)}
        self._begun = self._recovering = math.inf
        self._faults: set[str] = set()
        """The names and kinds of the faults that have started."""
        self._fault_started = trio.Event()
        self._under_way: dict[int, float] = {}
        """By entry, when its probe began that has no answer yet."""
        self._held: dict[int, float] = {}
        self._possible: set[int] = set()
        """The entries whose kind and namespace were seen to exist."""

    def saw_record(self, record: Record) -> None:
        if type(record) is FaultStarted:
            self._faults.update((record.kind, record.name))
            self._fault_started.set()
            self._fault_started = trio.Event()
        elif type(record) is Phase and record.name == "recovery":
            self._recovering = record.t

    async def before_steps(self) -> None:
        """Probe the conditions that must hold from the start."""
        async with trio.open_nursery() as nursery:
            for index, condition in self._conditions.items():
                if condition.window in ("before", "always"):
                    nursery.start_soon(self._probe, index)
                else:
                    nursery.start_soon(self._why_blind, index)

    def start(self, nursery: trio.Nursery) -> None:
        """Keep probing the conditions of all windows but `after`."""
        self._begun = self._journal.now()
        for index, condition in self._conditions.items():
            if condition.window != "after":
                nursery.start_soon(self._keep_probing, index)

    async def after_healing(self) -> None:
        """Probe the conditions of the window `after` until they hold."""
        async with trio.open_nursery() as nursery:
            for index, condition in self._conditions.items():
                if condition.window == "after" and not condition.once:
                    nursery.start_soon(self._probe_until_it_holds, index)

    async def after_recovery(self) -> None:
        """Run the one-time probes, and repeat any whose earlier success may be stale."""
        earlier = self._journal.now() - REPEAT_SECONDS
        async with trio.open_nursery() as nursery:
            for index, condition in self._conditions.items():
                is_stale = condition.window == "after" and self._held.get(index, math.inf) < earlier
                if condition.once:
                    nursery.start_soon(self._probe, index)
                elif is_stale and not isinstance(condition, CommandProbe):  # it may change data
                    nursery.start_soon(self._probe_until_it_holds, index)
        while any(began < self._recovering for began in self._under_way.values()):
            await trio.sleep(WAIT_SECONDS)

    async def _why_blind(self, index: int) -> str:
        """Why a probe would mean nothing: nothing can exist in a namespace that never did."""
        wanted = self._conditions[index]
        if not isinstance(wanted, ObjectState) or index in self._possible:
            return ""
        with contextlib.suppress(*REQUEST_ERRORS), trio.move_on_after(wanted.timeout):
            if reason := await why_impossible(self._client, wanted):
                return reason[1]
            self._possible.add(index)
            return ""
        return "the API does not answer"

    async def _probe(self, index: int) -> bool:
        began = self._under_way[index] = self._journal.now()
        blind = await self._why_blind(index)
        found = await look_with(self._client, self._conditions[index], self._world, self._directory)
        del self._under_way[index]
        probe = Probe(self._journal.now(), index, False, began=round(began, 6))
        if found is None or (blind and found.ok):
            self._journal.write(probe._replace(seen=blind or "the API does not answer", blind=True))
            return found is not None
        seen = found.seen
        if not (found.ok or isinstance(seen, ErrorText)):
            seen = error_text(seen, Reply(Failure.OTHER))
        self._journal.write(probe._replace(ok=found.ok, seen=seen))
        if found.ok:
            self._held[index] = probe.t
        return found.ok

    async def _keep_probing(self, index: int) -> None:
        condition = self._conditions[index]
        while True:
            while not self._may_be_open(condition.window):
                await trio.sleep(WAIT_SECONDS)
            following = trio.current_time() + condition.every
            fault = self._fault_started
            await self._probe(index)
            with trio.move_on_at(following):
                await fault.wait()  # a short fault must not slip through between two probes
                await trio.sleep(WAIT_SECONDS)

    def _may_be_open(self, window: Window) -> bool:
        """Whether a probe made now could count. A window's exact end is known only afterwards."""
        now = self._journal.now()
        if not isinstance(window, str):
            if window.fault:
                return window.fault in self._faults and now < self._recovering
            return window.start <= now - self._begun < (window.stop or math.inf)
        if window == "before":
            return not self._faults and now < self._recovering
        return window == "always" or now < self._recovering

    async def _probe_until_it_holds(self, index: int) -> None:
        condition = self._conditions[index]
        deadline = trio.current_time() + condition.within
        while not await self._probe(index) and trio.current_time() < deadline:
            await trio.sleep_until(min(trio.current_time() + condition.every, deadline))
