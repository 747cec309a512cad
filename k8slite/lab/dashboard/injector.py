"""Injects and heals the faults that the user clicks, and records all faults of the cluster.

The cluster's own list says which faults are active, so those from a terminal show too, and have
the same ids as in `k8slite chaos list`.
"""

from __future__ import annotations

import contextlib
import random
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

import trio

from k8slite.lab.dashboard.recording import Episode
from k8slite.lab.faults.injection import Injection
from k8slite.lab.faults.values import Fault
from k8slite.lab.faults.world import FaultWorld
from k8slite.lab.journal import FaultEnded, JournalWriter
from k8slite.lab.runner.nemesis import evidence_record, started_record
from k8slite.lab.world import WorldError

__all__ = ["Injector"]

EPISODES_MAX: Final = 5000


class Injector:
    """The faults of one session. `list_active` raises WorldError."""

    def __init__(
        self,
        world: FaultWorld,
        list_active: Callable[[], Awaitable[Sequence[Injection]]],
        journal: JournalWriter,
    ) -> None:
        self._world, self._list_active, self._journal = world, list_active, journal
        self.active: dict[int, Injection] = {}
        self._own: set[int] = set()
        self._injecting = trio.Lock()
        self._episodes: dict[int, Episode] = {}

    @property
    def episodes(self) -> list[Episode]:
        return list(self._episodes.values())

    async def inject(self, fault: Fault) -> Injection:
        """Raises CannotInject, WorldError."""
        async with self._injecting:
            injection = await self._world.inject(fault, random.getrandbits(32))
            self._own.add(injection.id)
        self._started(injection)
        if not injection.active:
            self._ended(injection, self._journal.now())
        return injection

    async def heal(self, injection: Injection) -> Injection:
        """End a fault, or learn the evidence of one that has ended. Raises WorldError."""
        now = self._journal.now()
        healed = await self._world.heal(injection)
        self._ended(healed, now)
        return healed

    async def heal_own(self) -> int:
        """Heal the faults that this session has injected, and return their number."""
        async with self._injecting:  # a fault that is just beginning must not be missed
            own = [injection for number, injection in self.active.items() if number in self._own]

        async def heal(injection: Injection) -> None:
            with contextlib.suppress(WorldError):  # they end with their owner in any case
                await self.heal(injection)

        async with trio.open_nursery() as nursery:
            for injection in own:
                nursery.start_soon(heal, injection)
        return len(own)

    async def look(self) -> None:
        """Record the faults that have begun or ended since the last look. Raises WorldError."""
        before = dict(self.active)  # one that begins meanwhile may be missing from the answer
        listed = {injection.id: injection for injection in await self._list_active()}
        for injection in listed.values():
            self._started(injection)
        for number in sorted(before.keys() - listed.keys()):
            await self.heal(before[number])

    def _started(self, injection: Injection) -> None:
        if injection.id in self._episodes or injection.id in self.active:
            return
        age = max(0.0, self._world.host.now() - injection.began) if injection.began else 0.0
        start = self._journal.now() - age
        self.active[injection.id] = injection
        self._episodes[injection.id] = Episode(injection.fault, start, injection.seconds)
        if len(self._episodes) > EPISODES_MAX:
            del self._episodes[next(iter(self._episodes))]
        self._journal.write(started_record(start, injection.id, injection))

    def _ended(self, injection: Injection, end: float) -> None:
        if self.active.pop(injection.id, None) is None:
            return
        self._own.discard(injection.id)
        if episode := self._episodes.get(injection.id):
            episode.end = end
        self._journal.write(evidence_record(end, injection.id, injection))
        self._journal.write(FaultEnded(end, injection.id))
