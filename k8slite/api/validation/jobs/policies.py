"""Validates pod failure policies and success policies of Jobs."""

from __future__ import annotations

import re
from collections.abc import Iterable

from k8slite.api.encoding.internal_types import internal
from k8slite.api.meta import Obj
from k8slite.api.status import (
    OMITTED,
    FieldError,
    invalid_value,
    not_supported,
    quote,
    required,
    too_long,
    too_many,
)
from k8slite.api.validation.common import Errors, check_all, not_negative, unique
from k8slite.api.values import names

RULES_MAX = 20
CONDITIONS_MAX = 20
CODES_MAX = 255
INDEXES_BYTES_MAX = 64 * 1024
_ACTIONS = ("Count", "FailIndex", "FailJob", "Ignore")
_OPERATORS = ("In", "NotIn")
_STATUSES = ("False", "True", "Unknown")


def _chosen(value: str, known: Iterable[str], path: str, errors: Errors) -> None:
    if not value:
        shown = " ".join(quote(each) for each in known)
        errors.append(required(path, f"valid values: [{shown}]"))
    elif value not in known:
        errors.append(not_supported(path, value, known))


def failure_policy(spec: Obj, path: str, errors: Errors) -> None:
    """Validate a Job's `podFailurePolicy`, whose field path is `path`."""
    rules = spec["podFailurePolicy"].get("rules") or []
    if len(rules) > RULES_MAX:
        errors.append(too_many(f"{path}.rules", len(rules), RULES_MAX))
    pod = (spec.get("template") or {}).get("spec") or {}
    containers = {
        each.get("name", "")
        for field in ("containers", "initContainers")
        for each in pod.get(field) or ()
    }
    for i, rule in enumerate(rules):
        at = f"{path}.rules[{i}]"
        action = rule.get("action", "")
        if action == "FailIndex":
            if spec.get("backoffLimitPerIndex") is None:
                detail = "requires the backoffLimitPerIndex to be set"
                errors.append(invalid_value(f"{at}.action", action, detail))
        else:
            _chosen(action, _ACTIONS, f"{at}.action", errors)
        codes = rule.get("onExitCodes")
        conditions = rule.get("onPodConditions") or []
        if codes is not None:
            _exit_codes(codes, f"{at}.onExitCodes", containers, errors)
        _pod_conditions(conditions, f"{at}.onPodConditions", errors)
        if (codes is None) != (not conditions):
            continue
        detail = (
            "specifying one of OnExitCodes and OnPodConditions is required"
            if codes is None
            else "specifying both OnExitCodes and OnPodConditions is not supported"
        )
        errors.append(FieldError("Invalid value", at, OMITTED, detail))


def _exit_codes(codes: Obj, path: str, containers: set[str], errors: Errors) -> None:
    operator = codes.get("operator", "")
    values = codes.get("values") or []
    _chosen(operator, _OPERATORS, f"{path}.operator", errors)
    container = codes.get("containerName")
    at = f"{path}.values"
    if container is not None and container not in containers:
        detail = "must be one of the container or initContainer names in the pod template"
        errors.append(invalid_value(f"{path}.containerName", container, detail))
    if not values:
        shown = codes.get("values")
        errors.append(invalid_value(at, shown, "at least one value is required"))
    elif len(values) > CODES_MAX:
        errors.append(too_many(at, len(values), CODES_MAX))
    seen: set[int] = set()
    for i, code in enumerate(values):
        if operator == "In" and code == 0:
            errors.append(invalid_value(f"{at}[{i}]", code, "must not be 0 for the In operator"))
        unique(code, seen, f"{at}[{i}]", errors)
    if values != sorted(values):
        errors.append(invalid_value(at, values, "must be ordered"))


def _pod_conditions(conditions: list[Obj], path: str, errors: Errors) -> None:
    if len(conditions) > CONDITIONS_MAX:
        errors.append(too_many(path, len(conditions), CONDITIONS_MAX))
    for i, pattern in enumerate(conditions):
        type_ = pattern.get("type", "")
        check_all(names.check_qualified_name(type_), f"{path}[{i}].type", type_, errors)
        _chosen(pattern.get("status", ""), _STATUSES, f"{path}[{i}].status", errors)


def success_policy(spec: Obj, path: str, errors: Errors) -> None:
    """Validate a Job's optional `successPolicy`, whose field path is `path`."""
    policy = spec.get("successPolicy")
    if policy is None:
        return
    if spec.get("completionMode") != "Indexed":
        detail = "requires indexed completion mode"
        errors.append(invalid_value(path, internal("SuccessPolicy", policy), detail))
        return
    rules = policy.get("rules") or []
    at = f"{path}.rules"
    if not rules:
        detail = "at least one rules must be specified when the successPolicy is specified"
        errors.append(required(at, detail))
    if len(rules) > RULES_MAX:
        errors.append(too_many(at, len(rules), RULES_MAX))
    for i, rule in enumerate(rules):
        _success_rule(rule, spec.get("completions") or 0, f"{at}[{i}]", errors)


def _success_rule(rule: Obj, completions: int, path: str, errors: Errors) -> None:
    indexes = rule.get("succeededIndexes")
    count = rule.get("succeededCount")
    total = 0
    if indexes is None and count is None:
        detail = "at least one of succeededCount or succeededIndexes must be specified"
        errors.append(required(path, detail))
    if indexes is not None:
        at = f"{path}.succeededIndexes"
        if len(indexes) > INDEXES_BYTES_MAX:
            errors.append(too_long(at, INDEXES_BYTES_MAX))
        try:
            total = sum(last - first + 1 for first, last in intervals(indexes, completions))
        except ValueError as error:
            errors.append(invalid_value(at, indexes, f"error parsing succeededIndexes: {error}"))
    if count is None:
        return
    at, most = f"{path}.succeededCount", "must be less than or equal to"
    not_negative(count, at, errors)
    if count > completions:
        detail = f"{most} {completions} (the number of specified completions)"
        errors.append(invalid_value(at, count, detail))
    if indexes is not None and count > total:
        detail = f"{most} {total} (the number of indexes in the specified succeededIndexes field)"
        errors.append(invalid_value(at, count, detail))


def intervals(text: str, completions: int) -> list[tuple[int, int]]:
    """Parse `1,3-5` into inclusive pairs. Raises ValueError with kube-apiserver's message."""
    found: list[tuple[int, int]] = []
    for part in text.split(",") if text else ():
        limits = part.split("-")
        if len(limits) > 2:
            raise ValueError(
                f"the fragment {quote(part)} violates the requirement that an index interval can "
                "have at most two parts separated by '-'"
            )
        ends = []
        for limit in limits:
            if not re.fullmatch(r"\+?[0-9]+", limit):
                raise ValueError(f"cannot convert string to integer for index: {quote(limit)}")
            if int(limit) >= completions:
                raise ValueError(f"too large index: {quote(limit)}")
            ends.append(int(limit))
        if len(ends) > 1 and ends[0] >= ends[1]:
            raise ValueError(f"non-increasing order, previous: {ends[0]}, current: {ends[1]}")
        if found and found[-1][1] >= ends[0]:
            raise ValueError(f"non-increasing order, previous: {found[-1][1]}, current: {ends[0]}")
        found.append((ends[0], ends[-1]))
    return found
