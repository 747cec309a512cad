"""Keeps the active faults of a cluster, and ends each when its time is over or its owner is gone.

Each fault is one task in the supervisor, so it ends whatever happens to the program that asked for
it. What a fault does is up to its `Mechanism`. Methods raise control.Refused and StartFailed.
"""

from __future__ import annotations

import itertools
import logging
import math
import random
import time
from collections.abc import Collection, Iterable
from typing import Any, Final, assert_never

import attrs
import trio

from k8slite.cluster import control
from k8slite.cluster.processes.supervised import StartFailed
from k8slite.lab.faults import effects
from k8slite.lab.faults.injection import Injection
from k8slite.lab.faults.pod_faults import PodFault
from k8slite.lab.faults.values import Fault, Resolved
from k8slite.lab.faults.vocabulary import describe
from k8slite.lab.injection.processes import targets
from k8slite.lab.injection.processes.active import Active, Cluster, Mechanism, NoEffect
from k8slite.lab.injection.processes.addresses import hosts_of
from k8slite.lab.injection.processes.delegates import Delegated
from k8slite.lab.injection.processes.entries import entries_of
from k8slite.lab.injection.processes.lost_disk import LostDisks
from k8slite.lab.injection.processes.process_faults import ProcessFaults
from k8slite.lab.injection.processes.settings import Settings

__all__ = ["FaultInjector"]

log = logging.getLogger(__name__)

ENDED_MAX: Final = 1000
"""How many faults are remembered after their end, with their evidence."""


class FaultInjector:
    """The faults of one cluster, by id."""

    def __init__(self, cluster: Cluster, nursery: trio.Nursery) -> None:
        self._cluster = cluster
        self._nursery = nursery
        self._settings = Settings(cluster, nursery)
        self.processes = ProcessFaults(cluster, self._settings, nursery)
        self._lost_disks = LostDisks(cluster, nursery)
        self.delegated = Delegated(cluster, nursery)
        self._ids = itertools.count(1)
        self._active: dict[int, Active] = {}
        self._ended: dict[int, Active] = {}
        self._owners: set[int] = set()
        self._owner_ids = itertools.count(1)

    # --- beginning ------------------------------------------------------------------------------

    async def begin(
        self,
        fault: Fault,
        *,
        seed: int | None = None,
        owner: int | None = None,
        replace: bool = False,
    ) -> Active:
        """Inject a fault, which is in effect on return. `seed` decides any choice among targets.

        With `replace`, it takes the place of faults of the same kind, target and owner.
        """
        seed = random.getrandbits(32) if seed is None else seed
        if reason := targets.why_not(fault, self._cluster.spec):
            raise control.Refused(reason)
        aimed = None
        if fault.targets() or fault.effect == effects.Scripted():
            try:
                aimed = await targets.aim(self._cluster, fault, seed)
            except targets.NoTarget as error:
                raise control.Refused(str(error)) from error
        active = self._make(fault, aimed, seed, owner)
        await self._nursery.start(self._live, active)
        if owner is not None:
            self.adopt(active, owner)
        if replace:
            await self._replace_earlier(active)
        return active

    def _make(
        self,
        fault: Fault,
        aimed: Resolved | targets.OnPods | None,
        seed: int,
        owner: int | None,
    ) -> Active:
        cluster, number, now = self._cluster, next(self._ids), trio.current_time()
        pinned = aimed.fault if isinstance(aimed, targets.OnPods) else None
        seconds = (pinned or fault).duration(cluster.timings.chaos_dead)
        resolved = aimed if isinstance(aimed, Resolved) else None
        active = Active(
            injection=Injection(id=number, fault=fault, seconds=seconds),
            resolved=resolved,
            pinned=pinned,
            mechanism=self._mechanism_for(fault.effect) if resolved else self.delegated,
            seed=seed,
            owner=owner,
            began=now,
            until=now + seconds,
        )
        if resolved:
            active.injection = Injection.of(number, resolved, seconds)
            active.held = {n: cluster.kept[n] for n in resolved.hit.components if n in cluster.kept}
            active.note(*targets.limits_of(resolved, cluster.spec))
        elif isinstance(aimed, targets.OnPods):
            active.injection = attrs.evolve(active.injection, choices=aimed.choices)
        active.injection = attrs.evolve(active.injection, began=time.time())
        return active

    def _mechanism_for(self, effect: effects.Effect) -> Mechanism:
        match effect:
            case effects.Killed() | effects.Paused() | effects.ShutDown():
                return self.processes
            case (
                effects.LinkState() | effects.Resets() | effects.DiskState() | effects.ClockOffset()
            ):
                return self._settings
            case effects.DiskLoss():
                return self._lost_disks
            case effects.DnsFailure() | PodFault() | effects.ApiDisturbance():
                return self.delegated
            case effects.Scripted():
                return NoEffect()
            case _:
                assert_never(effect)

    async def _live(self, active: Active, task_status: trio.TaskStatus[None]) -> None:
        """The whole life of a fault."""
        self._active[active.id] = active
        try:
            await active.mechanism.begin(active)
        except (control.Refused, StartFailed):
            await self._finish(active)
            raise
        hit = ",".join(active.injection.targets)
        log.warning("chaos began id=%d fault=%r hit=%s", active.id, describe(active.fault), hit)
        task_status.started()
        while not active.is_healed and trio.current_time() < active.until:
            with trio.move_on_at(active.until):
                await active.changed.wait()
        await self._finish(active)
        log.warning("chaos ended id=%d evidence=%r", active.id, active.injection.evidence.text)

    async def _finish(self, active: Active) -> None:
        try:
            await active.mechanism.end(active)
            await self._update_evidence(active)
        except (control.Refused, StartFailed) as error:  # `heal` tries again
            log.error("fault %d did not end: %s", active.id, error)
        active.injection = attrs.evolve(active.injection, active=False)
        self._ended[active.id] = self._active.pop(active.id)
        if len(self._ended) > ENDED_MAX:
            del self._ended[next(iter(self._ended))]
        active.ended.set()

    async def _replace_earlier(self, new: Active) -> None:
        earlier = [
            each
            for each in self._active.values()
            if each.id < new.id and each.fault.kind == new.fault.kind and each.owner == new.owner
        ]
        if new.resolved is None:
            same = [each for each in earlier if _ends(each.fault) == _ends(new.fault) != ()]
        elif new.resolved.flows:
            same = [each for each in earlier if {*each.injection.flows} == {*new.injection.flows}]
        else:
            same = [each for each in earlier if each.held.keys() & set(new.injection.components)]
        if same and new.mechanism is not self.processes:
            new.note("this replaces the earlier fault of the same kind")
        await self.release(same, new.injection.components)

    # --- looking --------------------------------------------------------------------------------

    def find(self, number: object) -> Active:
        """The fault with this id, also if it has ended."""
        found = isinstance(number, int) and (self._active.get(number) or self._ended.get(number))
        if not found:
            raise control.Refused(f"there is no fault with the id {number!r}")
        return found

    def active(self) -> list[Active]:
        self.processes.forget_undone()
        return list(self._active.values())

    async def inspect(self, active: Active) -> Injection:
        """The record of a fault, with its evidence until now."""
        if not active.ended.is_set():
            await self._update_evidence(active)
        return active.injection

    async def _update_evidence(self, active: Active) -> None:
        evidence = await active.mechanism.evidence(active)
        if not active.ended.is_set():
            active.injection = attrs.evolve(active.injection, evidence=evidence)

    def entries(self, some: Iterable[Active]) -> list[dict[str, Any]]:
        """Faults as `status` shows them."""
        hosts, now = hosts_of(self._cluster.spec), trio.current_time()
        return [e for a in some for e in entries_of(a.injection, a.hit, hosts, a.until - now)]

    def listed(self) -> list[dict[str, Any]]:
        """All active faults, as `status` shows them."""
        return self.entries(self.active())

    # --- ending ---------------------------------------------------------------------------------

    def hold(self, active: Active) -> None:
        """Make a fault last until it is healed, unless it is already ending."""
        if trio.current_time() < active.until:
            active.end_at(math.inf)
            active.injection = attrs.evolve(active.injection, seconds=math.inf)
            self.processes.reschedule(active)

    async def end(self, some: Collection[Active]) -> None:
        """End these faults, and wait until they have."""
        for active in some:
            active.heal()
        for active in some:
            await active.ended.wait()
        await self._settings.apply()  # in case that has failed, so that the caller learns why

    async def release(self, some: Collection[Active], components: Collection[str]) -> None:
        """End these faults for some components. A fault of the network ends as a whole."""
        whole = []
        for active in some:
            is_divisible = active.mechanism is not self._lost_disks and not active.injection.flows
            if is_divisible and active.held.keys() - set(components):
                released = [kept for name, kept in active.held.items() if name in components]
                active.release(components)
                if active.mechanism is self.processes:
                    await self.processes.release(active, released)
            else:
                whole.append(active)
        await self.end(whole)

    def touching(self, components: Collection[str]) -> list[Active]:
        """The active faults that hit one of these components, or name its host as a peer."""
        kept = self._cluster.kept
        hosts = {kept[n].component.node or n if n in kept else n for n in components}
        return [
            each
            for each in self.active()
            if each.held.keys() & set(components)
            or any(hosts & {*flow.sources, *flow.destinations} for flow in each.injection.flows)
        ]

    async def heal(self, hosts: Collection[str]) -> None:
        """End the faults of hosts that are replaced or removed."""
        processes = [p for a in self._active.values() for p in a.hit.processes if p.host in hosts]
        names = {*hosts, *(process.name for process in processes)}
        await self.release(self.touching(names), names)

    async def renew(self) -> None:
        """Apply the faults again after the nodes' network has changed."""
        await self._settings.renew()

    # --- owners ---------------------------------------------------------------------------------

    def add_owner(self) -> int:
        owner = next(self._owner_ids)
        self._owners.add(owner)
        return owner

    def adopt(self, active: Active, owner: int) -> None:
        """Make a fault end with this owner; at once if that is gone."""
        active.owner = owner
        if owner not in self._owners:
            active.heal()

    def remove_owner(self, owner: int) -> None:
        """End the faults of an owner that is gone."""
        self._owners.discard(owner)
        for active in self._active.values():
            if active.owner == owner:
                self.adopt(active, owner)


def _ends(fault: Fault) -> tuple[object, ...]:
    """What a fault is aimed at; empty if it has no target."""
    keys = ("target", "peers", "groups", "direction")
    return tuple(getattr(fault, key) for key in keys if hasattr(fault, key))
