"""Says how the faults and tasks of a scenario can destroy the data of pods. Pure."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from typing import Final

import attrs

from k8slite.lab.faults.effect_values import Deleted, Killed
from k8slite.lab.faults.pod_faults import PodFault, destroys_data
from k8slite.lab.faults.values import Fault
from k8slite.lab.objects.older_volumes import Harm, Hazard
from k8slite.lab.scenario.steps import Inject, Maintenance, Step, walk
from k8slite.lab.targets.apps import App, AppPods
from k8slite.lab.targets.notation import Named, Role, Target, Zone, parts_of
from k8slite.lab.targets.pods import Pods
from k8slite.lab.targets.tasks import CLUSTER_TASKS, DELETE_PODS, DRAIN

NODE_SELECTIONS: Final = ("node-of", "zone-of", "leader-node")
OPEN_FAULT_SECONDS: Final = 300.0
"""The assumed duration of a fault that a later step heals: Kubernetes' default toleration."""


def hazards_of(steps: Sequence[Step], apps: Sequence[App]) -> Iterator[Hazard]:
    """Yield the hazards of all steps, including nested steps."""
    for _, step in walk(tuple(steps)):
        if isinstance(step, Inject):
            yield from _of_fault(step.fault, apps)
        elif isinstance(step, Maintenance):
            yield from _of_task(step, apps)


def _of_fault(fault: Fault, apps: Sequence[App]) -> Iterator[Hazard]:
    effect: object = fault.effect
    selections = [pods for target in fault.targets() for pods in pods_hit_by(target, apps)]
    if isinstance(effect, PodFault):
        selections = [pods for target in effect.pods for pods in pods_hit_by(target, apps)]
        effect = effect.effect
    if destroys_data(effect):
        yield Hazard(fault.kind, Harm.DAMAGES_VOLUMES, selections)
    elif isinstance(effect, Deleted):
        yield Hazard(fault.kind, Harm.REPLACES_PODS, selections)
    elif isinstance(effect, Killed) and effect.power:
        yield Hazard(fault.kind, Harm.CLEARS_MEMORY, selections)
    if nodes := list(filter(_is_of_nodes, fault.targets())):
        on_nodes = [pods for target in nodes for pods in pods_hit_by(target, apps)]
        seconds = fault.duration(OPEN_FAULT_SECONDS)
        seconds = seconds if math.isfinite(seconds) else OPEN_FAULT_SECONDS
        yield Hazard(fault.kind, Harm.FAILS_NODES, on_nodes, seconds)


def _of_task(step: Maintenance, apps: Sequence[App]) -> Iterator[Hazard]:
    app = step.app_among(apps)
    task = app.task(step.task) if app else None
    # A command on this machine may replace pods, as an upgrade does. A command in a pod does not.
    if task.exec if task else step.task in CLUSTER_TASKS:
        return
    if not task and step.task == DELETE_PODS:
        selections = [pods for part in parts_of(step.target) for pods in pods_hit_by(part, apps)]
    elif app and (task or step.task != DRAIN or step.app_only):
        selections = [app.selection]
    else:
        selections = [Pods(nodes=(step.node,)) if step.node else Pods()]
    yield Hazard(step.task, Harm.REPLACES_PODS, selections)


def pods_hit_by(target: Target, apps: Sequence[App] = ()) -> list[Pods]:
    """Select all pods that a target may stand for. If that is unknown, it may be any pod."""
    if isinstance(target, Named) and target.role == "node":
        return [Pods(nodes=(str(target),))]
    if isinstance(target, Named | Role) and not _is_of_nodes(target):
        return []
    if isinstance(target, AppPods):
        named = [app.selection for app in apps if app.name == target.app]
        return named if named and not _is_of_nodes(target) else [Pods()]
    if isinstance(target, Pods) and not target.node_labels:
        return [attrs.evolve(target, phases=())]
    return [Pods()]


def _is_of_nodes(target: Target) -> bool:
    if isinstance(target, AppPods):
        return target.which in NODE_SELECTIONS
    is_node = isinstance(target, Named | Role) and target.role in ("node", "kubelet")
    return is_node or isinstance(target, Zone)
