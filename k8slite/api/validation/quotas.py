"""Validates ResourceQuotas and LimitRanges."""

from __future__ import annotations

from typing import Any

from k8slite.api.encoding.internal_types import internal
from k8slite.api.meta import Obj
from k8slite.api.status import (
    FieldError,
    forbidden_field,
    invalid_value,
    required,
)
from k8slite.api.validation.common import Errors, check_all, unique
from k8slite.api.validation.objectmeta import IMMUTABLE
from k8slite.api.validation.resources import (
    STANDARD,
    container_resource_name,
    is_huge_page,
    quantity_value,
    resource_name,
)
from k8slite.api.values import names, quantity

_PODS = ("pods",)
_COMPUTE = ("cpu", "memory", "limits.cpu", "limits.memory", "requests.cpu", "requests.memory")
_SCOPES: dict[str, tuple[str, ...]] = {
    "BestEffort": _PODS,
    "NotBestEffort": (*_PODS, *_COMPUTE),
    "Terminating": (*_PODS, *_COMPUTE),
    "NotTerminating": (*_PODS, *_COMPUTE),
    "PriorityClass": (*_PODS, *_COMPUTE),
    "CrossNamespacePodAffinity": (*_PODS, *_COMPUTE),
    "VolumeAttributesClass": ("persistentvolumeclaims", "requests.storage"),
}
"""The resources that can be counted in each scope."""

_OPPOSITES = ({"BestEffort", "NotBestEffort"}, {"Terminating", "NotTerminating"})
_OF_PODS = frozenset(_SCOPES) - {"PriorityClass", "VolumeAttributesClass"}
_ONLY_EXISTS = (
    "must be 'Exists' when scope is any of ResourceQuotaScopeTerminating,"
    " ResourceQuotaScopeNotTerminating, ResourceQuotaScopeBestEffort,"
    " ResourceQuotaScopeNotBestEffort or ResourceQuotaScopeCrossNamespacePodAffinity"
)


def validate_resource_quota(o: Obj) -> list[FieldError]:
    errors: Errors = []
    spec = o.get("spec") or {}
    hard = spec.get("hard") or {}
    for name, text in hard.items():
        at = f"spec.hard[{name}]"
        quota_resource(name, at, errors)
        quantity_value(name, text, at, errors)
    counted = sorted(name for name in hard if _is_standard(name))
    scopes = spec.get("scopes") or []
    for scope in scopes:
        _scope(scope, counted, "spec.scopes", scopes, "spec.scopes", scopes, errors)
    _opposites(scopes, "spec.scopes", scopes, errors)
    if spec.get("scopeSelector") is not None:
        _scope_selector(spec, counted, errors)
    return errors


def quota_resource(name: str, path: str, errors: Errors) -> None:
    """Validate the name of a resource in a quota."""
    resource_name(name, path, errors)
    if "/" not in name and not _is_standard(name):
        errors.append(invalid_value(path, name, "must be a standard resource for quota"))


def _is_standard(name: str) -> bool:
    return (name in STANDARD and name != "storage") or is_huge_page(name)


def _scope(
    scope: str, counted: list[str], at: str, value: Any, whole: str, shown: Any, errors: Errors
) -> None:
    """Check that a quota scope is known and applies to the counted resources.

    An unknown scope is reported with the path `at` and `value`, an inapplicable one with the path
    `whole` and the value `shown`.
    """
    if scope not in _SCOPES:
        errors.append(invalid_value(at, value, "unsupported scope"))
    for name in counted:
        if name not in _SCOPES.get(scope, counted):
            detail = "unsupported scope applied to resource"
            errors.append(invalid_value(whole, shown, detail))


def _opposites(scopes: list[str], path: str, shown: Any, errors: Errors) -> None:
    for pair in _OPPOSITES:
        if pair <= set(scopes):
            errors.append(invalid_value(path, shown or None, "conflicting scopes"))


def _scope_selector(spec: Obj, counted: list[str], errors: Errors) -> None:
    at = "spec.scopeSelector.matchExpressions"
    whole = internal("ScopeSelector", spec["scopeSelector"])
    expressions = spec["scopeSelector"].get("matchExpressions") or []
    for expression in expressions:
        scope = expression.get("scopeName", "")
        operator = expression.get("operator", "")
        values = expression.get("values") or []
        _scope(scope, counted, f"{at}.scopeName", scope, at, whole, errors)
        if scope in _OF_PODS and operator != "Exists":
            errors.append(invalid_value(f"{at}.operator", operator, _ONLY_EXISTS))
        if operator in ("In", "NotIn"):
            if not values:
                detail = (
                    "must be at least one value when `operator` is 'In' or 'NotIn' for scope"
                    " selector"
                )
                errors.append(required(f"{at}.values", detail))
        elif operator in ("Exists", "DoesNotExist"):
            if values:
                detail = (
                    "must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope"
                    " selector"
                )
                errors.append(invalid_value(f"{at}.values", values, detail))
        else:
            detail = "not a valid selector operator"
            errors.append(invalid_value(f"{at}.operator", operator, detail))
    scopes = [e.get("scopeName", "") for e in expressions]
    _opposites(scopes, at, spec.get("scopes"), errors)


def validate_resource_quota_update(new: Obj, old: Obj) -> list[FieldError]:
    errors = validate_resource_quota(new)
    now, was = ((o.get("spec") or {}).get("scopes") or [] for o in (new, old))
    if set(now) != set(was):
        errors.append(invalid_value("spec.scopes", now or None, IMMUTABLE))
    return errors


def validate_limit_range(o: Obj) -> list[FieldError]:
    errors: Errors = []
    seen: set[str] = set()
    for i, item in enumerate((o.get("spec") or {}).get("limits") or ()):
        at = f"spec.limits[{i}]"
        type_ = item.get("type", "")
        if type_ not in ("Container", "Pod", "PersistentVolumeClaim"):
            _limit_type(type_, f"{at}.type", errors)
        unique(type_, seen, f"{at}.type", errors)
        check = container_resource_name if type_ in ("Pod", "Container") else resource_name
        for field in ("max", "min", "default", "defaultRequest"):
            if type_ == "Pod" and field.startswith("default"):
                if item.get(field):
                    detail = "may not be specified when `type` is 'Pod'"
                    errors.append(forbidden_field(f"{at}.{field}", detail))
                continue
            for name in item.get(field) or {}:
                check(name, f"{at}.{field}[{name}]", errors)
        if type_ == "PersistentVolumeClaim":
            _claim_limits(item, at, errors)
        for name in item.get("maxLimitRequestRatio") or {}:
            check(name, f"{at}.maxLimitRequestRatio[{name}]", errors)
        _limit_order(item, at, errors)
    return errors


def _limit_type(type_: str, path: str, errors: Errors) -> None:
    problems = names.check_qualified_name(type_)
    check_all(problems, path, type_, errors)
    if not problems and "/" not in type_:
        detail = "must be a standard limit type or fully qualified"
        errors.append(invalid_value(path, type_, detail))


def _claim_limits(item: Obj, path: str, errors: Errors) -> None:
    if "storage" not in (item.get("min") or {}) and "storage" not in (item.get("max") or {}):
        detail = "either minimum or maximum storage value is required, but neither was provided"
        errors.append(required(f"{path}.limits", detail))


_ORDER = (
    # smaller, larger, path of the error, whose value is shown, format
    ("min", "max", "min", "min", "min value {0} is greater than max value {1}"),
    (
        "min",
        "defaultRequest",
        "defaultRequest",
        "defaultRequest",
        "min value {0} is greater than default request value {1}",
    ),
    (
        "defaultRequest",
        "max",
        "defaultRequest",
        "defaultRequest",
        "default request value {0} is greater than max value {1}",
    ),
    (
        "defaultRequest",
        "default",
        "defaultRequest",
        "defaultRequest",
        "default request value {0} is greater than default limit value {1}",
    ),
    ("min", "default", "default", "min", "min value {0} is greater than default value {1}"),
    ("default", "max", "default", "max", "default value {0} is greater than max value {1}"),
)


def _limit_order(item: Obj, path: str, errors: Errors) -> None:
    fields = ("max", "min", "default", "defaultRequest", "maxLimitRequestRatio")
    given = {field: item.get(field) or {} for field in fields}
    if item.get("type") == "Pod":
        given["default"] = given["defaultRequest"] = {}
    for name in dict.fromkeys(name for field in fields for name in given[field]):
        value = {field: given[field][name] for field in fields if name in given[field]}
        for smaller, larger, where, shown, text in _ORDER:
            if smaller not in value or larger not in value:
                continue
            if quantity.parse(value[smaller]) > quantity.parse(value[larger]):
                detail = text.format(value[smaller], value[larger])
                errors.append(invalid_value(f"{path}.{where}[{name}]", value[shown], detail))
        _ratio(value, f"{path}.maxLimitRequestRatio[{name}]", errors)
        both = "default" in value and "defaultRequest" in value
        if both and (not names.is_native(name) or is_huge_page(name)):
            limit, request = value["default"], value["defaultRequest"]
            if quantity.parse(limit) != quantity.parse(request):
                detail = (
                    f"default value {limit} must equal to defaultRequest value {request} in {name}"
                )
                errors.append(invalid_value(f"{path}.defaultRequest[{name}]", request, detail))


def _ratio(value: Obj, path: str, errors: Errors) -> None:
    """Check that `maxLimitRequestRatio` is at least 1 and attainable between min and max."""
    text = value.get("maxLimitRequestRatio")
    if text is None:
        return
    ratio = quantity.parse(text)
    if ratio < 1:
        errors.append(invalid_value(path, text, f"ratio {text} is less than 1"))
    low = quantity.parse(value.get("min", "0"))
    if "max" in value and low > 0:
        most = quantity.parse(value["max"]) / low
        if ratio > most:
            detail = f"ratio {text} is greater than max/min = {float(most):f}"
            errors.append(invalid_value(path, text, detail))
