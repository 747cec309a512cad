"""Validates HorizontalPodAutoscalers of both versions."""

from __future__ import annotations

from collections.abc import Callable

from k8slite.api.meta import Obj
from k8slite.api.status import (
    FieldError,
    forbidden_field,
    invalid_value,
    not_supported,
    required,
)
from k8slite.api.validation.common import Errors, check_all, one_of, positive, quantity_not_negative
from k8slite.api.validation.resources import container_resource_name
from k8slite.api.values import names, quantity

WINDOW_SECONDS_MAX = 3600
PERIOD_SECONDS_MAX = 1800


def validate_autoscaler(o: Obj) -> list[FieldError]:
    return _judged(o, None)


def validate_autoscaler_update(new: Obj, old: Obj) -> list[FieldError]:
    return _judged(new, old)


def _judged(o: Obj, old: Obj | None) -> list[FieldError]:
    errors: Errors = []
    spec = o.get("spec") or {}
    was = (old or {}).get("spec") or {}
    minimum = spec.get("minReplicas")
    maximum = spec.get("maxReplicas", 0)
    least = 0 if was.get("minReplicas") == 0 else 1
    if minimum is not None and minimum < least:
        detail = f"must be greater than or equal to {least}"
        errors.append(invalid_value("spec.minReplicas", minimum, detail))
    if maximum < 1:
        errors.append(required("spec.maxReplicas", "must be set and greater than 0"))
    if minimum is not None and maximum < minimum:
        detail = "must be greater than or equal to `minReplicas`"
        errors.append(invalid_value("spec.maxReplicas", maximum, detail))
    target = spec.get("scaleTargetRef") or {}
    before = was.get("scaleTargetRef") or {}
    stays = old is not None and _type_of(target) == _type_of(before)
    core = target.get("kind") == "ReplicationController"
    _reference(target, "spec.scaleTargetRef", errors, judges_version=not stays, core=core)
    cpu = spec.get("targetCPUUtilizationPercentage")  # only in v1
    positive(cpu, "spec.metrics[0].resource.target.averageUtilization", errors)
    metrics = spec.get("metrics") or []
    for i, metric in enumerate(metrics):
        _metric(metric, f"spec.metrics[{i}]", errors)
    if minimum == 0 and not any(m.get("type") in ("Object", "External") for m in metrics):
        detail = (
            "must specify at least one Object or External metric to support scaling to zero"
            " replicas"
        )
        errors.append(forbidden_field("spec.metrics", detail))
    behavior = spec.get("behavior") or {}
    for direction in ("scaleUp", "scaleDown"):
        if behavior.get(direction) is not None:
            _rules(behavior[direction], f"spec.behavior.{direction}", errors)
    return errors


def _type_of(reference: Obj) -> tuple[str, str]:
    return reference.get("apiVersion", ""), reference.get("kind", "")


def _reference(
    reference: Obj, path: str, errors: Errors, *, judges_version: bool = True, core: bool = True
) -> None:
    """Validate an object reference. If `core` is true, its apiVersion may omit the group."""
    for field in ("kind", "name"):
        _segment(reference.get(field, ""), f"{path}.{field}", "", errors)
    version = reference.get("apiVersion", "")
    if not judges_version:
        return
    if version.count("/") > 1:
        detail = f"unexpected GroupVersion string: {version}"
        errors.append(invalid_value(f"{path}.apiVersion", version, detail))
    elif not core and not version.rpartition("/")[0]:
        detail = "apiVersion must specify API group"
        errors.append(invalid_value(f"{path}.apiVersion", version, detail))


def _segment(value: str, path: str, missing: str, errors: Errors) -> None:
    if value:
        check_all(names.check_path_segment(value), path, value, errors)
    else:
        errors.append(required(path, missing))


_METRICS = ("ContainerResource", "External", "Object", "Pods", "Resource")
_SOURCES = ("object", "external", "pods", "resource", "containerResource")


def _metric(metric: Obj, path: str, errors: Errors) -> None:
    type_ = metric.get("type", "")
    if not type_:
        errors.append(required(f"{path}.type", "must specify a metric source type"))
    one_of(type_, _METRICS, f"{path}.type", errors)
    given = [source for source in _SOURCES if metric.get(source) is not None]
    if given:
        _CHECKS[given[0]](metric[given[0]], f"{path}.{given[0]}", errors)
    field = type_[:1].lower() + type_[1:]
    if type_ not in _METRICS:
        errors.append(not_supported(f"{path}.type", type_, _METRICS))
    elif field not in given:
        detail = "must populate information for the given metric source"
        errors.append(required(f"{path}.{field}", detail))
    if len(given) > 1:
        detail = "must populate the given metric source only"
        errors += [forbidden_field(f"{path}.{other}", detail) for other in given if other != field]


def _named_target(source: Obj, path: str, errors: Errors) -> Obj:
    name = (source.get("metric") or {}).get("name", "")
    _segment(name, f"{path}.metric.name", "must specify a metric name", errors)
    return _target(source, path, errors)


def _target(source: Obj, path: str, errors: Errors) -> Obj:
    target: Obj = source.get("target") or {}
    at = f"{path}.target"
    type_ = target.get("type", "")
    if not type_:
        errors.append(required(f"{at}.type", "must specify a metric target type"))
    if type_ not in ("Utilization", "Value", "AverageValue"):
        detail = "must be either Utilization, Value, or AverageValue"
        errors.append(invalid_value(f"{at}.type", type_, detail))
    for field in ("value", "averageValue"):
        value = target.get(field)
        if value is not None and quantity.parse(value) <= 0:
            errors.append(invalid_value(f"{at}.{field}", value, "must be positive"))
    positive(target.get("averageUtilization"), f"{at}.averageUtilization", errors)
    return target


def _object(source: Obj, path: str, errors: Errors) -> None:
    _reference(source.get("describedObject") or {}, f"{path}.describedObject", errors)
    target = _named_target(source, path, errors)
    if target.get("value") is None and target.get("averageValue") is None:
        detail = "must set either a target value or averageValue"
        errors.append(required(f"{path}.target.averageValue", detail))


def _external(source: Obj, path: str, errors: Errors) -> None:
    target = _named_target(source, path, errors)
    value = target.get("value")
    average = target.get("averageValue")
    if value is None and average is None:
        detail = "must set either a target value for metric or a per-pod target"
        errors.append(required(f"{path}.target.averageValue", detail))
    if value is not None and average is not None:
        detail = "may not set both a target value for metric and a per-pod target"
        errors.append(forbidden_field(f"{path}.target.value", detail))


def _pods(source: Obj, path: str, errors: Errors) -> None:
    if _named_target(source, path, errors).get("averageValue") is None:
        detail = "must specify a positive target averageValue"
        errors.append(required(f"{path}.target.averageValue", detail))


def _resource(source: Obj, path: str, errors: Errors) -> None:
    if not source.get("name"):
        errors.append(required(f"{path}.name", "must specify a resource name"))
    _utilization(source, path, errors)


def _container_resource(source: Obj, path: str, errors: Errors) -> None:
    name = source.get("name", "")
    container = source.get("container", "")
    if name:
        container_resource_name(name, f"{path}.name", errors)
    else:
        errors.append(required(f"{path}.name", "must specify a resource name"))
    if container:
        check_all(names.check_dns_label(container), f"{path}.container", container, errors)
    else:
        errors.append(required(f"{path}.container", "must specify a container"))
    _utilization(source, path, errors)


def _utilization(source: Obj, path: str, errors: Errors) -> None:
    target = _target(source, path, errors)
    percent = target.get("averageUtilization")
    average = target.get("averageValue")
    if percent is None and average is None:
        detail = "must set either a target raw value or a target utilization"
        errors.append(required(f"{path}.target.averageUtilization", detail))
    if percent is not None and average is not None:
        detail = "may not set both a target raw value and a target utilization"
        errors.append(forbidden_field(f"{path}.target.averageValue", detail))


_CHECKS: dict[str, Callable[[Obj, str, Errors], None]] = {
    "object": _object,
    "external": _external,
    "pods": _pods,
    "resource": _resource,
    "containerResource": _container_resource,
}


def _rules(rules: Obj, path: str, errors: Errors) -> None:
    window = rules.get("stabilizationWindowSeconds")
    at = f"{path}.stabilizationWindowSeconds"
    if window is not None and window < 0:
        errors.append(invalid_value(at, window, "must be greater than or equal to zero"))
    if window is not None and window > WINDOW_SECONDS_MAX:
        detail = f"must be less than or equal to {WINDOW_SECONDS_MAX}"
        errors.append(invalid_value(at, window, detail))
    selects = rules.get("selectPolicy")
    known = ("Disabled", "Max", "Min")
    if selects is not None and selects not in known:
        errors.append(not_supported(f"{path}.selectPolicy", selects, known))
    if not rules.get("policies"):
        errors.append(required(f"{path}.policies", "must specify at least one Policy"))
    for i, policy in enumerate(rules.get("policies") or ()):
        _policy(policy, f"{path}.policies[{i}]", errors)
    if rules.get("tolerance") is not None:
        quantity_not_negative(rules["tolerance"], f"{path}.tolerance", errors)


def _policy(policy: Obj, path: str, errors: Errors) -> None:
    type_ = policy.get("type", "")
    known = ("Percent", "Pods")
    one_of(type_, known, f"{path}.type", errors)
    for field in ("value", "periodSeconds"):
        if policy.get(field, 0) <= 0:
            detail = "must be greater than zero"
            errors.append(invalid_value(f"{path}.{field}", policy.get(field, 0), detail))
    period = policy.get("periodSeconds", 0)
    if period > PERIOD_SECONDS_MAX:
        detail = f"must be less than or equal to {PERIOD_SECONDS_MAX}"
        errors.append(invalid_value(f"{path}.periodSeconds", period, detail))
