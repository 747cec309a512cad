"""Replaces the targets that only a scenario knows, such as `leader:db`, with pods. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

import attrs

from k8slite.lab.faults.kinds.network import Partition
from k8slite.lab.faults.values import Fault
from k8slite.lab.targets.apps import RANKED, AppPods
from k8slite.lab.targets.notation import Target, parse_target, parts_of
from k8slite.lab.targets.pods import Pods
from k8slite.lab.world import CannotInject


class Aimed(NamedTuple):
    """A fault whose targets a cluster understands."""

    fault: Fault
    choices: Mapping[str, tuple[str, ...]]
    """The `minority` or the `bridge` of a shape, which the groups of the fault do not show."""


def questions(fault: Fault, seed: int) -> dict[AppPods, AppPods]:
    """Map each application target of a fault to the pods that its observer must look up."""
    found = {}
    for target in fault.targets():
        if isinstance(target, AppPods) and target.which != "hit":
            is_ranked = target.which in ("minority", "majority") or target == _divided(fault)
            which = RANKED if is_ranked else "app" if target.which == "any" else target.which
            found[target] = AppPods(which=which, app=target.app, seed=seed)
    return found


def aimed(
    fault: Fault, answers: Mapping[AppPods, Target], hit: Mapping[str, Sequence[str]]
) -> Aimed:
    """Resolve a fault's targets from the `answers` to `questions` and what earlier steps `hit`.

    Raises CannotInject.
    """
    if isinstance(fault, Partition) and (divided := _divided(fault)):
        return _in_groups(fault, divided.app, _names(answers[divided]))

    def pods_of(target: Target) -> Target:
        if not isinstance(target, AppPods):
            return target
        if target.which == "hit":
            return _target(hit.get(target.app, ()), f"the step {target.app} has hit no pod")
        answer = answers[target]
        if target.which in ("minority", "majority"):
            names = _names(answer)
            fewer = (len(names) - 1) // 2
            chosen = (
                names[:fewer] if target.which == "minority" else names[-(len(names) // 2 + 1) :]
            )
            return _target(chosen, f"there is no {target}: it has {len(names)} pods")
        if target.which == "any" and isinstance(answer, Pods):
            return attrs.evolve(answer, count=1)
        return answer

    if not any(isinstance(each, AppPods) for each in fault.targets()):
        return Aimed(fault, {})
    return Aimed(fault.retargeted(lambda end: parse_target([*map(pods_of, parts_of(end))])), {})


def _divided(fault: Fault) -> AppPods | None:
    """The application if a `majority` or `bridge` partition divides it by its leader."""
    if not isinstance(fault, Partition) or fault.shape not in ("majority", "bridge"):
        return None
    target = fault.target
    return target if isinstance(target, AppPods) and target.which == "app" else None


def _in_groups(fault: Partition, app: str, names: Sequence[str]) -> Aimed:
    """The shape as two groups, with the leader in the first. A bridge is in neither."""
    if len(names) < 3:
        raise CannotInject(f"the shape {fault.shape} needs 3 pods, but {app} has {len(names)}")
    half = (len(names) - 1) // 2
    is_bridge = fault.shape == "bridge"
    groups = (_target(names[:half]), _target(names[half + is_bridge :]))
    choices = {"bridge": (names[half],)} if is_bridge else {"minority": tuple(names[:half])}
    return Aimed(Partition(groups=groups, seconds=fault.seconds), choices)


def _names(target: Target) -> tuple[str, ...]:
    return tuple(name for part in parts_of(target) if isinstance(part, Pods) for name in part.names)


def _target(names: Sequence[str], lack: str = "") -> Target:
    if not names:
        raise CannotInject(lack)
    return parse_target([f"pod:{name}" for name in sorted(names)])
