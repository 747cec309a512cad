"""The set of a node's pod workers, as the rest of the kubelet sees it."""

from __future__ import annotations

import attrs

from k8slite.api.meta import Obj
from k8slite.kubelet.eviction.ranking import Verdict
from k8slite.kubelet.node.allocations import Allocation
from k8slite.kubelet.pods import TERMINAL, phase
from k8slite.kubelet.worker import PodWorker


@attrs.frozen
class PodWorkers:
    by_uid: dict[str, PodWorker] = attrs.field(factory=dict)
    """Only `Kubelet` adds and removes workers."""

    def pods(self) -> list[Obj]:
        """Return the pods of this node, as in the API."""
        return [worker.pod for worker in self.by_uid.values()]

    def allocations(self) -> list[Allocation]:
        """Return the shares of the pods that occupy this node."""
        return [
            worker.allocation()
            for worker in self.by_uid.values()
            if not worker.is_removed and phase(worker.pod) not in TERMINAL
        ]

    def evict(self, pod: Obj, verdict: Verdict) -> None:
        """Stop a pod at once, with phase Failed."""
        worker = self.by_uid.get(pod["metadata"]["uid"])
        if worker is not None:
            worker.evict(*verdict)
