"""Calculates replicas from a metric like kube-controller-manager (pure).

Amounts are in thousandths of the metric's unit. Pods that are not ready or have no metric dampen
the change: they count with 0 when scaling up, and with their full request when scaling down.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence

from attrs import frozen

from k8slite.api.meta import Obj, deleting, get_condition, name, parse_time, time_of
from k8slite.api.values import quantity
from k8slite.controllers.workloads.pods import is_ready, phase

CPU_INITIALIZATION = 300.0
"""After a container start, CPU usage counts for this long only if measured while ready."""
INITIAL_READINESS = 30.0
NO_PODS = "no pods returned by selector while calculating replica count"
NO_METRICS = "did not receive metrics for targeted pods (pods might be unready)"


class MetricsMissing(Exception):
    """Raised when replicas cannot be calculated. The message goes into the status condition."""


@frozen
class Reading:
    """A pod's metric in thousandths, measured at `time` over the preceding `window` seconds."""

    milli: int
    time: float = 0.0
    window: float = 60.0


@frozen
class Tolerance:
    """The relative deviation from the target that is ignored."""

    up: float = 0.1
    down: float = 0.1

    def allows(self, ratio: float) -> bool:
        return 1.0 - self.down <= ratio <= 1.0 + self.up


_Ratio = Callable[[Mapping[str, int]], float]
Readings = Mapping[str, Reading]
"""By pod name."""


@frozen
class Groups:
    """Pod names by the state of their readings."""

    ready: tuple[str, ...]
    unready: tuple[str, ...]
    missing: tuple[str, ...]


def group_pods(pods: Sequence[Obj], readings: Readings, resource: str, now: float) -> Groups:
    ready: list[str] = []
    unready: list[str] = []
    missing: list[str] = []
    for pod in pods:
        if deleting(pod) or phase(pod) == "Failed":
            continue
        if phase(pod) == "Pending":
            unready.append(name(pod))
        elif name(pod) not in readings:
            missing.append(name(pod))
        elif resource == "cpu" and _ignores_cpu(pod, readings[name(pod)], now):
            unready.append(name(pod))
        else:
            ready.append(name(pod))
    return Groups(tuple(ready), tuple(unready), tuple(missing))


def _ignores_cpu(pod: Obj, reading: Reading, now: float) -> bool:
    condition = get_condition(pod, "Ready")
    started = (pod.get("status") or {}).get("startTime")
    if condition is None or not started:
        return True
    start = parse_time(started)
    changed = time_of(condition)
    if start + CPU_INITIALIZATION > now:
        return not is_ready(pod) or reading.time < changed + reading.window
    return not is_ready(pod) and start + INITIAL_READINESS > changed


def ready_count(pods: Sequence[Obj]) -> int:
    return sum(phase(pod) == "Running" and is_ready(pod) for pod in pods)


def pod_request(pod: Obj, resource: str, container: str = "") -> int:
    """Return the request in thousandths, of the pod or of one container. Raises MetricsMissing."""
    total = 0
    whole = ((pod["spec"].get("resources") or {}).get("requests") or {}).get(resource)
    if whole and not container:
        return quantity.milli_value(whole)
    spec = pod["spec"]
    sidecars = [c for c in spec.get("initContainers") or () if c.get("restartPolicy") == "Always"]
    for each in [*spec["containers"], *sidecars]:
        if container and each["name"] != container:
            continue
        asked = ((each.get("resources") or {}).get("requests") or {}).get(resource)
        if asked is None:
            raise MetricsMissing(
                f"missing request for {resource} in container {each['name']} of Pod {name(pod)}"
            )
        total += quantity.milli_value(asked)
    return total


def utilization_replicas(
    current: int,
    target: int,
    pods: Sequence[Obj],
    readings: Readings,
    resource: str,
    container: str,
    tolerance: Tolerance,
    now: float,
) -> tuple[int, int, int]:
    """Calculate replicas for a utilization target. Raises MetricsMissing.

    Returns (replicas, utilization in percent, average in thousandths).
    """
    groups = group_pods(pods, readings, resource, now)
    requests = {name(pod): pod_request(pod, resource, container) for pod in pods}
    usage = {own: readings[own].milli for own in groups.ready}
    if not usage:
        raise MetricsMissing(NO_METRICS)

    def ratio(metrics: Mapping[str, int]) -> float:
        wanted = sum(requests[own] for own in metrics)
        if not wanted:
            raise MetricsMissing("no metrics returned matched known pods")
        return sum(metrics.values()) * 100 // wanted / target

    fill = {own: requests[own] * max(100, target) // 100 for own in groups.missing}
    replicas = _replicas(current, usage, fill, groups, ratio, tolerance)
    wanted = sum(requests[own] for own in usage)
    percent = sum(usage.values()) * 100 // wanted
    return replicas, percent, sum(usage.values()) // len(usage)


def average_replicas(
    current: int,
    target: int,
    pods: Sequence[Obj],
    readings: Readings,
    resource: str,
    tolerance: Tolerance,
    now: float,
) -> tuple[int, int]:
    """Calculate replicas for a per-pod average `target`, given in thousandths.

    Returns (replicas, current average). Raises MetricsMissing.
    """
    groups = group_pods(pods, readings, resource, now)
    usage = {own: readings[own].milli for own in groups.ready}
    if not usage:
        raise MetricsMissing(NO_METRICS)

    def ratio(metrics: Mapping[str, int]) -> float:
        return sum(metrics.values()) // len(metrics) / target

    fill = dict.fromkeys(groups.missing, target)
    replicas = _replicas(current, usage, fill, groups, ratio, tolerance)
    return replicas, sum(usage.values()) // len(usage)


def _replicas(
    current: int,
    usage: dict[str, int],
    fill: Mapping[str, int],
    groups: Groups,
    ratio: _Ratio,
    tolerance: Tolerance,
) -> int:
    first = ratio(usage)
    unready_matter = bool(groups.unready) and first > 1.0
    if not unready_matter and not groups.missing:
        return current if tolerance.allows(first) else math.ceil(first * len(usage))
    assumed = dict(usage)
    if groups.missing and first < 1.0:
        assumed |= fill
    elif groups.missing and first > 1.0:
        assumed |= dict.fromkeys(groups.missing, 0)
    if unready_matter:
        assumed |= dict.fromkeys(groups.unready, 0)
    second = ratio(assumed)
    if (
        tolerance.allows(second)
        or (first < 1.0) != (second < 1.0)
        or (first > 1.0) != (second > 1.0)
    ):
        return current
    replicas = math.ceil(second * len(assumed))
    if (second < 1.0 and replicas > current) or (second > 1.0 and replicas < current):
        return current
    return replicas


def value_replicas(
    current: int, usage: int, target: int, pods: Sequence[Obj], tolerance: Tolerance
) -> int:
    """Calculate replicas for an object or external metric's total. Raises MetricsMissing."""
    ratio = usage / target
    if not current:
        return math.ceil(ratio)
    if tolerance.allows(ratio):
        return current
    if not pods:
        raise MetricsMissing(f"unable to calculate ready pods: {NO_PODS}")
    return math.ceil(ratio * ready_count(pods))


def per_pod_replicas(current: int, usage: int, target: int, tolerance: Tolerance) -> int:
    """Calculate how many replicas must share `usage` to meet a per-pod `target`."""
    if current and tolerance.allows(usage / (target * current)):
        return current
    return math.ceil(usage / target)
