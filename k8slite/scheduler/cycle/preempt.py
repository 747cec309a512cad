"""Preemption (pure): which pods to delete to make room for one with higher priority.

Considers only nodes where deletions can help, and in large clusters only some of them. On each, all
pods with lower priority are removed tentatively. Then as many as possible are restored: first those
protected by disruption budgets, then by priority. The best node is the one with the fewest budget
violations, then with the least important, the fewest, and the youngest victims.
"""

from __future__ import annotations

import random
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from k8slite.api.meta import Obj, get_condition, labels, name, namespace, parse_time
from k8slite.api.selectors import from_object
from k8slite.scheduler.cache.node_info import NodeInfo
from k8slite.scheduler.cache.pod_info import PodInfo
from k8slite.scheduler.cache.snapshot import Snapshot
from k8slite.scheduler.cycle.decide import fit_message, obstacle
from k8slite.scheduler.profile import Profile
from k8slite.scheduler.results import Rejection

NOT_HELPFUL = "Preemption is not helpful for scheduling"
NO_VICTIMS = Rejection(("No preemption victims found for incoming pod",))
PERCENT_MIN = 10
CANDIDATES_MIN = 100
PRIORITY_OFFSET = 2**31
"""Makes every priority positive, so that additional victims always increase the cost."""


class Candidate(NamedTuple):
    """A node, its victims, and the number of budget violations."""

    node: str
    victims: tuple[PodInfo, ...]
    violations: int


def not_eligible(pod: PodInfo, snapshot: Snapshot, resolvable: Sequence[str]) -> str:
    """Return why the pod may not preempt others now, or "" if it may."""
    if pod.pod["spec"].get("preemptionPolicy") == "Never":
        return "not eligible due to preemptionPolicy=Never."
    node = snapshot.node(pod.nominated) if pod.nominated in resolvable else None
    for other in node.pods.values() if node is not None else ():
        if other.priority < pod.priority and other.stopping and _preempted(other.pod):
            return "not eligible due to a terminating pod on the nominated node."
    return ""


def _preempted(pod: Obj) -> bool:
    condition = get_condition(pod, "DisruptionTarget") or {}
    return condition.get("status") == "True" and condition.get("reason") == "PreemptionByScheduler"


def candidates(
    pod: PodInfo,
    snapshot: Snapshot,
    resolvable: Sequence[str],
    profile: Profile,
    rng: random.Random,
    *,
    percent: int = PERCENT_MIN,
    least: int = CANDIDATES_MIN,
) -> tuple[list[Candidate], list[Rejection]]:
    """Return the nodes where deletions help, and the reasons why they do not on others.

    Stops after `percent` of the nodes, but not before `least`. The snapshot is changed temporarily
    and restored on return.
    """
    useless: list[Rejection] = []
    if not resolvable:
        return [], useless
    enough = min(len(resolvable), max(least, len(resolvable) * percent // 100))
    offset = rng.randrange(len(resolvable)) if enough < len(resolvable) else 0
    found: list[Candidate] = []
    for i in range(len(resolvable)):
        node = snapshot.node(resolvable[(offset + i) % len(resolvable)])
        if node is None:
            continue
        candidate = _on_node(pod, snapshot, node, profile)
        if isinstance(candidate, Rejection):
            useless.append(candidate)
            continue
        found.append(candidate)
        if len(found) >= enough and any(not each.violations for each in found):
            break
    return found, useless


def cheapest(found: Sequence[Candidate]) -> Candidate | None:
    """Return the candidate with the lowest cost; the first one if there are several."""
    return min(found, key=_cost, default=None)


def _cost(candidate: Candidate) -> tuple[float, ...]:
    victims = candidate.victims
    if not victims:
        return (-1.0,)
    highest = max(victim.priority for victim in victims)
    started = min(start_of(victim) for victim in victims if victim.priority == highest)
    total = sum(victim.priority + PRIORITY_OFFSET for victim in victims)
    return (candidate.violations, highest, total, len(victims), -started)


def useless_message(snapshot: Snapshot, useless: Sequence[Rejection]) -> str:
    """Return the message if preemption does not help anywhere: the reasons from `candidates`, and
    "not helpful" for all other nodes.
    """
    total = len(snapshot.nodes)
    others = [Rejection((NOT_HELPFUL,))] * (total - len(useless))
    return fit_message([*useless, *others], total)


def start_of(pod: PodInfo) -> float:
    """Return the start time. Pods that have not started count as the youngest."""
    told = (pod.pod.get("status") or {}).get("startTime")
    return parse_time(told) if told else float(2**40)


def _on_node(
    pod: PodInfo, snapshot: Snapshot, node: NodeInfo, profile: Profile
) -> Candidate | Rejection:
    """Return the victims on this node, or why the pod does not fit even without them."""
    lesser = [p for p in node.pods.values() if p.priority < pod.priority]
    if not lesser:
        return NO_VICTIMS
    for one in lesser:
        node.remove_pod(one)
    victims: list[PodInfo] = []
    violations = 0
    try:
        left = obstacle(pod, snapshot, node, profile)
        if left is not None:
            return left
        lesser.sort(key=lambda p: (-p.priority, start_of(p), p.key))
        protected = violating(lesser, snapshot.budgets.values())
        for one in [*protected, *(p for p in lesser if p not in protected)]:
            node.add_pod(one)
            if obstacle(pod, snapshot, node, profile) is not None:
                node.remove_pod(one)
                victims.append(one)
                violations += one in protected
    finally:
        for one in lesser:
            if one.uid not in node.pods:
                node.add_pod(one)
    return Candidate(node.name, tuple(victims), violations)


def violating(pods: Sequence[PodInfo], budgets: Iterable[Obj]) -> list[PodInfo]:
    """Return the pods whose eviction, in this order, would violate a budget."""
    allowed = [
        (budget, (budget.get("status") or {}).get("disruptionsAllowed", 0)) for budget in budgets
    ]
    left = [number for _, number in allowed]
    found = []
    for pod in pods:
        violates = False
        for i, (budget, _) in enumerate(allowed):
            if namespace(budget) != pod.namespace or not pod.labels:
                continue
            selector = budget["spec"].get("selector")
            if not selector or not from_object(selector).matches(labels(pod.pod)):
                continue
            if name(pod.pod) in ((budget.get("status") or {}).get("disruptedPods") or {}):
                continue  # its eviction is already counted
            left[i] -= 1
            violates = violates or left[i] < 0
        if violates:
            found.append(pod)
    return found
