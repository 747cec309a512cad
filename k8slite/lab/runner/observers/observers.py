"""Runs the observers of one cluster, and waits for its health and its recovery."""

from __future__ import annotations

import contextlib
import math
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from typing import Any, Final

import trio

from k8slite.client.client import Client
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.conditions.condition import Condition
from k8slite.lab.checkers.limits.recovery import Recovery
from k8slite.lab.checkers.windows import Window
from k8slite.lab.journal import FaultStarted, JournalWriter, LoadStarted, Op, Probe, Record
from k8slite.lab.runner.observers.components import Components, members_behind
from k8slite.lab.runner.observers.looking import look_with
from k8slite.lab.runner.observers.objects import ObjectObserver
from k8slite.lab.world import Report, World, WorldError
from raftkv.base.nursery import open_background

__all__ = ["Observers", "open_observers"]

STATUS_SECONDS: Final = 0.5
REPORTS_SECONDS: Final = 0.2
WAIT_SECONDS: Final = 0.1
STATUS_SECONDS_MAX: Final = 20.0
SETTLE_SECONDS: Final = 15.0
"""How long to wait for each lesser thing, such as the checksums of one revision."""
INSTANT: Final = 0.001
"""On virtual time, this tells a look before the first step from one after it."""


class Observers:
    """The observers of a run, made by `open_observers`."""

    def __init__(
        self,
        world: World,
        client: Client,
        journal: JournalWriter,
        expect: Sequence[Checker],
        directory: str,
        nursery: trio.Nursery,
    ) -> None:
        self._world, self._client, self._journal = world, client, journal
        self._directory, self._nursery = directory, nursery
        self._conditions = {n: e for n, e in enumerate(expect) if isinstance(e, Condition)}
        limits = [each.longest for each in expect if isinstance(each, Recovery)]
        self._load_patience = max([SETTLE_SECONDS, *(limit + 1 for limit in limits)])
        self._components = Components(journal)
        self._objects = ObjectObserver(client, journal)
        self._asking = trio.Lock()
        self._begun = self._recovering = math.inf
        self._catch_up_to: int | None = None
        """The index of the store's log that each member must reach after healing."""
        self._faults: set[str] = set()
        """The names and kinds of the faults that have started."""
        self._worked: dict[str, float] = {}
        """By load, when its latest request was due that showed the system to work."""

    async def healthy(self) -> None:
        """Wait until the cluster is healthy. The caller limits the time."""
        while True:
            await self._sample()
            if not self._components.problems:
                return
            await trio.sleep(STATUS_SECONDS / 2)

    async def begin(self) -> None:
        """Record the state before the first step, and go on looking at the conditions."""
        async with trio.open_nursery() as nursery:
            for index, condition in self._conditions.items():
                if condition.window in ("before", "always"):
                    nursery.start_soon(self._look, index)
        with trio.move_on_after(SETTLE_SECONDS):
            for synced in self._objects.synced.values():
                await synced.wait()
            await self.healthy()
        await trio.sleep(INSTANT)
        self._begun = self._journal.now()
        for index, condition in self._conditions.items():
            if condition.window != "after":
                self._nursery.start_soon(self._keep_looking, index)

    async def recover(self, seconds: float = 120.0) -> None:
        """After healing: wait so long for health, then for the loads, conditions and checksums."""
        self._recovering = self._journal.now()
        await self._sample(again=True)
        with trio.move_on_after(seconds):
            while self._components.problems:
                await self.healthy()
        async with trio.open_nursery() as nursery:
            for index, condition in self._conditions.items():
                if condition.window == "after":
                    nursery.start_soon(self._look_until_it_holds, index)
            if not self._components.problems:
                nursery.start_soon(self._compare_checksums)
                nursery.start_soon(self._wait_for_loads)

    def _note(self, record: Record) -> None:
        if type(record) is Op:
            if record.acknowledged or (record.kind == "request" and record.outcome == "ok"):
                self._worked[record.load] = max(record.t, self._worked.get(record.load, 0.0))
        elif type(record) is LoadStarted:
            self._worked.setdefault(record.load, 0.0)
        elif type(record) is FaultStarted:
            self._faults.update((record.kind, record.name))

    async def _wait_for_loads(self) -> None:
        with trio.move_on_after(self._load_patience):
            while any(due < self._recovering for due in self._worked.values()):
                await trio.sleep(WAIT_SECONDS)

    async def _compare_checksums(self) -> None:
        with trio.move_on_after(SETTLE_SECONDS):
            while not ((status := await self._sample()) and self._components.saw_checksums(status)):
                await trio.sleep(WAIT_SECONDS)

    # The cluster

    async def _sample(self, *, again: bool = False) -> Mapping[str, Any] | None:
        async with self._asking:
            try:
                with trio.fail_after(STATUS_SECONDS_MAX):
                    status = await self._world.status()
            except (WorldError, trio.TooSlowError) as error:
                problem = str(error) or "the cluster does not tell its status"
                self._components.saw_health([problem], again=again)
                return None
            problems = status["reasons"] or self._not_caught_up(status)
            self._components.saw_status(status)
            self._components.saw_health(problems, again=again)
            return status

    def _not_caught_up(self, status: Mapping[str, Any]) -> list[str]:
        """A single status cannot tell a member that is stuck from one that trails a busy leader.
        So after healing, each must reach what was committed before the status became healthy."""
        if self._catch_up_to is None and self._journal.now() >= self._recovering:
            self._catch_up_to = self._components.committed
        return members_behind(status, self._catch_up_to or 0)

    async def _keep_sampling(self) -> None:
        while True:
            await trio.sleep(STATUS_SECONDS)
            await self._sample()

    async def _keep_hearing(self, collect: Callable[[], list[Report]]) -> None:
        try:
            while True:
                await trio.sleep(REPORTS_SECONDS)
                self._components.heard(collect())
        finally:
            self._components.heard(collect())

    # Conditions

    async def _look(self, index: int) -> bool:
        found = await look_with(self._client, self._conditions[index], self._world, self._directory)
        if found is not None:
            self._journal.write(Probe(self._journal.now(), index, *found))
        return found is not None and found.ok

    async def _keep_looking(self, index: int) -> None:
        condition = self._conditions[index]
        while True:
            while not self._may_be_open(condition.window):
                await trio.sleep(WAIT_SECONDS)
            following = trio.current_time() + condition.every
            await self._look(index)
            await trio.sleep_until(following)

    def _may_be_open(self, window: Window) -> bool:
        """Whether a look can count. Only the whole journal tells when a window has closed."""
        now = self._journal.now()
        if not isinstance(window, str):
            if window.fault:
                return window.fault in self._faults and now < self._recovering
            return window.start <= now - self._begun < (window.stop or math.inf)
        if window == "before":
            return not self._faults and now < self._recovering
        return window == "always" or now < self._recovering

    async def _look_until_it_holds(self, index: int) -> None:
        condition = self._conditions[index]
        deadline = trio.current_time() + condition.within
        while not await self._look(index) and trio.current_time() < deadline:
            await trio.sleep_until(min(trio.current_time() + condition.every, deadline))

    @contextlib.asynccontextmanager
    async def _running(self, collect: Callable[[], list[Report]]) -> AsyncIterator[None]:
        self._journal.listeners.append(self._note)
        try:
            await self._sample()
            self._objects.start(self._nursery)
            self._nursery.start_soon(self._keep_sampling)
            self._nursery.start_soon(self._keep_hearing, collect)
            yield
        finally:
            self._journal.listeners.remove(self._note)


@contextlib.asynccontextmanager
async def open_observers(
    world: World, journal: JournalWriter, expect: Sequence[Checker] = (), directory: str = "."
) -> AsyncIterator[Observers]:
    """Observe a cluster during the block. The commands of `expect` run in `directory`."""
    with world.reports() as collect:
        async with world.open_api(4) as client, open_background() as nursery:
            observers = Observers(world, client, journal, expect, directory, nursery)
            async with observers._running(collect):
                yield observers
