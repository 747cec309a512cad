"""Simulates node power loss by cutting power to the node's pods and then killing the node."""

from __future__ import annotations

from collections.abc import Collection

import attrs

from k8slite.cluster.control_socket import control
from k8slite.cluster.processes.supervised import SupervisedProcess
from k8slite.lab.faults.injection import Evidence
from k8slite.lab.injection.processes.active import Active, Mechanism, SupervisorView
from k8slite.lab.injection.processes.pods.delegate import PodFaults
from k8slite.lab.injection.processes.process_faults import ProcessFaults
from k8slite.lab.targets.notation import parse_target


class NodePower(Mechanism):
    """Cuts the power of a node's disks, and then kills it: a kill alone would sync emptyDirs."""

    def __init__(self, cluster: SupervisorView, pods: PodFaults, processes: ProcessFaults) -> None:
        self._cluster, self._pods, self._processes = cluster, pods, processes
        self._of_pods: dict[int, Evidence] = {}

    async def begin(self, active: Active) -> None:
        try:
            async with self._processes.silenced(active.hit.nodes):
                await self._cut_power(active)
        finally:
            await self._processes.settle()  # which reconnects the nodes after a refusal

    async def _cut_power(self, active: Active) -> None:
        # Without the prefix, a name such as control-plane-1 would not stand for a node.
        nodes = parse_target([f"host:{node}" for node in active.hit.nodes])
        running = [child for child in active.held.values() if child.alive and not child.paused]
        for child in running:  # a machine without power reports no dead containers
            self._cluster.pause(child)
        try:
            fault = active.resolved.fault.retargeted(lambda _: nodes)
            begun = await self._pods.begin(active.id, fault, active.seed)
        except control.Refused:
            for child in running:
                self._cluster.resume(child)
            raise
        active.note(*begun.notes)
        self._of_pods[active.id] = Evidence()
        try:
            await self._processes.begin(active)
        finally:
            self._of_pods[active.id] = await self._pods.end(active.id)

    async def end(self, active: Active) -> None:
        if active.id in self._of_pods:
            active.update(evidence=await self.evidence(active))
            del self._of_pods[active.id]
            await self._processes.end(active)

    async def evidence(self, active: Active) -> Evidence:
        if active.id not in self._of_pods:
            return active.injection.evidence
        own = await self._processes.evidence(active)
        pods = self._of_pods[active.id]
        text = f"{own.text}; {pods.text}" if pods.took_effect else own.text
        return attrs.evolve(own, text=text, counters={**own.counters, **pods.counters})

    async def release(self, active: Active, components: Collection[SupervisedProcess]) -> None:
        await self._processes.release(active, components)

    def reschedule(self, active: Active) -> None:
        self._processes.reschedule(active)
