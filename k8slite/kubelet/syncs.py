"""Does what Kubernetes' kubelet does at each sync of a pod, beside managing its containers.

It syncs a pod when the pod's spec, labels or annotations change, when a container starts or exits,
when a probe's result changes, and otherwise about once a minute. Each sync refreshes the volumes,
and probes the readiness of containers that are not ready.
"""

from __future__ import annotations

from k8slite.api.meta import Obj
from k8slite.kubelet.containers.pod_volumes import PodVolumes
from k8slite.kubelet.context import Context
from k8slite.kubelet.pods import Observed
from k8slite.kubelet.probes.manager import ProbeManager


class PodSyncs:
    """Finds the syncs of one pod. Its worker also wakes for other reasons, such as its status."""

    def __init__(self, context: Context, volumes: PodVolumes) -> None:
        self._context = context
        self._volumes = volumes
        self._state: object = None
        self._synced_at = 0.0

    async def settle(self, pod: Obj, observed: Observed, probes: ProbeManager) -> None:
        """Call this when the pod needs no more actions."""
        metadata = pod["metadata"]
        state = (
            [metadata.get(field) for field in ("generation", "labels", "annotations")],
            [(container.id, container.state) for container in observed.containers],
            probes.health(),
            probes.ready(),
        )
        now = self._context.host.now()
        resync = self._context.config.timings.resync
        is_sync = state != self._state or now >= self._synced_at + resync
        if is_sync:
            self._state = state
            self._synced_at = now
            probes.probe_unready()
        if observed.sandbox is None:
            return
        if self._volumes.are_due():
            await self._volumes.renew(pod, observed.sandbox.ip)
        elif is_sync:
            await self._volumes.renew_objects(pod, observed.sandbox.ip)
