"""Validates `status.conditions` of type metav1.Condition."""

from __future__ import annotations

import re

from k8slite.api.meta import Obj
from k8slite.api.status import (
    invalid_value,
    required,
    too_long,
)
from k8slite.api.validation.common import Errors, check_all, one_of, unique
from k8slite.api.values import names

_REASON = "[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?"
_REASON_MESSAGE = names.regex_error(
    "a condition reason must start with alphabetic character, optionally followed by a string of"
    " alphanumeric characters or '_,:', and must end with an alphanumeric character or '_'",
    _REASON,
    *("my_name", "MY_NAME", "MyName", "ReasonA,ReasonB", "ReasonA:ReasonB"),
)
_LONGEST_REASON, _LONGEST_MESSAGE = 1024, 32 * 1024


def validate_conditions(conditions: list[Obj], path: str, errors: Errors) -> None:
    seen: set[str] = set()
    for i, condition in enumerate(conditions):
        at = f"{path}[{i}]"
        type_ = condition.get("type", "")
        unique(type_, seen, f"{at}.type", errors)
        _condition(condition, at, errors)


def _condition(condition: Obj, path: str, errors: Errors) -> None:
    type_ = condition.get("type", "")
    reason = condition.get("reason", "")
    check_all(names.check_qualified_name(type_), f"{path}.type", type_, errors)
    one_of(condition.get("status", ""), ("False", "True", "Unknown"), f"{path}.status", errors)
    generation = condition.get("observedGeneration", 0)
    if generation < 0:
        detail = "must be greater than or equal to zero"
        errors.append(invalid_value(f"{path}.observedGeneration", generation, detail))
    if not condition.get("lastTransitionTime"):
        errors.append(required(f"{path}.lastTransitionTime"))
    if not reason:
        errors.append(required(f"{path}.reason"))
    elif re.fullmatch(_REASON, reason) is None:
        errors.append(invalid_value(f"{path}.reason", reason, _REASON_MESSAGE))
    if len(reason.encode()) > _LONGEST_REASON:
        errors.append(too_long(f"{path}.reason", _LONGEST_REASON))
    if len(condition.get("message", "").encode()) > _LONGEST_MESSAGE:
        errors.append(too_long(f"{path}.message", _LONGEST_MESSAGE))
