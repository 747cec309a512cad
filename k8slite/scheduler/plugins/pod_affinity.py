"""InterPodAffinity (pure): places pods near, or away from, other pods.

Checks the affinity and anti-affinity terms of the pod, and those of existing pods that match it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from attrs import define, evolve

from k8slite.api.meta import labels as labels_of
from k8slite.scheduler.cache.node_info import NodeInfo
from k8slite.scheduler.cache.pod_info import PodInfo, pod_info
from k8slite.scheduler.cache.snapshot import Snapshot
from k8slite.scheduler.cache.terms import Choice, Term
from k8slite.scheduler.framework import SCORE_MAX, SKIP, Handle, InvalidArgs, Rejection
from k8slite.scheduler.hints import (
    ASSIGNED_POD,
    NODE,
    UNSCHEDULED_POD,
    Action,
    Change,
    QueueingHint,
)

AFFINITY, ANTI = "podAffinity", "podAntiAffinity"
REQUIRED_WEIGHT = 1
"""The weight of required affinity terms of existing pods (kube-scheduler's default)."""
NO_COMPANY = Rejection(("node(s) didn't match pod affinity rules",))
UNWANTED_COMPANY = Rejection(("node(s) didn't match pod anti-affinity rules",), resolvable=True)
UNWANTED_HERE = Rejection(
    ("node(s) didn't satisfy existing pods anti-affinity rules",), resolvable=True
)
Places = dict[str, dict[str, int]]
"""Weights or counts by topology key and domain."""


@define
class State:
    """The result of `pre_filter` for one pod."""

    company: list[tuple[str, dict[str, int]]]
    """For each affinity term: its topology key, and matching pods by domain."""
    unwanted: list[tuple[str, dict[str, int]]]
    unwanted_by_others: Places
    first_of_its_kind: bool
    """No pod matches, but the pod matches its own terms, so it may go anywhere."""


class PodAffinity:
    """Filters and scores nodes by inter-pod affinity and anti-affinity.

    The `hardPodAffinityWeight` argument weights the required terms of existing pods.
    `ignorePreferredTermsOfExistingPods` applies to pods that have no preferred terms.
    """

    name = "InterPodAffinity"

    def __init__(self, args: Mapping[str, Any], handle: Handle) -> None:
        weight = args.get("hardPodAffinityWeight")
        self._hard_weight: int = REQUIRED_WEIGHT if weight is None else weight
        if not 0 <= self._hard_weight <= SCORE_MAX:
            raise InvalidArgs(f"hardPodAffinityWeight: {weight} is not from 0 to {SCORE_MAX}")
        self._ignores_others = bool(args.get("ignorePreferredTermsOfExistingPods"))
        self._counters = handle.snapshot.counters
        self.wakes = (
            QueueingHint(ASSIGNED_POD, Action.ADD | Action.LABELS | Action.DELETE, self._on_pod),
            QueueingHint(NODE, Action.ADD | Action.LABELS, _on_node),
            QueueingHint(UNSCHEDULED_POD, Action.LABELS),
        )

    def pre_filter(self, pod: PodInfo, snapshot: Snapshot) -> Any:
        affinity = [t for t in pod.terms if t.side == AFFINITY and not t.weight]
        anti_affinity = [t for t in pod.terms if t.side == ANTI and not t.weight]
        by_others = places_that_refuse(pod, snapshot)
        if not affinity and not anti_affinity and not by_others:
            return SKIP
        choice = all_of(affinity)
        counts = [snapshot.count(t.topology_key, choice) for t in affinity] if choice else []
        first = not any(count.total for count in counts) and all(
            snapshot.counters.matches(t.choice, pod) for t in affinity
        )
        avoided = [snapshot.count(t.topology_key, t.choice) for t in anti_affinity]
        return State(
            [(count.topology_key, count.places) for count in counts],
            [(count.topology_key, count.places) for count in avoided if count.total],
            by_others,
            first,
        )

    def filter(self, state: State, pod: PodInfo, node: NodeInfo) -> Rejection | None:
        labels = node.labels
        for key, places in state.company:
            place = labels.get(key)
            if place is None or (not places.get(place) and not state.first_of_its_kind):
                return NO_COMPANY
        for key, places in state.unwanted:
            if key in labels and places.get(labels[key]):
                return UNWANTED_COMPANY
        for key, places in state.unwanted_by_others.items():
            if labels.get(key) in places:
                return UNWANTED_HERE
        return None

    def concerns(self, pod: PodInfo, snapshot: Snapshot) -> bool:
        if any(term.weight for term in pod.terms):
            return True
        return not self._ignores_others and any(map(self._wish, snapshot.holders_selecting(pod)))

    def _wish(self, term: Term) -> int:
        """Return the weight of this term of an existing pod."""
        return term.weight or (self._hard_weight if term.side == AFFINITY else 0)

    def pre_score(self, pod: PodInfo, snapshot: Snapshot, nodes: Sequence[NodeInfo]) -> Any:
        if self._ignores_others and not any(term.weight for term in pod.terms):
            return SKIP
        weights: Places = {}
        for term in pod.terms:
            if term.weight:
                count = snapshot.count(term.topology_key, term.choice)
                _weigh(weights, term, count.places, term.weight)
        for term, places in snapshot.holders_selecting(pod).items():
            if wish := self._wish(term):
                _weigh(weights, term, places, wish)
        return [*weights.items()] or SKIP

    def score(self, state: list[tuple[str, dict[str, int]]], pod: PodInfo, node: NodeInfo) -> int:
        total = 0
        for key, places in state:
            total += places.get(node.labels.get(key, ""), 0)
        return total

    def score_all(
        self, state: list[tuple[str, dict[str, int]]], pod: PodInfo, nodes: Sequence[NodeInfo]
    ) -> list[int]:
        totals = [0] * len(nodes)
        for key, places in state:
            found = places.get
            totals = [
                total + found(node.labels.get(key, ""), 0)
                for total, node in zip(totals, nodes, strict=True)
            ]
        return totals

    def normalize(self, scores: list[int]) -> list[int]:
        low, high = min(scores, default=0), max(scores, default=0)
        if high == low:
            return [0] * len(scores)
        # Use floats like kube-scheduler, so that the same scores are equal.
        return [int(SCORE_MAX * ((score - low) / (high - low))) for score in scores]

    def _on_pod(self, pod: PodInfo, change: Change) -> bool:
        """Return whether a pod that affinity requires was added, or one that anti-affinity excludes
        was deleted.

        Also if the last matching pod was deleted, as the pod may then go anywhere.
        """
        old = None if change.old is None else pod_info(change.old)
        new = None if change.new is None else pod_info(change.new)
        wanted = all_of([t for t in pod.terms if t.side == AFFINITY and not t.weight])
        if wanted is not None:
            before = self._finds([wanted], old)
            now = self._finds([wanted], new)
            if before != now and (now or self._finds([wanted], pod)):
                return True
        if old is None:
            return False
        avoided = [t.choice for t in pod.terms if t.side == ANTI and not t.weight]
        if self._finds(avoided, old) and not self._finds(avoided, new):
            return True
        refused_by = [t.choice for t in old.terms if t.side == ANTI and not t.weight]
        return new is None and self._finds(refused_by, pod)

    def _finds(self, choices: Sequence[Choice], pod: PodInfo | None) -> bool:
        return pod is not None and any(self._counters.matches(c, pod) for c in choices)


def _on_node(pod: PodInfo, change: Change) -> bool:
    """Return whether the node's domain has changed.

    Nodes without the label satisfy anti-affinity, but not affinity.
    """
    before = {} if change.old is None else labels_of(change.old)
    now = {} if change.new is None else labels_of(change.new)
    terms = [t for t in pod.terms if not t.weight]
    for term in terms:
        was = before.get(term.topology_key)
        place = now.get(term.topology_key)
        if term.side == ANTI:
            helps = change.old is None or (was is not None and was != place)
        else:
            helps = place is not None and was != place
        if helps:
            return True
    return not terms  # terms of other pods, with unknown keys


def all_of(terms: Sequence[Term]) -> Choice | None:
    """Return a selection of pods that match all required terms at the same time."""
    if not terms:
        return None
    first, *others = (term.choice for term in terms)
    return evolve(first, also=tuple(others)) if others else first


def _weigh(weights: Places, term: Term, places: dict[str, int], wish: int) -> None:
    found = {place: wish * count for place, count in places.items() if count}
    if not found:
        return
    known = weights.setdefault(term.topology_key, {})
    for place, weight in found.items():
        known[place] = known.get(place, 0) + weight


def places_that_refuse(pod: PodInfo, snapshot: Snapshot) -> Places:
    """Return the domains with pods whose anti-affinity excludes the new pod."""
    refused: Places = {}
    for term, places in snapshot.holders_selecting(pod).items():
        if term.side == ANTI and not term.weight:
            refused.setdefault(term.topology_key, {}).update(places)
    return refused
