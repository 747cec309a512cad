"""The decisions of the HorizontalPodAutoscaler v2. `plan` is pure.

The metric that requires the most replicas wins. If a metric is unknown, the others can only scale
up.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from attrs import define, field, frozen

from k8slite.api.meta import Obj, copy, format_time, generation, set_condition
from k8slite.api.values import quantity
from k8slite.controllers.autoscaling.autoscale_behavior import Limited, Memory, limit
from k8slite.controllers.autoscaling.autoscale_replicas import (
    MetricsMissing,
    Reading,
    Tolerance,
    average_replicas,
    per_pod_replicas,
    utilization_replicas,
    value_replicas,
)
from k8slite.controllers.autoscaling.autoscale_words import (
    Failure,
    SelectorProblem,
    failure_of,
    name_of,
    source_of,
)

_Say = Callable[[str, bool, str, str], None]


@frozen
class Measured:
    """The value of one metric: by pod, or a single number in thousandths, or an error."""

    pods: Mapping[str, Reading] = field(factory=dict)
    milli: int | None = None
    error: str = ""


@frozen
class Target:
    """The scale: desired and actual replicas, the selected pods, or why they cannot be measured."""

    spec_replicas: int
    replicas: int
    pods: Sequence[Obj]
    problem: SelectorProblem | None = None


@define
class Decision:
    """An autoscaler's decision.

    `replicas` is None if the target should not be scaled. `notes` holds events as (type, reason,
    message).
    """

    replicas: int | None
    status: Obj
    notes: list[tuple[str, str, str]] = field(factory=list)
    reason: str = ""


def tolerance_of(spec: Obj) -> Tolerance:
    behavior = spec.get("behavior") or {}

    def recommended(direction: str) -> float:
        text = (behavior.get(direction) or {}).get("tolerance")
        return 0.1 if text is None else float(quantity.parse(str(text)))

    return Tolerance(recommended("scaleUp"), recommended("scaleDown"))


def plan(
    autoscaler: Obj,
    target: Target,
    measured: Sequence[Measured],
    memory: Memory,
    now: float,
    downscale_window: float,
) -> Decision:
    """Decide an autoscaler's replica count and status.

    `measured` is in the order of spec.metrics. The recommendation is added to `memory`.
    """
    spec = autoscaler["spec"]
    status = copy(autoscaler.get("status") or {})
    status["observedGeneration"] = generation(autoscaler)
    status["currentReplicas"] = target.spec_replicas
    status.setdefault("desiredReplicas", 0)
    status.pop("currentMetrics", None)
    decision = Decision(None, status)
    time = format_time(now)

    def say(kind: str, truth: bool, reason: str, message: str) -> None:
        condition = {"type": kind, "status": str(truth), "reason": reason, "message": message}
        set_condition(status, condition, time)

    text = "the HPA controller was able to get the target's current scale"
    say("AbleToScale", True, "SucceededGetScale", text)
    current = target.spec_replicas
    low = spec.get("minReplicas", 1)
    high = spec["maxReplicas"]
    memory.begin(now, current)
    if current == 0 and low != 0:
        status["desiredReplicas"] = 0
        text = "scaling is disabled since the replica count of the target is zero"
        say("ScalingActive", False, "ScalingDisabled", text)
        return decision
    limited: Limited | None = None
    if current > high or current < low:
        wanted = high if current > high else low
        word = "above Spec.MaxReplicas" if current > high else "below Spec.MinReplicas"
        decision.reason = f"Current number of replicas {word}"
    else:
        try:
            if target.problem is not None:
                event, text, reason, message = target.problem
                decision.notes.append(("Warning", event, text))
                say("ScalingActive", False, reason, message)
                raise MetricsMissing(text)
            asked, metric = _recommend(autoscaler, target, measured, now, decision, say)
        except MetricsMissing as error:
            decision.notes.append(("Warning", "FailedComputeMetricsReplicas", str(error)))
            return decision
        limited = limit(spec, memory, current, asked, now, downscale_window)
        wanted = limited.replicas
        if limited.stabilized:
            than = "higher" if limited.stabilized == "ScaleDownStabilized" else "lower"
            text = f"recent recommendations were {than} than current one, applying the "
            which = "highest" if than == "higher" else "lowest"
            say("AbleToScale", True, limited.stabilized, f"{text}{which} recent recommendation")
        else:
            text = "recommended size matches current size"
            say("AbleToScale", True, "ReadyForNewScale", text)
        say("ScalingLimited", bool(limited.reason), *_limited_words(limited))
        if wanted > current:
            decision.reason = f"{metric} above target"
        elif wanted < current:
            decision.reason = "All metrics below target"
    status["desiredReplicas"] = wanted
    if wanted != current:
        decision.replicas = wanted
        text = f"the HPA controller was able to update the target scale to {wanted}"
        say("AbleToScale", True, "SucceededRescale", text)
        status["lastScaleTime"] = time
        message = f"New size: {wanted}; reason: {decision.reason}"
        decision.notes.append(("Normal", "SuccessfulRescale", message))
    return decision


def record_failure(decision: Decision, autoscaler: Obj, error: Exception, now: float) -> None:
    """Change status and events of a decision after writing the scale has failed."""
    old = autoscaler.get("status") or {}
    status = decision.status
    for own in ("desiredReplicas", "lastScaleTime"):
        status.pop(own, None)
        if own in old:
            status[own] = old[own]
    status.setdefault("desiredReplicas", 0)
    message = f"the HPA controller was unable to update the target scale: {error}"
    failed = {"type": "AbleToScale", "status": "False", "reason": "FailedUpdateScale"}
    set_condition(status, {**failed, "message": message}, format_time(now))
    kept = [note for note in decision.notes if note[1] != "SuccessfulRescale"]
    told = f"New size: {decision.replicas}; reason: {decision.reason}; error: {error}"
    decision.notes = [*kept, ("Warning", "FailedRescale", told)]


def _limited_words(limited: Limited) -> tuple[str, str]:
    return limited.reason or "DesiredWithinRange", limited.message


def _recommend(
    autoscaler: Obj,
    target: Target,
    measured: Sequence[Measured],
    now: float,
    decision: Decision,
    say: _Say,
) -> tuple[int, str]:
    """Return the highest replica count of all metrics, and that metric's name.

    Raises MetricsMissing.
    """
    spec = autoscaler["spec"]
    tolerance = tolerance_of(autoscaler["spec"])
    metrics = spec.get("metrics") or ()
    best: tuple[int, str] | None = None
    failures: list[Failure] = []
    shown: list[Obj] = []
    for metric, reading in zip(metrics, measured, strict=True):
        try:
            if reading.error:
                raise MetricsMissing(reading.error)
            replicas, current = _one(metric, reading, target, tolerance, now)
        except MetricsMissing as error:
            failure = failure_of(autoscaler, metric, str(error), unread=bool(reading.error))
            decision.notes.append(("Warning", failure.reason, failure.message))
            failures.append(failure)
            continue
        shown.append(current)
        if best is None or replicas > best[0]:
            best = replicas, name_of(metric)
    if best is None or (failures and best[0] < target.spec_replicas):
        first = failures[0]
        message = f"the HPA was unable to compute the replica count: {first.message}"
        say("ScalingActive", False, first.reason, message)
        counts = f"{len(failures)} invalid out of {len(metrics)}"
        raise MetricsMissing(f"invalid metrics ({counts}), first error is: {first.summary}")
    decision.status["currentMetrics"] = shown
    text = f"the HPA was able to successfully calculate a replica count from {best[1]}"
    say("ScalingActive", True, "ValidMetricFound", text)
    return best


def _one(
    metric: Obj, reading: Measured, target: Target, tolerance: Tolerance, now: float
) -> tuple[int, Obj]:
    """Evaluate one metric, and return its replica count and its currentMetrics entry."""
    current, kind = target.spec_replicas, metric["type"]
    field_name = kind[0].lower() + kind[1:]
    source = source_of(metric)
    goal = source["target"]
    if kind in ("Resource", "ContainerResource"):
        own = source["name"]
        container = source.get("container", "")
        entry: Obj = {"name": own, **({"container": container} if container else {})}
        if goal.get("averageUtilization") is not None:
            replicas, percent, average = utilization_replicas(
                current,
                goal["averageUtilization"],
                target.pods,
                reading.pods,
                own,
                container,
                tolerance,
                now,
            )
            value = {"averageUtilization": percent, "averageValue": milli(average)}
        else:
            replicas, average = _average(goal, target, reading, own, tolerance, now)
            value = {"averageValue": milli(average)}
        return replicas, {"type": kind, field_name: {**entry, "current": value}}
    entry = {k: v for k, v in source.items() if k != "target"}
    if kind == "Pods":
        replicas, average = _average(goal, target, reading, "", tolerance, now)
        value = {"averageValue": milli(average)}
    else:
        assert reading.milli is not None
        if goal.get("averageValue") is not None:
            wanted = quantity.milli_value(str(goal["averageValue"]))
            replicas = per_pod_replicas(target.replicas, reading.milli, wanted, tolerance)
            value = {"averageValue": milli(-(-reading.milli // max(1, target.replicas)))}
        else:
            wanted = quantity.milli_value(str(goal["value"]))
            replicas = value_replicas(current, reading.milli, wanted, target.pods, tolerance)
            value = {"value": milli(reading.milli)}
    return replicas, {"type": kind, field_name: {**entry, "current": value}}


def _average(
    goal: Obj, target: Target, reading: Measured, resource: str, tolerance: Tolerance, now: float
) -> tuple[int, int]:
    wanted = quantity.milli_value(str(goal["averageValue"]))
    return average_replicas(
        target.spec_replicas, wanted, target.pods, reading.pods, resource, tolerance, now
    )


def milli(number: int) -> str:
    """Format a number of thousandths as a quantity."""
    return quantity.canonical(f"{number}m")
