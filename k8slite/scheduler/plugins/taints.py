"""TaintToleration (pure): untolerated taints exclude a node or reduce its score."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from k8slite.api.helpers.taints import tolerates
from k8slite.api.meta import Obj
from k8slite.scheduler.cache.node_info import NodeInfo
from k8slite.scheduler.cache.pod_info import PodInfo
from k8slite.scheduler.cache.snapshot import Snapshot
from k8slite.scheduler.framework import SKIP, Handle, Rejection, scale_to_max
from k8slite.scheduler.hints import (
    NODE,
    UNSCHEDULED_POD,
    Action,
    Change,
    QueueingHint,
    becomes,
)

KEEPS_AWAY = ("NoSchedule", "NoExecute")
UNTOLERATED = Rejection(("node(s) had untolerated taint(s)",))


def first_untolerated(pod: PodInfo, taints: Sequence[Obj], effects: Sequence[str]) -> Obj | None:
    for taint in taints:
        if taint["effect"] in effects and not any(tolerates(t, taint) for t in pod.tolerations):
            return taint
    return None


class TaintToleration:
    name = "TaintToleration"
    local = True

    def __init__(self, args: Mapping[str, Any], handle: Handle) -> None:
        self.wakes = (
            QueueingHint(NODE, Action.ADD | Action.TAINTS, _lets_in),
            QueueingHint(UNSCHEDULED_POD, Action.TOLERATIONS),
        )

    def filter(self, state: Any, pod: PodInfo, node: NodeInfo) -> Rejection | None:
        if node.taints and first_untolerated(pod, node.taints, KEEPS_AWAY) is not None:
            return UNTOLERATED
        return None

    def concerns(self, pod: PodInfo, snapshot: Snapshot) -> bool:
        return snapshot.counters.soft_tainted > 0

    def pre_score(self, pod: PodInfo, snapshot: Snapshot, nodes: Sequence[NodeInfo]) -> Any:
        return True if snapshot.counters.soft_tainted else SKIP

    def score(self, state: Any, pod: PodInfo, node: NodeInfo) -> int:
        """Return the number of PreferNoSchedule taints that the pod does not tolerate."""
        return sum(
            not any(tolerates(t, taint) for t in pod.tolerations) for taint in node.soft_taints
        )

    def normalize(self, scores: list[int]) -> list[int]:
        return scale_to_max(scores, reverse=True)


def _lets_in(pod: PodInfo, change: Change) -> bool:
    """Return whether the node has no taints any more that exclude the pod."""

    def is_open(node: Obj) -> bool:
        taints = (node.get("spec") or {}).get("taints") or ()
        return first_untolerated(pod, taints, KEEPS_AWAY) is None

    return becomes(change, is_open)
