"""Implements kill, pause and restart for targets that include the nodes of a fleet."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from k8slite.cluster.processes.supervised import SupervisedProcess
from k8slite.lab.faults.injection import Evidence
from k8slite.lab.injection.processes.active import Active, Mechanism
from k8slite.lab.injection.processes.fake_nodes import FLEET
from k8slite.lab.injection.processes.process_faults import ProcessFaults
from k8slite.lab.injection.processes.settings import Settings


def summary_of_kubelet(name: str) -> dict[str, Any]:
    """Like `summary_of`, for a kubelet that runs inside the fleet's process."""
    return {"component": name, "pid": 0, "was": "", "inside": FLEET}


class FleetFaults(Mechanism):
    """Stops fake nodes through the fleet's settings, and the other components by signals."""

    def __init__(self, settings: Settings, processes: ProcessFaults) -> None:
        self._settings = settings
        self._processes = processes
        self._signalled: set[int] = set()

    async def begin(self, active: Active) -> None:
        await self._settings.begin(active)
        self._signalled.add(active.id)
        await self._processes.begin(active)
        kubelets = [name for name in active.hit.components if name in active.hosted]
        active.done += map(summary_of_kubelet, kubelets)

    async def end(self, active: Active) -> None:
        await self._settings.end(active)
        if active.id in self._signalled:
            self._signalled.remove(active.id)
            await self._processes.end(active)

    async def evidence(self, active: Active) -> Evidence:
        counter = active.fault.evidence.counter
        nodes = (await self._settings.evidence(active)).counters[counter]
        others = await self._processes.evidence(active)
        if not nodes:
            return others
        stopped = "1 fake node was stopped" if nodes == 1 else f"{nodes} fake nodes were stopped"
        text = "; ".join([*active.observed, stopped])
        return Evidence(True, text, {counter: nodes + others.counters[counter]})

    async def release(self, active: Active, components: Collection[SupervisedProcess]) -> None:
        await self._settings.apply()
        await self._processes.release(active, components)

    def reschedule(self, active: Active) -> None:
        self._processes.reschedule(active)
