"""Chooses the node for one pod (pure): filter the nodes, score the rest, take the best.

There are two ways. If scores depend only on the node and the pod's shape, and all nodes have been
evaluated, the best node is known at once (`_Search.best`). If nodes must be compared with each
other (preferences, topology spread) or are not evaluated yet, a large cluster is searched only
until enough nodes fit. The search for the next pod continues where this one stopped.
"""

from __future__ import annotations

import itertools
import random
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from attrs import define, field

from k8slite.scheduler.cache.node_info import NodeInfo
from k8slite.scheduler.cache.pod_info import PodInfo
from k8slite.scheduler.cache.scores import REFUSED, UNKNOWN, Verdict
from k8slite.scheduler.cache.snapshot import Snapshot
from k8slite.scheduler.profile import FilterEntry, Profile, ScoreEntry
from k8slite.scheduler.results import SKIP, Decision, PreFilterResult, Rejection

NODES_MIN = 100
"""In smaller clusters all nodes are evaluated."""
PERCENT_MIN = 5
NO_NODES = "no nodes available to schedule pods"


@define
class Feasible:
    """The result of filtering.

    `totals` is the sum of absolute scores for each node that fits. `refused` is set if a plugin
    excludes all nodes.
    """

    nodes: list[NodeInfo] = field(factory=list)
    totals: list[int] = field(factory=list)
    rejected: dict[str, tuple[Rejection, str]] = field(factory=dict)
    """By node: the reason, and the plugin that rejected it."""
    looked_at: int = 0
    refused: Decision | None = None

    def failure(self, total: int) -> Decision:
        """Return the decision that none of `total` nodes fits."""
        if self.refused is not None:
            return self.refused
        plugins = tuple(dict.fromkeys(plugin for _, plugin in self.rejected.values()))
        resolvable = tuple(name for name, (r, _) in self.rejected.items() if r.resolvable)
        message = fit_message([r for r, _ in self.rejected.values()], total)
        return Decision("", message, plugins, self.looked_at, resolvable)


def nodes_to_find(nodes: int, percentage: int = 0) -> int:
    """Return how many feasible nodes to look for. A `percentage` of 0 means upstream's default."""
    if nodes < NODES_MIN or percentage >= 100:
        return nodes
    percent = percentage or max(PERCENT_MIN, 50 - nodes // 125)
    return max(NODES_MIN, nodes * percent // 100)


def decide(
    pod: PodInfo, snapshot: Snapshot, start: int, rng: random.Random, profile: Profile
) -> Decision:
    """Choose a node for the pod. `start` is the index of the first node to look at."""
    search = _open_search(pod, snapshot, profile)
    if isinstance(search, Feasible):
        return search.failure(len(snapshot.nodes))
    best = search.best(rng)
    if best is not None:
        return Decision(best.name)
    feasible = search.find(start)
    if not feasible.nodes:
        return feasible.failure(len(snapshot.nodes))
    return choose(pod, snapshot, feasible, rng, profile)


def find_feasible(pod: PodInfo, snapshot: Snapshot, start: int, profile: Profile) -> Feasible:
    """Return the nodes that pass all filters, or enough of them."""
    search = _open_search(pod, snapshot, profile)
    return search if isinstance(search, Feasible) else search.find(start)


def _open_search(pod: PodInfo, snapshot: Snapshot, profile: Profile) -> _Search | Feasible:
    """Start a search, or return the reason why no node can fit."""
    nodes = snapshot.nodes
    if not nodes:
        return Feasible(refused=Decision("", NO_NODES))
    active, named, refusal = _prepared(pod, snapshot, profile.filters)
    if refusal is not None:
        rejection, plugin = refusal
        message = f"0/{len(nodes)} nodes are available: {', '.join(rejection.reasons)}."
        resolvable = tuple(node.name for node in nodes) if rejection.resolvable else ()
        return Feasible(refused=Decision("", message, (plugin,), 0, resolvable))
    return _Search(pod, snapshot, profile, active, named)


Active = list[tuple[FilterEntry, Any]]


class _Search:
    """The search for one pod's node.

    Results that depend only on the pod's shape and a node are cached: equal pods share them, and
    only changed nodes are evaluated again.
    """

    def __init__(
        self,
        pod: PodInfo,
        snapshot: Snapshot,
        profile: Profile,
        active: Active,
        named: Mapping[str, None] | None,
    ) -> None:
        self._pod = pod
        self._snapshot = snapshot
        self._profile = profile
        self._named = named
        self._local = [(entry, state) for entry, state in active if entry.local]
        self._others = [(e.plugin.filter, state, e.name) for e, state in active if not e.local]
        self._absolute = [entry for entry in profile.scores if entry.absolute]
        self._memo = snapshot.memo((profile, pod.shape), self._look_at)

    def best(self, rng: random.Random) -> NodeInfo | None:
        """Return the best node, if it is known without comparing nodes.

        Then only better and equal ones are evaluated.
        """
        pod, memo, scores = self._pod, self._memo, self._profile.scores
        if memo.unknown or self._named is not None or pod.nominated or not scores:
            return None
        if any(entry.concerns(pod, self._snapshot) for entry in scores if not entry.absolute):
            return None
        for i in memo.ranking.best_first(rng):
            node = memo.nodes[i]
            if self._objection(node) is None:
                return node
        return None

    def find(self, start: int) -> Feasible:
        """Return the nodes that fit, starting at this index, until there are enough."""
        snapshot, named, nodes = self._snapshot, self._named, self._memo.nodes
        if self._pod.nominated:  # preemption has made room there
            promised = snapshot.node(self._pod.nominated)
            if promised is not None and (named is None or promised.name in named):
                found = self._look_through((snapshot.index_of(promised),), 1)
                if found.nodes:
                    return found
        if named is not None:
            there = [snapshot.index_of(n) for own in named if (n := snapshot.node(own)) is not None]
            return self._look_through(there, len(there))
        start %= len(nodes)
        profile = self._profile
        enough = nodes_to_find(len(nodes), profile.percentage) if profile.scores else 1
        memo = self._memo
        if not (memo.unknown or memo.refusals or self._others or snapshot.has_promises):
            last = start + enough  # no plugin rejects any node
            around = slice(start, last), slice(0, max(0, last - len(nodes)))
            return Feasible(
                [node for part in around for node in nodes[part]],
                [total for part in around for total in memo.totals[part]],
                looked_at=enough,
            )
        order = itertools.chain(range(start, len(nodes)), range(start))
        return self._look_through(order, enough)

    def _look_through(self, indexes: Iterable[int], enough: int) -> Feasible:
        """Evaluate these nodes in order, until enough of them fit."""
        found = Feasible()
        memo, totals, nodes = self._memo, self._memo.totals, self._memo.nodes
        passing, passing_totals = found.nodes, found.totals
        objection = self._objection if self._others or self._snapshot.has_promises else None
        refused: list[int] = []
        looked_at = 0
        for i in indexes:
            looked_at += 1
            total = totals[i]
            if total == UNKNOWN:
                total = memo.learn(i, self._look_at)
            if total == REFUSED:
                refused.append(i)
                continue
            node = nodes[i]
            if objection is not None:
                verdict = objection(node)
                if verdict is not None:
                    found.rejected[node.name] = verdict
                    continue
            passing.append(node)
            passing_totals.append(total)
            if len(passing) >= enough:
                break
        found.looked_at = looked_at
        if not passing:  # only needed if no node fits
            found.rejected |= {nodes[i].name: memo.refusals[i] for i in refused}
        return found

    def _look_at(self, node: NodeInfo) -> tuple[Verdict | None, int]:
        """Run the cacheable checks, which depend only on the pod's shape and the node."""
        verdict = _first_rejection(self._local, self._pod, node)
        if verdict is not None:
            return verdict, 0
        total = 0
        for entry in self._absolute:
            state = None
            if entry.prepares:
                state = entry.plugin.pre_score(self._pod, self._snapshot, (node,))
            if state is not SKIP:
                total += entry.weight * entry.plugin.score(state, self._pod, node)
        return None, max(0, total)

    def _objection(self, node: NodeInfo) -> Verdict | None:
        """Run the uncached filters, which depend on other pods and on nominated pods."""
        for passes_filter, state, plugin in self._others:
            rejection = passes_filter(state, self._pod, node)
            if rejection is not None:
                return rejection, plugin
        ahead = self._snapshot.ahead_of(self._pod, node.name)
        if not ahead:
            return None
        with self._snapshot.with_pods(node, ahead):  # does it still fit with these pods?
            return first_rejection(self._pod, self._snapshot, node, self._profile)


def obstacle(
    pod: PodInfo, snapshot: Snapshot, node: NodeInfo, profile: Profile
) -> Rejection | None:
    """Return why the pod does not fit on the node now, or None."""
    verdict = None
    ahead = snapshot.ahead_of(pod, node.name)
    if ahead:
        with snapshot.with_pods(node, ahead):
            verdict = first_rejection(pod, snapshot, node, profile)
    verdict = verdict or first_rejection(pod, snapshot, node, profile)
    return None if verdict is None else verdict[0]


def first_rejection(
    pod: PodInfo, snapshot: Snapshot, node: NodeInfo, profile: Profile
) -> Verdict | None:
    """Return the first filter that rejects the node, without using the cache."""
    active, named, refusal = _prepared(pod, snapshot, profile.filters)
    if refusal is not None:
        return refusal
    if named is not None and node.name not in named:
        return Rejection(("node is filtered out by the prefilter result",)), ""
    return _first_rejection(active, pod, node)


def _prepared(
    pod: PodInfo, snapshot: Snapshot, entries: Sequence[FilterEntry]
) -> tuple[Active, Mapping[str, None] | None, Verdict | None]:
    """Return the filters that are relevant for the pod with their states, the only possible nodes
    if a filter names them, and the rejection if no node is possible.
    """
    active: Active = []
    named: dict[str, None] | None = None
    naming: list[str] = []
    for entry in entries:
        state = entry.plugin.pre_filter(pod, snapshot) if entry.prepares else None
        if state is SKIP:
            continue
        if isinstance(state, Rejection):
            return active, named, (state, entry.name)
        if isinstance(state, PreFilterResult):
            naming.append(entry.name)
            allowed = dict.fromkeys(state.nodes)
            named = allowed if named is None else {n: None for n in named if n in allowed}
            if not named:
                told = f"node(s) didn't satisfy plugin(s) [{' '.join(naming)}] simultaneously"
                return active, named, (Rejection((told,)), entry.name)
            state = state.state
        if entry.filters:
            active.append((entry, state))
    return active, named, None


def _first_rejection(active: Active, pod: PodInfo, node: NodeInfo) -> Verdict | None:
    for entry, state in active:
        rejection: Rejection | None = entry.plugin.filter(state, pod, node)
        if rejection is not None:
            return rejection, entry.name
    return None


def choose(
    pod: PodInfo,
    snapshot: Snapshot,
    feasible: Feasible,
    rng: random.Random,
    profile: Profile,
    more: Mapping[str, int] | None = None,
) -> Decision:
    """Return the best of the nodes that fit. `more` holds scores that extenders add."""
    nodes = feasible.nodes
    if len(nodes) == 1:
        return Decision(nodes[0].name, looked_at=feasible.looked_at)
    totals = [*feasible.totals]
    for entry in profile.scores:
        if not entry.absolute:
            _add_scores(entry, pod, snapshot, nodes, totals)
    for i, node in enumerate(nodes if more else ()):
        totals[i] += (more or {}).get(node.name, 0)
    best = max(totals)
    winners = [node.name for node, total in zip(nodes, totals, strict=True) if total == best]
    winner = winners[0] if len(winners) == 1 else rng.choice(winners)
    return Decision(winner, looked_at=feasible.looked_at)


def _add_scores(
    entry: ScoreEntry,
    pod: PodInfo,
    snapshot: Snapshot,
    nodes: Sequence[NodeInfo],
    totals: list[int],
) -> None:
    plugin, weight = entry.plugin, entry.weight
    state = plugin.pre_score(pod, snapshot, nodes) if entry.prepares else None
    if state is SKIP:
        return
    if entry.scores_all:
        scores = plugin.score_all(state, pod, nodes)
    else:
        scores = [plugin.score(state, pod, node) for node in nodes]
    if entry.normalizes:
        scores = plugin.normalize(scores)
    totals[:] = [total + weight * score for total, score in zip(totals, scores, strict=True)]


def fit_message(rejections: Iterable[Rejection], total: int) -> str:
    """Return the message of kube-scheduler: `0/2 nodes are available: 1 Insufficient cpu, ...`"""
    counts: dict[str, int] = {}
    for rejection in rejections:
        for reason in rejection.reasons:
            counts[reason] = counts.get(reason, 0) + 1
    told = ", ".join(sorted(f"{count} {reason}" for reason, count in counts.items()))
    return f"0/{total} nodes are available:{f' {told}.' if told else ''}"
