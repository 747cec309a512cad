"""Prepares, starts and stops all loads of a run."""

from __future__ import annotations

import random
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Final

import attrs
import trio

from k8slite.lab.base.fields import Invalid
from k8slite.lab.journal import JournalWriter, LoadEnded, LoadStarted
from k8slite.lab.scenario.loads import ApiLoad, CommandLoad, HttpLoad, Load
from k8slite.lab.workloads.api import open_api_registers
from k8slite.lab.workloads.registers import RegisterWorkload
from k8slite.lab.workloads.requests import command_workload, http_workload
from k8slite.lab.workloads.schedule import send_on_schedule
from k8slite.lab.workloads.store import open_store_registers
from k8slite.lab.workloads.workload import Workload
from k8slite.lab.world import World, WorldError
from raftkv.base.nursery import open_background

__all__ = ["Loads", "NotReady", "open_loads"]

PREPARE_SECONDS: Final = 60.0
FINISH_SECONDS: Final = 45.0


class NotReady(Exception):
    """Something did not get ready before the first step, so the run would show nothing."""


@attrs.define
class _Running:
    load: Load
    workload: Workload
    schedule: trio.CancelScope = attrs.field(factory=trio.CancelScope)
    ended: trio.Event = attrs.field(factory=trio.Event)

    async def run(self) -> None:
        await send_on_schedule(self.load.rate, self.workload.send, self.schedule)
        self.ended.set()


@attrs.frozen
class Loads:
    """Loads that are running."""

    _running: Sequence[_Running]
    _journal: JournalWriter

    async def finish(self) -> None:
        """Stop sending, wait for the requests under way, and record the final state."""
        for each in self._running:
            each.schedule.cancel()
            self._journal.write(LoadEnded(self._journal.now(), each.load.name))
        for each in self._running:
            await each.ended.wait()
            with trio.move_on_after(FINISH_SECONDS):
                await each.workload.finish()


async def _open(
    load: Load,
    world: World,
    journal: JournalWriter,
    seed: int,
    directory: str,
    stack: AsyncExitStack,
) -> Workload:
    if isinstance(load, HttpLoad):
        return await http_workload(load, world, journal)
    if isinstance(load, CommandLoad):
        return command_workload(load, world, journal, directory)
    # Not from the seed: a repeated run on the same cluster must not meet the keys of the last one.
    name = f"k8slite-load-{world.host.rng.getrandbits(32):08x}"
    opener = open_api_registers if isinstance(load, ApiLoad) else open_store_registers
    clients = await stack.enter_async_context(opener(world, name))
    return RegisterWorkload(load, clients, journal, random.Random(f"load {load.name} {seed}"))


@asynccontextmanager
async def open_loads(
    loads: Sequence[Load], world: World, journal: JournalWriter, seed: int = 0, directory: str = "."
) -> AsyncIterator[Loads]:
    """Run the loads during the block, and remove their keys afterwards.

    Raises NotReady, and Invalid for a Service that does not exist.
    """
    async with AsyncExitStack() as stack:
        running = []
        for index, load in enumerate(loads):
            try:
                workload = await _open(load, world, journal, seed, directory, stack)
            except WorldError as error:
                raise Invalid(str(error), "spec", "load", index, load.kind) from None
            with trio.move_on_after(PREPARE_SECONDS) as patience:
                await workload.prepare()
            if patience.cancelled_caught:
                raise NotReady(f"the load {load.name} fails without any fault: {workload.problem}")
            running.append(_Running(load, workload))
        async with open_background() as nursery:
            for each in running:
                journal.write(
                    LoadStarted(journal.now(), each.load.name, each.load.kind, each.load.rate)
                )
                nursery.start_soon(each.workload.observe)
                nursery.start_soon(each.run)
            yield Loads(running, journal)
