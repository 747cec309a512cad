"""NodeAffinity (pure): node selectors and node affinity of the pod and of the profile."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from k8slite.api.helpers.node_affinity import REQUIRED, allows, matches_term, required_terms
from k8slite.api.meta import Obj, labels, name
from k8slite.scheduler.cache.node_info import NodeInfo
from k8slite.scheduler.cache.pod_info import PodInfo
from k8slite.scheduler.cache.snapshot import Snapshot
from k8slite.scheduler.framework import (
    SKIP,
    Handle,
    InvalidArgs,
    PreFilterResult,
    Rejection,
    scale_to_max,
)
from k8slite.scheduler.hints import NODE, Action, Change, QueueingHint, becomes

NO_MATCH = Rejection(("node(s) didn't match Pod's node affinity/selector",))
NOT_ENFORCED = Rejection(("node(s) didn't match scheduler-enforced node affinity",))
CONFLICT = Rejection(("pod affinity terms conflict",))
PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"


def matches_required(pod: PodInfo, node: NodeInfo) -> bool:
    """Return whether the node selector and one of the required terms match."""
    return allows(pod.pod["spec"], node.labels, node.name)


def has_node_constraints(pod: PodInfo) -> bool:
    """Return whether the pod restricts its nodes."""
    return bool(pod.node_selector) or required_terms(pod.pod["spec"]) is not None


class NodeAffinity:
    """Filters and scores nodes by node selector and node affinity.

    The `addedAffinity` argument is a NodeAffinity that applies to all pods of the profile.
    """

    name = "NodeAffinity"
    local = True

    def __init__(self, args: Mapping[str, Any], handle: Handle) -> None:
        added = args.get("addedAffinity") or {}
        if not isinstance(added, Mapping):
            raise InvalidArgs("addedAffinity: must be an object")
        required = added.get(REQUIRED)
        self._enforced = required and required.get("nodeSelectorTerms")
        self._preferred: Sequence[Obj] = added.get(PREFERRED) or ()
        self.wakes = (QueueingHint(NODE, Action.ADD | Action.LABELS, self._hint),)

    def _allowed(self, own_labels: Mapping[str, str], own: str) -> bool:
        terms = self._enforced
        return not terms or any(matches_term(term, own_labels, own) for term in terms)

    def pre_filter(self, pod: PodInfo, snapshot: Snapshot) -> Any:
        if not has_node_constraints(pod):
            return True if self._enforced else SKIP
        named = named_nodes(required_terms(pod.pod["spec"]))
        if named is None:
            return True
        return PreFilterResult(named, True) if named else CONFLICT

    def filter(self, state: Any, pod: PodInfo, node: NodeInfo) -> Rejection | None:
        if not self._allowed(node.labels, node.name):
            return NOT_ENFORCED
        return None if matches_required(pod, node) else NO_MATCH

    def concerns(self, pod: PodInfo, snapshot: Snapshot) -> bool:
        return bool(self._preferred or (pod.affinity.get("nodeAffinity") or {}).get(PREFERRED))

    def pre_score(self, pod: PodInfo, snapshot: Snapshot, nodes: Sequence[NodeInfo]) -> Any:
        affinity = pod.affinity.get("nodeAffinity") or {}
        return [*(affinity.get(PREFERRED) or ()), *self._preferred] or SKIP

    def score(self, state: Sequence[Obj], pod: PodInfo, node: NodeInfo) -> int:
        """Return the sum of the weights of matching preferred terms."""
        return sum(
            preferred["weight"]
            for preferred in state
            if matches_term(preferred["preference"], node.labels, node.name)
        )

    def normalize(self, scores: list[int]) -> list[int]:
        return scale_to_max(scores)

    def _hint(self, pod: PodInfo, change: Change) -> bool:
        return becomes(change, lambda node: self._suits(pod, node))

    def _suits(self, pod: PodInfo, node: Obj) -> bool:
        here = labels(node)
        return self._allowed(here, name(node)) and allows(pod.pod["spec"], here, name(node))


def named_nodes(terms: Sequence[Obj] | None) -> dict[str, None] | None:
    """Return the nodes that the terms name by field, as for DaemonSets, or None if they
    name none.
    """
    if not terms:
        return None
    found: dict[str, None] = {}
    for term in terms:
        names: dict[str, None] | None = None
        for each in term.get("matchFields") or ():
            if each["key"] == "metadata.name" and each["operator"] == "In":
                values = dict.fromkeys(each["values"])
                names = values if names is None else {n: None for n in names if n in values}
        if names is None:
            return None
        found |= names
    return found
