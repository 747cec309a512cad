"""Delegates pod faults to a separate process that runs alongside the nodes."""

from __future__ import annotations

from typing import Final

import trio

from k8slite.lab.faults.injection import Evidence
from k8slite.lab.faults.points import Traced
from k8slite.lab.injection.processes.active import Active, Mechanism, SupervisorView
from k8slite.lab.injection.processes.pods.delegate import PodFaults

REFRESH_SECONDS: Final = 1.0


class OnPods(Mechanism):
    def __init__(self, cluster: SupervisorView, nursery: trio.Nursery) -> None:
        self.delegate = PodFaults(cluster, nursery)
        self._nursery = nursery
        self._begun: set[int] = set()
        self._ending: dict[int, trio.Event] = {}

    async def prepare(self, *, disks: bool = False) -> None:
        """Start the injector of pods, so that the first fault is on time and needs no API."""
        await self.delegate.prepare(disks=disks)

    async def begin(self, active: Active) -> None:
        result = await self.delegate.begin(active.id, active.resolved.fault, active.seed)
        self._begun.add(active.id)
        active.update(targets=result.pods)
        if isinstance(effect := active.fault.effect, Traced) and effect.waits:
            active.update(is_armed=True)
            self._nursery.start_soon(self._strike, active)
        active.last_for(active.injection.seconds)  # from now on, as it is wholly in effect
        active.note(*result.notes)
        self._nursery.start_soon(self._list_later_pods, active)

    async def _strike(self, active: Active) -> None:
        evidence = await self.delegate.strike(active.id, active.seed)
        if active.id in self._begun:
            active.update(is_armed=False, evidence=evidence)
            active.last_for(active.injection.seconds)

    async def _list_later_pods(self, active: Active) -> None:
        """Keep the targets of a fault up to date for `status`, which asks for no evidence."""
        while active.id in self._begun:
            later = (await self.evidence(active)).pods
            active.update(targets=(*active.injection.targets, *later))
            await trio.sleep(REFRESH_SECONDS)

    async def end(self, active: Active) -> None:
        if active.id in self._begun:
            self._begun.remove(active.id)
            ended = self._ending[active.id] = trio.Event()
            try:
                active.update(evidence=await self.delegate.end(active.id))
            finally:
                del self._ending[active.id]
                ended.set()

    async def evidence(self, active: Active) -> Evidence:
        if active.id in self._begun:
            evidence = await self.delegate.evidence(active.id)
            if active.id in self._begun:  # otherwise the answer may be from after its end
                return evidence
        if active.id in self._ending:  # a fault that acts once is usually asked just then
            await self._ending[active.id].wait()
        return active.injection.evidence
