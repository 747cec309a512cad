"""Measures each container's usage periodically, and keeps the latest samples.

Owns the samples. A CPU rate requires two measurements, so new containers have none yet. The node's
own sample is the sum of its containers and its kubelet.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

import attrs
import trio

from k8slite.kubelet.runtime.interface import NOTHING, ContainerStatus, Runtime, Usage
from k8slite.kubelet.runtime.local.usage import of_process
from k8slite.kubelet.stats.sample import Sample
from raftkv.base.host import Host


@attrs.define
class Sampler:
    host: Host
    runtime: Runtime
    period_seconds: float
    containers: Mapping[str, Sample] = attrs.field(factory=dict)
    """Running containers, by ID."""
    node: Sample | None = None
    _spent_ns: int = 0
    _own_ns: int = 0
    agents: Callable[[], Iterable[tuple[ContainerStatus, int]]] = tuple
    """Lists the running components that are shown as system pods, each with its process ID."""
    of_agents: Mapping[str, Sample] = attrs.field(factory=dict)
    """Their samples, by container ID. They do not count toward the node's usage."""

    async def run(self) -> None:
        """Sample container usage periodically until cancelled."""
        while True:
            await self.sample()
            await trio.sleep(self.period_seconds)

    async def sample(self) -> None:
        """Take one sample of all running containers."""
        found = await self.runtime.usage()
        own = of_process() if self.runtime.features.real_processes else None
        at = self.host.now()
        before = self.containers
        self.containers = _advance(before, found, at)
        agents = {
            status.id: usage
            for status, pid in self.agents()
            if (usage := of_process(pid, proportional=False))
        }
        self.of_agents = _advance(self.of_agents, agents, at)
        self._note_node(before, own or NOTHING, at)

    def _note_node(self, before: Mapping[str, Sample], own: Usage, at: float) -> None:
        """Sum up the node's usage. CPU time never decreases, even when containers are removed."""
        for each, sample in self.containers.items():
            last = before[each].usage.cpu_ns if each in before else 0
            self._spent_ns += max(0, sample.usage.cpu_ns - last)
        self._spent_ns += max(0, own.cpu_ns - self._own_ns)
        self._own_ns = own.cpu_ns
        total = sum((sample.usage for sample in self.containers.values()), own)
        total = attrs.evolve(total, cpu_ns=self._spent_ns)
        self.node = Sample(at, total) if self.node is None else self.node.next(total, at)


def _advance(
    before: Mapping[str, Sample], found: Mapping[str, Usage], at: float
) -> dict[str, Sample]:
    return {
        each: before[each].next(usage, at) if each in before else Sample(at, usage)
        for each, usage in found.items()
    }
