"""Serves the kubelet's usage statistics: `/stats/summary`, `/metrics`, `/metrics/resource`,
`/metrics/cadvisor`, `/metrics/probes`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path

import attrs
import orjson
import trio

from k8slite.api.meta import Obj
from k8slite.kubelet.config import KubeletConfig
from k8slite.kubelet.metrics import KubeletMetrics
from k8slite.kubelet.paths import Paths
from k8slite.kubelet.runtime.interface import PodNetwork, Runtime
from k8slite.kubelet.stats.exposition import CONTENT_TYPE, cadvisor_text, resource_text
from k8slite.kubelet.stats.kubelet_metrics import kubelet_text
from k8slite.kubelet.stats.kubelet_metrics import measure as measure_volumes
from k8slite.kubelet.stats.machine import Measure, read_machine_state
from k8slite.kubelet.stats.sampler import Sampler
from k8slite.kubelet.stats.summary import (
    FileSystem,
    MachineState,
    PodContainers,
    make_summary,
    running_containers,
)
from k8slite.kubelet.stats.traffic import Traffic, traffic_of
from k8slite.kubelet.volumes.csi.volumes import mounted_claims
from raftkv.base.host import Host
from raftkv.base.http.server import Answer, Request


@attrs.frozen
class Stats:
    config: KubeletConfig
    host: Host
    runtime: Runtime
    pods: Callable[[], Sequence[Obj]]
    sampler: Sampler
    network: PodNetwork
    measure: Measure = read_machine_state
    metrics: KubeletMetrics = attrs.field(factory=KubeletMetrics)
    started_at: float = attrs.field(init=False)

    @started_at.default
    def _now(self) -> float:
        return self.host.now()

    async def answer(self, request: Request) -> Answer | None:
        """Serve a request for stats or metrics. Returns None for other paths."""
        sampler = self.sampler
        samples = {**sampler.containers, **sampler.of_agents}
        match request.path.rstrip("/"):
            case "/stats/summary":
                running = await self._running()
                summary = make_summary(
                    self.config.node_name,
                    await self._machine(),
                    sampler.node,
                    running,
                    samples,
                    self._traffic(running),
                    only_cpu_and_memory=request.query.get("only_cpu_and_memory") == "true",
                )
                return Answer(body=orjson.dumps(summary), content_type="application/json")
            case "/metrics":
                statuses = await self.runtime.list_containers()
                volumes = await trio.to_thread.run_sync(self._volumes)
                text = kubelet_text(self.config.node_name, statuses, volumes)
                text += self.metrics.registry.text()
            case "/metrics/probes":
                text = self.metrics.probes.text()
            case "/metrics/resource":
                text = resource_text(sampler.node, await self._running(), samples)
            case "/metrics/cadvisor":
                running = await self._running()
                text = cadvisor_text(running, samples, self._traffic(running))
            case _:
                return None
        return Answer(body=text.encode(), content_type=CONTENT_TYPE)

    async def _running(self) -> list[PodContainers]:
        agents = [status for status, _ in self.sampler.agents()]
        return running_containers(self.pods(), [*await self.runtime.list_containers(), *agents])

    def _traffic(self, running: list[PodContainers]) -> dict[str, Traffic]:
        own = (each.pod for each in running if not each.pod["spec"].get("hostNetwork"))
        return traffic_of(own, self.network.link_of)

    def _volumes(self) -> dict[tuple[str, str], FileSystem]:
        return measure_volumes(mounted_claims(Paths(Path(self.config.root_dir))))

    async def _machine(self) -> MachineState:
        if not self.runtime.features.real_processes:
            return MachineState(started_at=self.started_at)
        return await trio.to_thread.run_sync(self.measure, self.config.root_dir, self.started_at)
