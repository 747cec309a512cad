"""Messages about metrics of autoscalers, in the exact words of kube-controller-manager (pure)."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from k8slite.api.meta import Obj, namespace
from k8slite.api.selectors import shown_selector


class Failure(NamedTuple):
    """The messages that report a failure to get a metric.

    `reason` and `message` go into the event and the condition. `summary` is used when this is the
    first error among all metrics.
    """

    reason: str
    message: str
    summary: str


class SelectorProblem(NamedTuple):
    """Why pods cannot be measured: reason and text of the event, and of ScalingActive."""

    event: str
    text: str
    reason: str
    message: str


NO_SELECTOR: Final = SelectorProblem(
    "SelectorRequired",
    "selector is required",
    "InvalidSelector",
    "the HPA target's scale is missing a selector",
)


def unreadable(error: Exception) -> SelectorProblem:
    text = f"couldn't convert selector into a corresponding internal selector object: {error}"
    return SelectorProblem("InvalidSelector", text, "InvalidSelector", text)


def ambiguous(selector: str, autoscalers: Iterable[str]) -> SelectorProblem:
    """Describe an AmbiguousSelector problem, given the keys of the overlapping autoscalers."""
    shown = " ".join(sorted(autoscalers))
    text = f"pods by selector {selector} are controlled by multiple HPAs: [{shown}]"
    return SelectorProblem("AmbiguousSelector", text, "AmbiguousSelector", text)


def source_of(metric: Obj) -> Obj:
    """Return the field of a metric that is specific to its type."""
    kind = metric["type"]
    found: Obj = metric[kind[0].lower() + kind[1:]]
    return found


def failure_of(autoscaler: Obj, metric: Obj, error: str, *, unread: bool) -> Failure:
    """Return why a metric gives no recommendation. `unread` means that the metrics API failed."""
    kind = metric["type"]
    source = source_of(metric)
    reason = f"FailedGet{kind}Metric"
    if kind in ("Resource", "ContainerResource"):
        own = source["name"]
        what = "usage" if source["target"].get("averageValue") is not None else "utilization"
        if unread:
            error = f"unable to get metrics for resource {own}: {error}"
        message = f"failed to get {own} {what}: {error}"
        where = "resource" if kind == "Resource" else "container"
        return Failure(reason, message, f"failed to get {own} {where} metric value: {message}")
    own = source["metric"]["name"]
    space = namespace(autoscaler)
    if kind == "Pods":
        message = f"unable to get metric {own}: {error}" if unread else error
        return Failure(reason, message, f"failed to get pods metric value: {message}")
    if kind == "Object":
        about = source["describedObject"]
        message = f"unable to get metric {own}: {about['kind']} on {space} {about['name']}/{error}"
        return Failure(reason, message, f"failed to get object metric value: {message}")
    selector = shown_selector(source["metric"].get("selector"))
    message = f"unable to get external metric {space}/{own}/{selector}: {error}"
    per_pod = source["target"].get("averageValue") is not None
    inner = f"{own} external metric" if per_pod else f"external metric {own}"
    summary = f"failed to get {own} external metric value: failed to get {inner}: {message}"
    return Failure(reason, message, summary)


def name_of(metric: Obj) -> str:
    """Return the metric's name in the reason for a new size."""
    kind = metric["type"]
    source = source_of(metric)
    per_pod = source["target"].get("averageValue") is not None
    if kind in ("Resource", "ContainerResource"):
        if per_pod:
            return f"{source['name']} resource"
        part = "container " if kind == "ContainerResource" else ""
        return f"{source['name']} {part}resource utilization (percentage of request)"
    own = source["metric"]["name"]
    if kind == "Pods":
        return f"pods metric {own}"
    if kind == "Object" and not per_pod:
        return f"{source['describedObject']['kind']} metric {own}"
    return f"external metric {own}({shown_selector(source['metric'].get('selector'))})"
