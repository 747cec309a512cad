"""Disk damage: a flipped bit, a sector written to the wrong place, or an empty disk.

At most a minority of the members is damaged; beyond that, data loss is no bug (see TigerBeetle's
fault model). A member with a damaged disk must refuse to start, unless the damage does not matter.
One with an empty disk comes back under its old id, and the others must ignore it.
"""

from __future__ import annotations

import random
from collections import Counter

import attrs
import trio

from k8slite.lab.checkers.store.agreement import Agreement
from netsim.hosts import SimHost
from netsim.world import World
from raftkv.errors import Corrupt
from tests.sim.members import Members


@attrs.define
class Vandal:
    world: World
    members: Members
    agreement: Agreement
    rng: random.Random
    reached: Counter[str]
    struck: list[str] = attrs.field(factory=list)

    async def run(self, seconds: float) -> None:
        """Damage up to a minority of the members within `seconds`."""
        names = self.members.names
        for _ in range(self.rng.randrange((len(names) - 1) // 2 + 1)):
            await trio.sleep(self.rng.random() * seconds)
            victim = self.rng.choice([name for name in names if name not in self.struck])
            if self.rng.random() < 0.6:
                await self._damage(victim)
            elif self._known_to_all(victim):
                await self._wipe(victim)

    async def _damage(self, victim: str) -> None:
        """Damage one file of a stopped member. The next start detects it."""
        host = self.world.hosts[victim]
        self.world.crash(host, power=self.rng.random() < 0.5)
        files = [(disk, n) for disk in host.sim_disks() for n in disk.names() if disk.read(n)]
        if files:
            self._mark(host)
            disk, name = self.rng.choice(files)
            if self.rng.random() < 0.6:
                disk.flip_bit(name)
                self.reached["a bit flipped"] += 1
            elif disk.misdirect(name):
                self.reached["a write misdirected"] += 1
        await self.world.restart(host)

    async def _wipe(self, victim: str) -> None:
        host = self.world.hosts[victim]
        self.world.crash(host)
        self._mark(host)
        for disk in host.sim_disks():
            disk.wipe()
        self.members.lost.append(victim)
        self.agreement.lost(self.members.configs[victim].id)
        self.reached["a disk wiped"] += 1
        await self.world.restart(host)

    def _mark(self, host: SimHost) -> None:
        self.struck.append(host.name)
        host.exit_on = (*host.exit_on, Corrupt)

    def _known_to_all(self, victim: str) -> bool:
        """Whether every other member has met it.

        Before that, an empty disk cannot be told from a first start.
        """
        victim_id = self.members.configs[victim].id
        others = [name for name in self.members.names if name != victim]
        return all(
            name in self.members.running
            and victim_id in self.members.running[name].peers._incarnations._known
            for name in others
        )
