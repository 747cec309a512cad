"""Converts HorizontalPodAutoscalers between autoscaling/v1 and v2.

What v1 has no fields for (metrics other than CPU, behavior, and their status) is kept in
annotations as JSON, in kube-apiserver's format. So reading and writing an object in v1 loses
nothing. Pure.
"""

from __future__ import annotations

from typing import Any

import orjson

from k8slite.api.defaults.autoscaling import METRICS_OF_V2
from k8slite.api.meta import Obj

_PREFIX = "autoscaling.alpha.kubernetes.io/"
_CURRENT = _PREFIX + "current-metrics"
_CONDITIONS = _PREFIX + "conditions"
_BEHAVIOR = _PREFIX + "behavior"
_OURS = (METRICS_OF_V2, _CURRENT, _CONDITIONS, _BEHAVIOR)
_SOURCES: dict[str, tuple[tuple[str, str], ...]] = {
    "object": (
        ("target", "describedObject"),
        ("metricName", "metric.name"),
        ("*Value", "*.value"),
        ("selector", "metric.selector"),
        ("averageValue", "*.averageValue"),
    ),
    "pods": (
        ("metricName", "metric.name"),
        ("*AverageValue", "*.averageValue"),
        ("selector", "metric.selector"),
    ),
    "resource": (
        ("name", "name"),
        ("*AverageUtilization", "*.averageUtilization"),
        ("*AverageValue", "*.averageValue"),
    ),
    "containerResource": (
        ("name", "name"),
        ("*AverageUtilization", "*.averageUtilization"),
        ("*AverageValue", "*.averageValue"),
        ("container", "container"),
    ),
    "external": (
        ("metricName", "metric.name"),
        ("metricSelector", "metric.selector"),
        ("*Value", "*.value"),
        ("*AverageValue", "*.averageValue"),
    ),
}
"""Field names of each metric type in v1 and v2; the asterisk is `target` or `current`."""
_TARGET_TYPES = {"averageUtilization": "Utilization", "averageValue": "AverageValue"}
_COPIED = ("observedGeneration", "lastScaleTime", "currentReplicas", "desiredReplicas")


def from_v2(obj: Obj) -> Obj:
    """Convert from v2 to v1."""
    spec: Obj = dict(obj.get("spec") or {})
    given: Obj = obj.get("status") or {}
    metrics = spec.pop("metrics", None) or []
    behavior = spec.pop("behavior", None)
    for metric in metrics:
        if _is_cpu(metric):
            utilization = metric["resource"]["target"]["averageUtilization"]
            spec["targetCPUUtilizationPercentage"] = utilization
            break
    status: Obj = {"currentReplicas": 0, "desiredReplicas": 0}
    status |= {key: given[key] for key in _COPIED if given.get(key) is not None}
    current = given.get("currentMetrics") or []
    for metric in current:
        resource = metric.get("resource") or {}
        utilization = (resource.get("current") or {}).get("averageUtilization")
        if resource.get("name") == "cpu" and utilization is not None:
            status["currentCPUUtilizationPercentage"] = utilization
    carried = {
        METRICS_OF_V2: [_old_metric(each, "target") for each in metrics if not _is_cpu(each)],
        _CURRENT: [_old_metric(each, "current") for each in current],
        _CONDITIONS: given.get("conditions"),
        _BEHAVIOR: _capitalised(behavior),
    }
    added = {name: orjson.dumps(value).decode() for name, value in carried.items() if value}
    return _annotated({**obj, "spec": spec, "status": status}, added)


def to_v2(obj: Obj) -> Obj:
    """Convert from v1 to v2."""
    spec: Obj = dict(obj.get("spec") or {})
    percentage = spec.pop("targetCPUUtilizationPercentage", None)
    carried = (obj.get("metadata") or {}).get("annotations") or {}
    metrics: list[Obj] = []
    if percentage is not None:
        target = {"type": "Utilization", "averageUtilization": percentage}
        metrics.append({"type": "Resource", "resource": {"name": "cpu", "target": target}})
    metrics += [_new_metric(each, "target") for each in _read(carried, METRICS_OF_V2, list)]
    if metrics:
        spec["metrics"] = metrics
    behavior = _uncapitalised(_read(carried, _BEHAVIOR, dict))
    if behavior:
        spec["behavior"] = behavior
    status: Obj = dict(obj.get("status") or {})
    utilization = status.pop("currentCPUUtilizationPercentage", None)
    current = [_new_metric(each, "current") for each in _read(carried, _CURRENT, list)]
    if not current and utilization is not None:
        resource = {"name": "cpu", "current": {"averageUtilization": utilization}}
        current = [{"type": "Resource", "resource": resource}]
    for name, value in (
        ("currentMetrics", current),
        ("conditions", _read(carried, _CONDITIONS, list)),
    ):
        if value:
            status[name] = value
    made = {**obj, "spec": spec}
    if status or "status" in obj:
        made["status"] = status
    return _annotated(made, {})


def _annotated(obj: Obj, added: dict[str, str]) -> Obj:
    """Replace the conversion's annotations by these."""
    metadata = dict(obj.get("metadata") or {})
    annotations = metadata.pop("annotations", None) or {}
    annotations = {k: v for k, v in annotations.items() if k not in _OURS} | added
    if annotations:
        metadata["annotations"] = annotations
    return {**obj, "metadata": metadata}


def _read(annotations: Obj, name: str, type_: type) -> Any:
    """Return the value of an annotation; an empty one of this type if it is invalid."""
    try:
        value = orjson.loads(annotations.get(name) or "null")
    except orjson.JSONDecodeError:
        value = None
    if type_ is list and isinstance(value, list):
        return [each for each in value if isinstance(each, dict)]
    return value if isinstance(value, type_) else type_()


def _is_cpu(metric: Obj) -> bool:
    """Return whether this is the metric that v1 has a field for."""
    resource = metric.get("resource") or {}
    target = resource.get("target") or {}
    return resource.get("name") == "cpu" and target.get("averageUtilization") is not None


def _old_metric(metric: Obj, role: str) -> Obj:
    made: Obj = {"type": metric.get("type", "")}
    for source, fields in _SOURCES.items():
        if metric.get(source) is None:
            continue
        old = made[source] = {}
        for before, path in fields:
            value = metric[source]
            for name in path.replace("*", role).split("."):
                value = value.get(name) if isinstance(value, dict) else None
            if value is not None:
                old[before.replace("*", role)] = value
    return made


def _new_metric(metric: Obj, role: str) -> Obj:
    made: Obj = {"type": metric.get("type", "")}
    for source, fields in _SOURCES.items():
        old = metric.get(source)
        if not isinstance(old, dict):
            continue
        new: Obj = {}
        for before, path in fields:
            value = old.get(before.replace("*", role))
            if value is not None:
                outer, _, inner = path.replace("*", role).rpartition(".")
                (new.setdefault(outer, {}) if outer else new)[inner] = value
        if role == "target":
            target = new.setdefault("target", {})
            found = (type_ for name, type_ in _TARGET_TYPES.items() if name in target)
            target["type"] = next(found, "Value")
        made[source] = new
    return made


def _capitalised(value: Any) -> Any:
    """Capitalise keys, as in Go's field names."""
    if isinstance(value, dict):
        return {k[:1].upper() + k[1:]: _capitalised(v) for k, v in value.items()}
    return list(map(_capitalised, value)) if isinstance(value, list) else value


def _uncapitalised(value: Any) -> Any:
    if isinstance(value, dict):
        return {k[:1].lower() + k[1:]: _uncapitalised(v) for k, v in value.items() if v is not None}
    return list(map(_uncapitalised, value)) if isinstance(value, list) else value
