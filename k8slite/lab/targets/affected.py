"""Keeps track of the pods that a lasting fault applies to, while labels change. Pure."""

from __future__ import annotations

import functools
from collections.abc import Iterable, Sequence

import attrs

from k8slite.lab.targets.pods import PodInfo, Pods


@attrs.define
class AffectedPods:
    """The pods at one end of a fault.

    A pod that is affected stays so, whatever becomes of its labels. Another one is added only if
    it has had the labels of a target since it was first seen, as a replacement has. So a fault on
    `role=primary` does not move to the pod that takes over.
    """

    targets: tuple[Pods, ...]
    names: dict[str, str] = attrs.field(factory=dict)
    """NAMESPACE/NAME of each pod that was affected, by uid, in the order in which that began."""
    initial: int = 0
    """How many of `names` were affected when the fault began."""
    possible: dict[str, list[int]] = attrs.field(factory=dict)
    """For each other pod that was seen, the indexes of the targets that it may match later."""

    @classmethod
    def at_start(cls, targets: Sequence[Pods], pods: Iterable[PodInfo]) -> AffectedPods:
        """The state of a fault that begins in a cluster with these pods."""
        affected = cls(tuple(targets))
        affected.initial = len(affected.among(pods))
        return affected

    def includes(self, pod: PodInfo) -> bool:
        """Whether the fault applies to a pod. This remembers what the pod looks like now."""
        if pod.uid not in self.names:
            indexes = self.possible.get(pod.uid, range(len(self.targets)))
            left = [i for i in indexes if _lasting(self.targets[i], bool(pod.node)).matches(pod)]
            self.possible[pod.uid] = left
            if pod.node and not pod.has_ended and any(self.targets[i].matches(pod) for i in left):
                self.names[pod.uid] = pod.key
        return pod.uid in self.names

    def among(self, pods: Iterable[PodInfo]) -> list[PodInfo]:
        """Select the pods that the fault applies to."""
        return [pod for pod in pods if self.includes(pod)]

    def exclude(self, pod: PodInfo) -> None:
        """Prevent this pod from ever being added to the affected pods."""
        self.possible[pod.uid] = []

    def forget(self, pod: PodInfo) -> None:
        """Free the memory for a pod that was deleted. It stays in `names`."""
        self.possible.pop(pod.uid, None)

    @property
    def later(self) -> list[str]:
        """The pods that were added after the fault began."""
        return list(self.names.values())[self.initial :]


@functools.lru_cache(maxsize=256)
def _lasting(target: Pods, has_node: bool) -> Pods:
    """A target without the conditions that a pod comes to meet by starting."""
    target = attrs.evolve(target, phases=(), fields="")
    return target if has_node else attrs.evolve(target, nodes=(), node_labels="")
