"""The former running loads, which their caller drives by `prepare`, `send`, `observe` and `finish`.

Each wraps a present client and a `Sender`, so it records what a scenario's load would.
"""

from __future__ import annotations

import itertools
import random
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from typing import cast

import attrs
import trio

from k8slite.lab.journal import JournalWriter, Op
from k8slite.lab.workloads import command, http, registers
from k8slite.lab.workloads.api import ApiLoad
from k8slite.lab.workloads.command import CommandLoad
from k8slite.lab.workloads.http import HttpLoad
from k8slite.lab.workloads.loads import RETRY_SECONDS
from k8slite.lab.workloads.registers import RegisterLoad, Registers
from k8slite.lab.workloads.schedule import TIMEOUT, Sender, _Queue, due_times
from k8slite.lab.workloads.store import StoreLoad
from k8slite.lab.workloads.workload import Failed, LoadClient, LoadContext, NotSent, Workload
from k8slite.lab.world import World


class _RunningLoad:
    """A load with its client. `problem` says why `prepare` has not returned yet."""

    def __init__(self, load: Workload, client: LoadClient, journal: JournalWriter) -> None:
        self.problem = TIMEOUT
        self._client, self._journal = client, journal
        self._sender = Sender(load, client, journal)
        self._numbers = itertools.count()

    async def prepare(self) -> None:
        """Wait until requests can succeed. The caller limits the time."""
        await self._retry(self._client.prepare)

    async def observe(self) -> None:
        """Record what happens besides requests, such as watch events, until cancelled."""
        await self._client.observe()

    async def send(self, due: float) -> None:
        """Send and record the request that is due at this time of trio's clock."""
        await self._sender._send(next(self._numbers), due - self._journal.origin)

    async def finish(self) -> None:
        """Record the final state. The caller limits the time."""
        await self._retry(self._client.finish)

    async def _retry(self, attempt: Callable[[], Awaitable[None]]) -> None:
        while True:
            try:
                return await attempt()
            except (Failed, NotSent, trio.TooSlowError) as error:
                self.problem = str(error) or TIMEOUT
            await trio.sleep(RETRY_SECONDS)


class RegisterWorkload(_RunningLoad):
    """Spreads puts, compare-and-sets and gets over its clients, and watches all keys."""

    def __init__(
        self,
        load: RegisterLoad,
        clients: Sequence[Registers],
        journal: JournalWriter,
        rng: random.Random,
    ) -> None:
        if limits := [limit for each in clients if (limit := getattr(each, "concurrency", 0))]:
            load = attrs.evolve(load, concurrency=min(limits) * len(clients))
        context = _context(cast(World, None), journal)  # The clients are connected already.
        client = registers._Client(load, clients, attrs.evolve(context, rng=rng))
        super().__init__(load, client, journal)


class RequestWorkload(_RunningLoad):
    """Calls `request`, which returns why it failed or "", at most `concurrency` times at once.

    `prepare` waits until so many `trials` have succeeded in a row.
    """

    def __init__(
        self,
        load: Workload,
        request: Callable[[], Awaitable[str]],
        journal: JournalWriter,
        *,
        concurrency: int,
        trials: int = 0,
    ) -> None:
        client = _Requests(request, trials, load.timeout)
        super().__init__(attrs.evolve(load, concurrency=concurrency), client, journal)


@attrs.define
class _Requests(LoadClient):
    request: Callable[[], Awaitable[str]]
    trials: int
    timeout: float

    async def prepare(self) -> None:
        for _ in range(self.trials):
            with trio.fail_after(self.timeout):
                await self._request()

    async def invoke(self, op: Op) -> Op:
        await self._request()
        return op

    async def _request(self) -> None:
        if error := await self.request():
            raise Failed(error, certain=error != TIMEOUT)


async def http_workload(load: HttpLoad, world: World, journal: JournalWriter) -> RequestWorkload:
    """GET requests to a Service. Raises WorldError if there is no such Service."""
    client = await load.open(_context(world, journal))
    return _requests_of(load, client, journal, http.GOOD_REQUESTS)


def command_workload(
    load: CommandLoad, world: World, journal: JournalWriter, directory: str
) -> RequestWorkload:
    """Starts the load's command in this directory."""
    return _requests_of(
        load, command._Client(load.run, _context(world, journal, directory)), journal, 0
    )


def _requests_of(
    load: Workload, client: LoadClient, journal: JournalWriter, trials: int
) -> RequestWorkload:
    async def request() -> str:
        try:
            await client.invoke(Op(0.0, 0.0, 0.0, load.name, "request", "ok"))
        except (Failed, NotSent) as error:
            return str(error)
        return ""

    return RequestWorkload(load, request, journal, concurrency=load.concurrency, trials=trials)


def _context(world: World, journal: JournalWriter, directory: str = ".") -> LoadContext:
    rng = random.Random(0)
    stack = AsyncExitStack()
    return LoadContext(world=world, journal=journal, rng=rng, directory=directory, stack=stack)


def open_api_registers(
    world: World, namespace: str
) -> AbstractAsyncContextManager[list[Registers]]:
    """Clients of the registers in a new namespace, which is deleted at the end."""
    return ApiLoad().connect(world, namespace)


def open_store_registers(
    world: World, namespace: str
) -> AbstractAsyncContextManager[list[Registers]]:
    """Clients of the registers below `/NAMESPACE/`, which are deleted at the end."""
    return StoreLoad().connect(world, namespace)


async def take_turn(slots: trio.Semaphore, deadline: float) -> bool:
    """Take a slot, and return False if none gets free before the deadline."""
    return await _Queue(slots).take_turn(deadline)


async def send_on_schedule(
    rate: float, send: Callable[[float], Awaitable[None]], until: trio.CancelScope
) -> None:
    """Call `send` with each due time in a task of its own, until the scope is cancelled.

    Returns when the calls under way have ended, so they must limit their own time.
    """
    start = trio.current_time()
    async with trio.open_nursery() as nursery:
        with until:
            for offset, together in itertools.groupby(due_times(rate)):
                await trio.sleep_until(start + offset)
                for _ in together:
                    nursery.start_soon(send, start + offset)
