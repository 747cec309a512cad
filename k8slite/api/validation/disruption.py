"""Validates PodDisruptionBudgets."""

from __future__ import annotations

from k8slite.api.meta import Obj
from k8slite.api.status import (
    FieldError,
    invalid_value,
)
from k8slite.api.validation.common import (
    Errors,
    int_or_percent,
    label_selector,
    not_more_than_100_percent,
    one_of,
)


def validate_disruption_budget(o: Obj) -> list[FieldError]:
    errors: Errors = []
    spec = o.get("spec") or {}
    low, high = spec.get("minAvailable"), spec.get("maxUnavailable")
    if low is not None and high is not None:
        shown = {
            "MinAvailable": low,
            "Selector": spec.get("selector"),
            "MaxUnavailable": high,
            "UnhealthyPodEvictionPolicy": spec.get("unhealthyPodEvictionPolicy"),
        }
        errors.append(
            invalid_value("spec", shown, "minAvailable and maxUnavailable cannot be both set")
        )
    for field, value in (("minAvailable", low), ("maxUnavailable", high)):
        if value is not None:
            int_or_percent(value, f"spec.{field}", errors)
            not_more_than_100_percent(value, f"spec.{field}", errors)
    if spec.get("selector"):
        label_selector(spec["selector"], "spec.selector", errors)
    policy = spec.get("unhealthyPodEvictionPolicy")
    if policy is not None:
        known = ("AlwaysAllow", "IfHealthyBudget")
        one_of(policy, known, "spec.unhealthyPodEvictionPolicy", errors)
    return errors


def validate_disruption_budget_update(new: Obj, _old: Obj) -> list[FieldError]:
    return validate_disruption_budget(new)
