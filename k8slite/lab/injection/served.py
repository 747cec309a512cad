"""The fault injector for clusters with a control socket: real and light clusters.

Each fault is one task in the cluster's process, so it ends whatever happens to the program that
asked for it. Methods raise control.Refused, NoTarget and StartFailed.
"""

from __future__ import annotations

import abc
import logging
import random
import time
from collections.abc import Collection, Iterable, Sequence
from typing import Any, Generic, TypeVar

import trio

from k8slite.cluster.control_socket import control
from k8slite.cluster.processes.supervised import StartFailed
from k8slite.lab.faults.effects import DiskLoss
from k8slite.lab.faults.injection import SCRIPTED, Evidence, Injection
from k8slite.lab.faults.mesh import ChaosMesh
from k8slite.lab.faults.values import Fault
from k8slite.lab.injection.entries import entries_of
from k8slite.lab.injection.injector import Active, Injector
from k8slite.lab.targets.notation import Target
from k8slite.lab.targets.resolution import Hit

log = logging.getLogger(__name__)

C = TypeVar("C")


class Mechanism(Generic[C]):
    """Carries out some effects. This base class does nothing, as scripted faults need it."""

    async def begin(self, active: Active[C]) -> None:
        """Put a fault into effect. If this fails, `end` is called all the same."""

    async def end(self, active: Active[C]) -> None:
        """Undo a fault, even if its targets are gone."""

    async def evidence(self, active: Active[C]) -> Evidence:
        """Return the evidence observed so far. This is called once more after `end`."""
        return SCRIPTED

    async def release(self, active: Active[C], components: Collection[C]) -> None:
        """Undo a fault for components that it no longer holds."""

    def reschedule(self, active: Active[C]) -> None:
        """Follow a change of the time at which a fault ends."""


class ServedInjector(Injector[C]):
    """Begins and ends faults by the mechanisms of its subclass."""

    def __init__(self, nursery: trio.Nursery) -> None:
        super().__init__(time.time)
        self._nursery = nursery

    @abc.abstractmethod
    async def _aim(self, fault: Fault, seed: int) -> Active[C]:
        """Resolve the targets of a fault, and `_add` it."""

    @abc.abstractmethod
    def _mechanism(self, active: Active[C]) -> Mechanism[C]:
        """The mechanism for the effect of a fault."""

    @abc.abstractmethod
    async def resolve(self, target: Target) -> Hit:
        """Resolve a target against the cluster's current state."""

    def _hosts(self) -> Sequence[str]:
        """The hosts between which faults of the network can lie."""
        return ()

    async def begin(
        self,
        fault: Fault,
        *,
        seed: int | None = None,
        owner: int | None = None,
        replace: bool = False,
    ) -> Active[C]:
        """Inject a fault, which is in effect on return. `seed` decides any choice among targets.

        With `replace`, it takes the place of faults of the same kind, target and owner.
        """
        seed = random.getrandbits(32) if seed is None else seed
        active = await self._aim(fault, seed)
        active.seed, active.owner = seed, owner
        await self._nursery.start(self._live, active)
        if owner is not None:
            self.adopt(active, owner)
        if replace:
            await self._replace_earlier(active)
        return active

    async def _live(self, active: Active[C], task_status: trio.TaskStatus[None]) -> None:
        try:
            await self._mechanism(active).begin(active)
        except (control.Refused, StartFailed):
            await self._undo(active)
            raise
        active.has_begun = True
        hit = ",".join(active.injection.targets)
        log.warning("chaos began id=%d fault=%r hit=%s", active.id, active.fault.label(), hit)
        task_status.started()
        await self._expire(active)
        log.warning("chaos ended id=%d evidence=%r", active.id, active.injection.evidence.text)

    async def _undo(self, active: Active[C]) -> None:
        try:
            await self._mechanism(active).end(active)
            await self.inspect(active)
        except (control.Refused, StartFailed) as error:  # `heal` tries again
            log.error("fault %d did not end: %s", active.id, error)
        self._retire(active)

    async def _replace_earlier(self, new: Active[C]) -> None:
        earlier = [
            each
            for each in self._active.values()
            if each.id < new.id and each.fault.kind == new.fault.kind and each.owner == new.owner
        ]
        if isinstance(new.fault, ChaosMesh):
            same = [each for each in earlier if _key(new) and _key(each) == _key(new)]
        elif new.resolved.flows:
            same = [each for each in earlier if {*each.injection.flows} == {*new.injection.flows}]
        elif new.injection.components:
            same = [each for each in earlier if each.components & set(new.injection.components)]
        else:
            same = [each for each in earlier if new.fault.ends() and _aims(each) == _aims(new)]
        if same and not new.done:  # `done` says so for each process
            new.note("this replaces the earlier fault of the same kind")
        await self.release(same, new.injection.components)

    async def inspect(self, active: Active[C]) -> Injection:
        """The record of a fault, with its evidence until now."""
        if not active.ended.is_set():
            evidence = await self._mechanism(active).evidence(active)
            if not active.ended.is_set():
                active.update(evidence=evidence)
        return active.injection

    def entries(self, some: Iterable[Active[C]]) -> list[dict[str, Any]]:
        """Faults as `status` shows them."""
        hosts = self._hosts()
        now = trio.current_time()
        return [e for a in some for e in entries_of(a.injection, a.hit, hosts, a.until - now)]

    def listed(self) -> list[dict[str, Any]]:
        """All active faults, as `status` shows them."""
        return self.entries(self.active())

    def hold(self, active: Active[C]) -> None:
        super().hold(active)
        if active.injection.active:
            self._mechanism(active).reschedule(active)

    async def end(self, some: Collection[Active[C]]) -> None:
        """End these faults, and wait until they have."""
        for active in some:
            active.heal()
        for active in some:
            await active.ended.wait()

    async def release(self, some: Collection[Active[C]], components: Collection[str]) -> None:
        """End these faults for some components. A fault of the network ends as a whole."""
        whole = []
        for active in some:
            is_divisible = not (isinstance(active.fault.effect, DiskLoss) or active.injection.flows)
            if is_divisible and active.components - set(components):
                released = [each for name, each in active.held.items() if name in components]
                active.release(components)
                await self._mechanism(active).release(active, released)
            else:
                whole.append(active)
        await self.end(whole)

    async def withdraw(self, hosts: Collection[str]) -> None:
        """Take hosts out of all faults. A fault ends only if it then affects nothing."""
        emptied = []
        for active in self.active():
            components = active.withdraw(hosts)
            if active.timer.cancel_called:
                emptied.append(active)
            elif components:
                await self._mechanism(active).release(active, components)
        await self.end(emptied)

    def touching(self, hit: Hit) -> list[Active[C]]:
        """The active faults that hold one of these components, or have its host as a peer."""
        return [
            each
            for each in self.active()
            if each.components & set(hit.components)
            or any({*hit.hosts} & {*f.sources, *f.destinations} for f in each.injection.flows)
        ]


def _key(active: Active[C]) -> str:
    return active.fault.manifest.key if isinstance(active.fault, ChaosMesh) else ""


def _aims(active: Active[C]) -> tuple[object, ...]:
    fault = active.fault
    return fault.ends(), getattr(fault, "direction", ""), getattr(fault, "at", None)
