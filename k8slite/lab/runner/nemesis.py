"""The nemesis, as Jepsen calls it: starts faults, ends them in time, and records both."""

from __future__ import annotations

import contextlib
import itertools
import math
import random
from collections.abc import AsyncIterator, Iterable
from typing import Final

import attrs
import trio

from k8slite.lab.faults.injection import Injection
from k8slite.lab.faults.values import Fault
from k8slite.lab.faults.vocabulary import command_of, describe, write_step
from k8slite.lab.faults.world import FaultWorld
from k8slite.lab.journal import FaultEnded, FaultEvidence, FaultStarted, JournalWriter, Note
from k8slite.lab.world import CannotInject
from raftkv.base.nursery import open_background

__all__ = ["Nemesis", "RunningFault", "evidence_record", "open_nemesis", "started_record"]

SHAPE_PARTS: Final = ("minority", "bridge", "ring")
"""The choices of a partition that its targets do not show."""
HEAL_SECONDS: Final = 150.0
"""The limit for healing at the end, which cannot be cancelled."""


def started_record(t: float, id_: int, injection: Injection, name: str = "") -> FaultStarted:
    """The record of a fault's start. In its links, "*" stands for all other hosts."""
    fault = injection.fault
    flows = (itertools.product(flow.sources, flow.destinations) for flow in injection.flows)
    links = tuple(itertools.chain.from_iterable(flows))
    step, command = write_step(fault), command_of(fault)
    return FaultStarted(
        t, id_, fault.kind, describe(fault), injection.targets, name, step, command, links
    )


def evidence_record(t: float, id_: int, injection: Injection) -> FaultEvidence:
    """The record of what was seen of a fault."""
    evidence = injection.evidence
    text = evidence.text or "no effect was seen"
    return FaultEvidence(t, id_, text, evidence.took_effect, evidence.pods, evidence.peers)


@attrs.define(eq=False)
class RunningFault:
    """A fault that was started. `id` is that of its records."""

    id: int
    name: str
    injection: Injection
    timer: trio.CancelScope
    healed: trio.Event = attrs.field(factory=trio.Event)


class Nemesis:
    """The faults of one run, made by `open_nemesis`."""

    def __init__(
        self, world: FaultWorld, journal: JournalWriter, seed: int, nursery: trio.Nursery
    ) -> None:
        self._world, self._journal, self._nursery = world, journal, nursery
        self._rng = random.Random(f"faults {seed}")
        self._ids = itertools.count(1)
        self.active: dict[int, RunningFault] = {}
        """The faults that are not healed yet, by id."""

    async def start(self, fault: Fault, name: str = "") -> RunningFault:
        """Start a fault, which ends by itself after its time. Raises WorldError.

        Raises CannotInject after recording that the fault had no effect.
        """
        id_, journal = next(self._ids), self._journal
        began = journal.now()
        try:
            injection = await self._world.inject(fault, self._rng.getrandbits(32))
        except CannotInject as error:
            journal.write(started_record(began, id_, Injection(id=0, fault=fault), name))
            journal.write(FaultEvidence(journal.now(), id_, str(error), effective=False))
            journal.write(FaultEnded(journal.now(), id_))
            raise
        if injection.began:  # it may have waited for its target, such as a leader
            now = journal.now()
            began = min(max(began, now - (self._world.host.now() - injection.began)), now)
        journal.write(started_record(began, id_, injection, name))
        shapes = [
            f"{part}: {', '.join(injection.choices[part])}"
            for part in SHAPE_PARTS
            if part in injection.choices
        ]
        for note in (*shapes, *injection.notes):
            journal.write(Note(journal.now(), note))
        seconds = injection.seconds if injection.active else 0.0
        timer = trio.CancelScope(deadline=trio.current_time() + seconds)
        running = self.active[id_] = RunningFault(id_, name, injection, timer)
        self._nursery.start_soon(self._end_in_time, running, began)
        return running

    async def heal(self, faults: Iterable[RunningFault]) -> None:
        """End these faults now."""
        ending = list(faults)
        for each in ending:
            each.timer.cancel()
        for each in ending:
            await each.healed.wait()

    async def wait_for_timed(self) -> None:
        """Wait until all faults have ended, except for those that last until they are healed."""
        for each in list(self.active.values()):
            if math.isfinite(each.timer.deadline):
                await each.healed.wait()

    async def _end_in_time(self, running: RunningFault, began: float) -> None:
        injected = self._journal.now()
        try:
            with running.timer:
                await trio.sleep_forever()
        finally:  # the end of the block, an error and Ctrl-C all heal, too
            with trio.move_on_after(HEAL_SECONDS, shield=True):
                # A cluster ends a fault by itself when its time, counted from `began`, is over.
                in_force = (injected, min(self._journal.now(), began + running.injection.seconds))
                ended = await self._world.heal(running.injection)
                self._journal.write(evidence_record(self._journal.now(), running.id, ended))
                self._journal.write(FaultEnded(self._journal.now(), running.id, in_force))
            del self.active[running.id]
            running.healed.set()


@contextlib.asynccontextmanager
async def open_nemesis(
    world: FaultWorld, journal: JournalWriter, seed: int = 0
) -> AsyncIterator[Nemesis]:
    """A nemesis whose faults are all healed when the block is left, however that happens."""
    async with open_background() as nursery:
        yield Nemesis(world, journal, seed, nursery)
