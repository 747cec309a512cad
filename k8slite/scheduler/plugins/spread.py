"""PodTopologySpread (pure): spreads pods across topology domains.

A pod's own constraints apply. Pods without any get the default constraints of the profile, for the
pods of the same controller or of the Services that select the pod.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from operator import add
from typing import Any

from attrs import frozen

from k8slite.api.meta import Obj, controller_of, labels, namespace
from k8slite.api.selectors import LabelSelector
from k8slite.scheduler.cache.counters import Counters, NodeFilter, PodCount
from k8slite.scheduler.cache.node_info import NodeInfo
from k8slite.scheduler.cache.pod_info import PodInfo
from k8slite.scheduler.cache.snapshot import Snapshot
from k8slite.scheduler.cache.terms import Choice
from k8slite.scheduler.framework import SCORE_MAX, SKIP, Handle, InvalidArgs, Rejection
from k8slite.scheduler.hints import (
    ASSIGNED_POD,
    NODE,
    UNSCHEDULED_POD,
    Action,
    Change,
    QueueingHint,
)
from k8slite.scheduler.plugins.node_affinity import has_node_constraints, matches_required
from k8slite.scheduler.plugins.taints import KEEPS_AWAY, first_untolerated

SKEWED = Rejection(("node(s) didn't match pod topology spread constraints",), resolvable=True)
NO_LABEL = Rejection(
    ("node(s) didn't match pod topology spread constraints (missing required label)",)
)
HOSTNAME = "kubernetes.io/hostname"
ZONE = "topology.kubernetes.io/zone"
HARD, SOFT = "DoNotSchedule", "ScheduleAnyway"
SYSTEM_DEFAULTS: tuple[Obj, ...] = (
    {"topologyKey": HOSTNAME, "whenUnsatisfiable": SOFT, "maxSkew": 3},
    {"topologyKey": ZONE, "whenUnsatisfiable": SOFT, "maxSkew": 5},
)
SPREADABLE = ("ReplicaSet", "ReplicationController", "StatefulSet")
"""Controllers to whose pods the default constraints apply."""


@frozen
class Constraint:
    """A soft constraint, and the number of matching pods in each domain."""

    topology_key: str
    offset: int
    counts: Mapping[str, int]
    weight: float
    """The weight of a pod in a domain, which increases with the number of domains."""
    everywhere: bool
    """Whether all nodes have the label."""


class TopologySpread:
    """Enforces DoNotSchedule constraints, and prefers emptier domains for ScheduleAnyway.

    Args: `defaultingType` System (the default) or List, and `defaultConstraints` for List.
    """

    name = "PodTopologySpread"

    def __init__(self, args: Mapping[str, Any], handle: Handle) -> None:
        kind = args.get("defaultingType") or "System"
        given: Sequence[Obj] = args.get("defaultConstraints") or ()
        if kind not in ("System", "List"):
            raise InvalidArgs(f"defaultingType: {kind!r} is neither System nor List")
        if kind == "System" and given:
            raise InvalidArgs("defaultConstraints: only with defaultingType List")
        if any(each.get("labelSelector") for each in given):
            raise InvalidArgs("defaultConstraints: constraint must not define a selector")
        self._system = kind == "System"
        self._defaults = SYSTEM_DEFAULTS if self._system else tuple(given)
        self._counters = handle.snapshot.counters
        self.wakes = (
            QueueingHint(ASSIGNED_POD, Action.ADD | Action.DELETE | Action.LABELS, self._on_pod),
            QueueingHint(
                NODE, Action.ADD | Action.LABELS | Action.TAINTS | Action.DELETE, self._on_node
            ),
            QueueingHint(UNSCHEDULED_POD, Action.LABELS, self._on_pod),
            QueueingHint(UNSCHEDULED_POD, Action.TOLERATIONS, self._on_tolerations),
        )

    def pre_filter(self, pod: PodInfo, snapshot: Snapshot) -> Any:
        rules = self._rules(pod, HARD, snapshot.counters)
        keys = tuple(rule["topologyKey"] for rule, _ in rules)
        return [hard(rule, choice, keys, pod, snapshot) for rule, choice in rules] or SKIP

    def filter(
        self, state: Sequence[tuple[str, Mapping[str, int], int]], pod: PodInfo, node: NodeInfo
    ) -> Rejection | None:
        labels = node.labels
        for topology_key, counts, most in state:
            domain = labels.get(topology_key)
            if domain is None:
                return NO_LABEL
            # Domains that are not counted, as the pod cannot go there, have no pods.
            if counts.get(domain, 0) > most:
                return SKEWED
        return None

    def concerns(self, pod: PodInfo, snapshot: Snapshot) -> bool:
        return bool(self._rules(pod, SOFT, snapshot.counters))

    def pre_score(self, pod: PodInfo, snapshot: Snapshot, nodes: Sequence[NodeInfo]) -> Any:
        """Return the constraints, and whether nodes must have the labels of all of them."""
        rules = self._rules(pod, SOFT, snapshot.counters)
        if not rules:
            return SKIP
        every = bool(pod.spread) or not self._system
        keys = tuple(rule["topologyKey"] for rule, _ in rules)
        counts = [
            counts_of(rule, choice, keys if every else (rule["topologyKey"],), pod, snapshot)
            for rule, choice in rules
        ]
        taking_part = nodes
        if every and not all(count.everywhere for count in counts):
            taking_part = [n for n in nodes if all(k in n.labels for k in keys)]
        found = []
        for (rule, _), count in zip(rules, counts, strict=True):
            key = rule["topologyKey"]
            size = len(taking_part)
            if key != HOSTNAME:
                size = len({node.labels.get(key, "") for node in taking_part})
            offset = rule.get("maxSkew", 1) - 1
            weight = math.log(size + 2)
            found.append(Constraint(key, offset, count.places, weight, count.everywhere))
        return found, every

    def score(self, state: tuple[list[Constraint], bool], pod: PodInfo, node: NodeInfo) -> int:
        """Return the weighted number of matching pods; lower is better.

        Negative: a label is missing.
        """
        constraints, every = state
        total = 0.0
        for one in constraints:
            domain = node.labels.get(one.topology_key)
            if domain is not None:
                total += one.counts.get(domain, 0) * one.weight + one.offset
            elif every:
                return -1
        return round(total)

    def score_all(
        self, state: tuple[list[Constraint], bool], pod: PodInfo, nodes: Sequence[NodeInfo]
    ) -> list[int]:
        if not all(one.everywhere for one in state[0]):
            return [self.score(state, pod, node) for node in nodes]
        every = [node.labels for node in nodes]
        totals: list[float] = [0.0] * len(nodes)
        for one in state[0]:
            key, found, weight, offset = one.topology_key, one.counts.get, one.weight, one.offset
            if key == HOSTNAME:
                more = [found(labels[key], 0) * weight + offset for labels in every]
            else:  # few domains
                weighed = {domain: n * weight + offset for domain, n in one.counts.items()}
                more = [weighed.get(labels[key], offset) for labels in every]
            totals = [*map(add, totals, more)]
        return [*map(round, totals)]

    def normalize(self, scores: list[int]) -> list[int]:
        compared = [score for score in scores if score >= 0]
        low, high = min(compared, default=0), max(compared, default=0)
        if high == 0:
            return [SCORE_MAX if score >= 0 else 0 for score in scores]
        return [SCORE_MAX * (high + low - s) // high if s >= 0 else 0 for s in scores]

    def _rules(self, pod: PodInfo, effect: str, counters: Counters) -> list[tuple[Obj, Choice]]:
        """Return the constraints with this effect, each with the selection of pods to count."""
        if pod.spread:
            return [each for each in pod.constraints if each[0]["whenUnsatisfiable"] == effect]
        rules = [rule for rule in self._defaults if rule["whenUnsatisfiable"] == effect]
        choice = default_choice(pod, counters) if rules else None
        return [] if choice is None else [(rule, choice) for rule in rules]

    def _on_pod(self, pod: PodInfo, change: Change) -> bool:
        """Return whether the number of pods that a constraint counts may have changed."""
        return any(
            _counts(choice, change.old) != _counts(choice, change.new)
            for _, choice in self._rules(pod, HARD, self._counters)
        )

    def _on_tolerations(self, pod: PodInfo, change: Change) -> bool:
        """Return whether other nodes may participate than before."""
        rules = self._rules(pod, HARD, self._counters)
        return any(rule.get("nodeTaintsPolicy") == "Honor" for rule, _ in rules)

    def _on_node(self, pod: PodInfo, change: Change) -> bool:
        """Return whether a node was added or deleted, or its domain or taints have changed."""
        keys = [rule["topologyKey"] for rule, _ in self._rules(pod, HARD, self._counters)]
        before = _places(keys, change.old)
        now = _places(keys, change.new)
        return before != now or (now is not None and Action.TAINTS in change.action)


def _counts(choice: Choice, other: Obj | None) -> bool:
    """Return whether the pod is counted.

    Terminating pods are included, since they were counted before.
    """
    if other is None:
        return False
    if choice.owner:
        owner = controller_of(other)
        return owner is not None and owner["uid"] == choice.owner
    return namespace(other) in choice.namespaces and choice.selector.matches(labels(other))


def _places(keys: Sequence[str], node: Obj | None) -> list[str] | None:
    """Return the domains of a node for all keys, or None if it lacks a label or does not exist."""
    here = {} if node is None else labels(node)
    return [here[key] for key in keys] if all(key in here for key in keys) else None


def default_choice(pod: PodInfo, counters: Counters) -> Choice | None:
    """Return the pods of the same controller, or of Services that select the pod; None if there are
    none.
    """
    if pod.owner and pod.owner_kind in SPREADABLE:
        return Choice(LabelSelector(), owner=pod.owner, living=True)
    requirements = [
        requirement
        for selector in counters.services_of(pod)
        for requirement in selector.requirements
    ]
    if not requirements:
        return None
    merged = LabelSelector(tuple(dict.fromkeys(requirements)))
    return Choice(merged, (pod.namespace,), living=True)


def hard(
    rule: Obj, choice: Choice, keys: tuple[str, ...], pod: PodInfo, snapshot: Snapshot
) -> tuple[str, Mapping[str, int], int]:
    """Return a hard constraint: its topology key, matching pods by domain, and the highest count at
    which a domain accepts one more.
    """
    count = counts_of(rule, choice, keys, pod, snapshot)
    least = count.least
    if len(count.places) < (rule.get("minDomains") or 1):
        least = 0
    most = least + rule.get("maxSkew", 1) - snapshot.counters.matches(choice, pod)
    return rule["topologyKey"], count.places, most


def counts_of(
    rule: Obj, choice: Choice, keys: tuple[str, ...], pod: PodInfo, snapshot: Snapshot
) -> PodCount:
    """Return the matching pods by domain, on nodes that have all labels and are possible for the
    pod.
    """
    key = rule["topologyKey"]
    affinity = rule.get("nodeAffinityPolicy", "Honor") == "Honor" and has_node_constraints(pod)
    taints = rule.get("nodeTaintsPolicy", "Ignore") == "Honor"
    partly = len(keys) > 1 and not snapshot.counters.all_labelled(keys, snapshot.nodes)
    if not affinity and not taints and not partly:
        return snapshot.count(key, choice)

    def takes_part(node: NodeInfo) -> bool:
        if partly and not all(k in node.labels for k in keys):
            return False
        if affinity and not matches_required(pod, node):
            return False
        return not taints or not first_untolerated(pod, node.taints, KEEPS_AWAY)

    signature = (keys if partly else (), affinity, taints, pod.chooses)
    return snapshot.count(key, choice, NodeFilter(signature, takes_part, taints))
