"""Prepares, starts and stops all loads of a run."""

from __future__ import annotations

import random
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Final

import attrs
import trio

from k8slite.grammar.fields import Invalid
from k8slite.lab.base.user_code import blamed
from k8slite.lab.journal import HistoryDoubted, JournalWriter, LoadEnded, LoadStarted, Note
from k8slite.lab.journal.verdict import Cause
from k8slite.lab.targets.apps import App
from k8slite.lab.workloads.schedule import TIMEOUT, Sender
from k8slite.lab.workloads.workload import (
    Failed,
    LoadClient,
    LoadContext,
    NotReady,
    NotSent,
    PodFinder,
    Workload,
)
from k8slite.lab.world import World, WorldError
from raftkv.base.nursery import first_leaf, open_background

PREPARE_SECONDS: Final = 60.0
FINISH_SECONDS: Final = 45.0
DEAD_FINISH_SECONDS: Final = 6.0
RETRY_SECONDS: Final = 0.2


UntilReady = Callable[[Sequence[LoadClient]], Awaitable[None]]
"""Waits for the setup. It gets the clients that have been opened early."""


@attrs.define
class _Running:
    load: Workload
    client: LoadClient
    sender: Sender | None = None
    schedule: trio.CancelScope = attrs.field(factory=trio.CancelScope)
    ended: trio.Event = attrs.field(factory=trio.Event)

    async def run(self, journal: JournalWriter) -> None:
        with blamed(f"the load {self.load.name}", type(self.client)):
            self.sender = Sender(self.load, self.client, journal)
            await self.sender.run(self.schedule)
        self.ended.set()

    async def prepare(self, is_patient: bool) -> None:
        seconds = max(PREPARE_SECONDS, 2 * self.load.timeout)
        while True:
            try:
                if problem := await self.retry(self.client.prepare, seconds):
                    raise NotReady(f"the load {self.load.name} fails without any fault: {problem}")
                return
            except* NotReady as errors:
                error = first_leaf(errors)
                assert isinstance(error, NotReady)
                if not is_patient or error.cause is Cause.BAD_CLIENT:
                    raise error from None
            await trio.sleep(RETRY_SECONDS)

    async def observe(self) -> None:
        with blamed(f"the load {self.load.name}", type(self.client)):
            await self.client.observe()

    async def before_fault(self) -> None:
        with blamed(f"the load {self.load.name}", type(self.client)):
            await self.client.before_fault()

    async def retry(self, attempt: Callable[[], Awaitable[None]], seconds: float) -> str:
        """Repeat an attempt until it succeeds. Returns why it failed last, or "" if it did not."""
        if self.client.keeps_time:
            with blamed(f"the load {self.load.name}", type(self.client)):
                await attempt()
            return ""
        problem = TIMEOUT
        with trio.move_on_after(seconds), blamed(f"the load {self.load.name}", type(self.client)):
            while True:
                try:
                    await attempt()
                    return ""
                except (Failed, NotSent, trio.TooSlowError) as error:
                    problem = str(error) or TIMEOUT
                await trio.sleep(RETRY_SECONDS)
        return problem


@attrs.frozen
class Loads:
    """Loads that are running."""

    _running: Sequence[_Running]
    _journal: JournalWriter

    @property
    def clients(self) -> list[LoadClient]:
        return [each.client for each in self._running]

    def recorded_until(self, load: str) -> float:
        """All requests of a load that were due before this time have their records."""
        sender = next(each.sender for each in self._running if each.load.name == load)
        return sender.recorded_until if sender else 0.0

    async def before_fault(self) -> None:
        """Let each load prepare state for the next fault to hit, such as a held lock."""
        async with trio.open_nursery() as nursery:
            for each in self._running:
                nursery.start_soon(each.before_fault)

    async def finish(self, dead: Collection[str] = ()) -> None:
        """Stop sending, wait for the requests in flight, and record the final state.

        The `dead` loads have failed throughout the recovery, so their final reads get little time,
        unless they are answered: a store that has vanished takes no writes, but shows its loss.
        """
        for each in self._running:
            each.schedule.cancel()
            self._journal.write(LoadEnded(self._journal.now(), each.load.name))
        async with trio.open_nursery() as nursery:
            for each in self._running:
                nursery.start_soon(self._finish, each, each.load.name in dead)

    async def _finish(self, running: _Running, is_dead: bool) -> None:
        await running.ended.wait()
        async with open_background() as nursery:
            with trio.CancelScope() as reading:
                if is_dead and running.client.app:
                    nursery.start_soon(self._give_up_unless_answered, running, reading)
                if problem := await running.retry(running.client.finish, FINISH_SECONDS):
                    what = f"the final state of the load {running.load.name} cannot be read"
                    self._journal.write(Note(self._journal.now(), f"{what}: {problem}"))

    async def _give_up_unless_answered(self, running: _Running, reading: trio.CancelScope) -> None:
        client, began = running.client, trio.current_time()
        await trio.sleep(DEAD_FINISH_SECONDS)
        if client.answered_at < began:
            said = f" ({client.last_error})" if client.last_error else ""
            text = f"the final state of {client.app} cannot be read: it has not recovered{said}"
            now = self._journal.now()
            load = running.load.name
            self._journal.write(HistoryDoubted(now, load, text, cause=Cause.UNREAD.value))
            reading.cancel()


@asynccontextmanager
async def open_clients(
    loads: Sequence[Workload],
    world: World,
    journal: JournalWriter,
    seed: int = 0,
    directory: str = ".",
    apps: Sequence[App] = (),
    until_ready: UntilReady | None = None,
    pod_at: PodFinder | None = None,
) -> AsyncIterator[list[LoadClient]]:
    """The client of each load. Raises Invalid, for example for a Service that does not exist.

    `until_ready` waits for the setup. The loads that need none of it warm up meanwhile.
    """
    async with AsyncExitStack() as stack:
        clients: dict[int, LoadClient] = {}

        async def open_client(index: int, load: Workload) -> LoadClient:
            context = LoadContext(
                world=world,
                journal=journal,
                rng=random.Random(f"load {load.name} {seed}"),
                directory=directory,
                stack=stack,
                apps={app.name: app for app in apps},
                pod_at=pod_at,
            )
            return clients.get(index) or await _open_client(index, load, context)

        if until_ready is not None:
            for index, load in enumerate(loads):
                if load.opens_early:
                    clients[index] = await open_client(index, load)
            async with open_background() as nursery:
                for client in clients.values():
                    nursery.start_soon(client.warm_up)
                await until_ready(list(clients.values()))
        yield [await open_client(index, load) for index, load in enumerate(loads)]


@asynccontextmanager
async def setting_up(clients: Sequence[LoadClient], seconds: float) -> AsyncIterator[None]:
    """Let the clients create their data. Those that may fail try again during the block."""
    for client in clients:
        await client.set_up(seconds)
    async with open_background() as nursery:
        for client in clients:
            nursery.start_soon(client.retry_set_up)
        yield


async def _open_client(index: int, load: Workload, context: LoadContext) -> LoadClient:
    with blamed(f"the load {load.name}", type(load)):
        try:
            client = await load.open(context)
        except WorldError as error:
            raise Invalid(str(error), "spec", "load", index, load.kind) from None
        if not isinstance(client, LoadClient):
            raise TypeError(f"open must return a LoadClient, not {client!r}")
    return client


@asynccontextmanager
async def open_loads(
    loads: Sequence[Workload],
    world: World,
    journal: JournalWriter,
    seed: int = 0,
    directory: str = ".",
    apps: Sequence[App] = (),
    until_ready: UntilReady | None = None,
    is_patient: bool = False,
    pod_at: PodFinder | None = None,
) -> AsyncIterator[Loads]:
    """Run the loads during the block, and remove their data afterwards.

    If it `is_patient`, it waits for the first success without a limit.
    Raises NotReady, Invalid and UserCodeError.
    """
    async with open_clients(
        loads, world, journal, seed, directory, apps, until_ready, pod_at
    ) as clients:
        running = list(map(_Running, loads, clients))
        for each in running:
            await each.prepare(is_patient)
        async with open_background() as nursery:
            for each in running:
                load, app = each.load, each.client.app
                started = LoadStarted(journal.now(), load.name, load.kind, load.rate, app)
                journal.write(load.started(started))
                nursery.start_soon(each.observe)
                nursery.start_soon(each.run, journal)
            yield Loads(running, journal)
