"""The fixes that keep a replica up: more replicas, a disruption budget, a rolling update. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import count
from typing import Final

from k8slite.api.selectors import from_object
from k8slite.lab.checkers.fixes.workloads import Recorded, Workload
from k8slite.lab.journal.fixes import AddObject, Change, Fix, Target

BUDGET: Final = "PodDisruptionBudget"
ROLLING: Final = ("strategy", "rollingUpdate")


def replicate(workload: Workload, *, has_election: bool = False) -> Fix:
    """Say how to get a second replica. `has_election`: it is known to tolerate one."""
    for claim in workload.settings.claims:
        advice = f"replace the ReadWriteOnce claim {claim} with shared storage"
        return Fix(f"{advice}, and run two replicas")
    return Fix.of("run at least two replicas", _second_replica(workload, has_election))


def _second_replica(workload: Workload, has_election: bool) -> Iterator[Change]:
    own = workload.recorded
    if own is None or own.get("replicas") is None:
        return
    if own.get("volumeClaimTemplates") and not has_election:
        return  # the second pod would serve other data, unless the user sets up replication
    for autoscaler in workload.all_of("HorizontalPodAutoscaler"):
        scaled = autoscaler.get("scaleTargetRef")
        if (scaled["kind"], scaled["name"]) == (own.target.kind, own.target.name):
            yield from (_at_least_two(autoscaler, name) for name in ("minReplicas", "maxReplicas"))
            return
    yield _at_least_two(own, "replicas")


def _at_least_two(recorded: Recorded, field: str) -> Change:
    return recorded.set(field, to=max(2, recorded.get(field) or 0))


def add_budget(workload: Workload) -> Fix:
    advice = "add a PodDisruptionBudget with maxUnavailable: 1"
    own = workload.recorded
    if own is None:
        return Fix(advice)
    if any(_selects(budget, own) for budget in workload.all_of(BUDGET)):
        return Fix()  # it was added during the run
    names = (f"{own.target.name}-{number}".removesuffix("-1") for number in count(1))
    name = next(name for name in names if not workload.neighbor(BUDGET, name))
    target = Target("policy/v1", BUDGET, own.target.namespace, name)
    spec = {"maxUnavailable": 1, "selector": own.get("selector")}
    return Fix.of(advice, [AddObject(target, {"spec": spec})])


def repair_budget(workload: Workload, idle: str) -> Fix:
    """Say how to protect a workload, given a budget in its namespace that selects no pod."""
    advice = "make its selector match the pods' labels"
    if workload.recorded is None:
        return Fix(advice)
    budget = workload.neighbor(BUDGET, idle)
    if budget is None or any(_selects(budget, other) for other in workload.neighbors):
        return add_budget(workload)  # that budget belongs to a workload without replicas
    return Fix.of(advice, [budget.set("selector", to=workload.recorded.get("selector"))])


def _selects(budget: Recorded, workload: Recorded) -> bool:
    labels = workload.get("template", "metadata", "labels")
    return labels is not None and from_object(budget.get("selector")).matches(labels)


def tighten_budget(workload: Workload, name: str) -> Fix:
    return Fix.of("make the budget keep one replica", _one_disruption(workload, name))


def relax_budget(workload: Workload, name: str) -> Fix:
    changes = _one_disruption(workload, name)
    if workload.recorded and workload.recorded.get("replicas") == 1:
        # Without a second replica, the drain that the budget then allows would be an outage.
        changes += replicate(workload).changes
        return Fix.of("let the budget allow one disruption, and add a replica", changes)
    return Fix.of("let the budget allow one disruption, or add a replica", changes)


def _one_disruption(workload: Workload, name: str) -> list[Change]:
    budget = workload.neighbor(BUDGET, name)
    if budget is None:
        return []
    return [budget.set("minAvailable", to=None), budget.set("maxUnavailable", to=1)]


def roll_without_gap(workload: Workload) -> Fix:
    changes = []
    if (own := workload.recorded) and own.target.kind == "Deployment":
        changes.append(own.set("strategy", "type", to="RollingUpdate"))
        changes.append(own.set(*ROLLING, "maxUnavailable", to=0))
        if own.get(*ROLLING, "maxSurge") in (0, "0%"):
            changes.append(own.set(*ROLLING, "maxSurge", to=1))
    return Fix.of("use a rolling update with maxUnavailable: 0", changes)


def roll_without_surge(workload: Workload) -> Fix:
    own = workload.recorded
    limits = {"maxSurge": 0, "maxUnavailable": 1}
    changes = [own.set(*ROLLING, name, to=limit) for name, limit in limits.items()] if own else []
    return Fix.of("set maxSurge: 0 and maxUnavailable: 1", changes)
