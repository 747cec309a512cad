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

JITTER = 0.5
"""A period is longer by a random part up to this, so that a node's pods do not all sync at once."""


class PodSyncs:
    """Finds the syncs of one pod. Its worker also wakes for other reasons, such as its status."""

    def __init__(self, context: Context, volumes: PodVolumes) -> None:
        self._context = context
        self._volumes = volumes
        self._state: object = None
        self.due_at = 0.0
        """The time of the next periodic sync, which is counted from the end of the last sync."""

    async def settle(self, pod: Obj, observed: Observed, probes: ProbeManager) -> None:
        """Call this when the pod needs no more actions."""
        metadata = pod["metadata"]
        state = (
            [metadata.get(field) for field in ("generation", "labels", "annotations")],
            [(container.id, container.state) for container in observed.containers],
            probes.health(),
            probes.ready(),
        )
        host = self._context.host
        if state == self._state and host.now() < self.due_at:
            return
        probes.probe_unready()
        if observed.sandbox is not None:
            renew = self._volumes.renew if self._volumes.are_due() else self._volumes.renew_objects
            await renew(pod, observed.sandbox.ip)
        self._state = state
        period = self._context.config.timings.resync * (1 + JITTER * host.rng.random())
        self.due_at = host.now() + period
