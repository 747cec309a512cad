"""Decides whether objects are in the state that a scenario expects. Pure."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.api.tables.json_path import find
from k8slite.lab.checkers.expectations import ObjectState

__all__ = ["state_of"]


def state_of(wanted: ObjectState, objects: Sequence[Obj]) -> tuple[bool, str]:
    """Whether the objects that its reference selects are as wanted, and what was seen."""
    if wanted.absent:
        return not objects, f"{meta.name(objects[0])} exists" if objects else "there is none"
    states = [(meta.name(obj), *_state(wanted, obj)) for obj in objects]
    wrong = [f"{name}: {seen}" for name, ok, seen in states if not ok]
    if wanted.count is not None:
        good = len(states) - len(wrong)
        if good == wanted.count:
            return True, f"{good} found"
        return False, "\n".join([f"{good} are as expected, not {wanted.count}", *wrong[:10]])
    if not states:
        return False, "there is none"
    if "/" in wanted.ref:
        return states[0][1:]
    return not wrong, "\n".join(wrong[:10]) or f"all {len(states)}: {states[0][2]}"


def _state(wanted: ObjectState, obj: Obj) -> tuple[bool, str]:
    parts = []
    if wanted.condition:
        parts.append(_condition(wanted.condition, obj))
    if wanted.path:
        parts.append(_field(wanted, find(obj, wanted.path)))
    wrong = [seen for ok, seen in parts if not ok]
    return not wrong, ", ".join(wrong or [seen for _, seen in parts]) or "it exists"


def _condition(text: str, obj: Obj) -> tuple[bool, str]:
    """As `kubectl wait --for=condition=...`: without regard to case, and only if it is current."""
    name, _, status = text.partition("=")
    for each in find(obj, ".status.conditions[*]"):
        if isinstance(each, dict) and str(each.get("type")).lower() == name.lower():
            observed = each.get("observedGeneration", obj["status"].get("observedGeneration"))
            if isinstance(observed, int) and observed < meta.generation(obj):
                return False, f"{each['type']} is from an earlier generation"
            ok, message = _text(each.get("status")).lower() == (status or "true").lower(), ""
            if not ok and each.get("message"):
                message = f" ({each['message']})"
            return ok, f"{each['type']} is {each.get('status')}{message}"
    return False, f"it has no condition {name}"


def _field(wanted: ObjectState, values: list[Any]) -> tuple[bool, str]:
    if not values:
        # The API leaves out fields that are zero, such as readyReplicas.
        zero = wanted.equals in (None, "0", "false", "") and not wanted.at_least
        compared = wanted.equals is not None or wanted.at_least is not None
        return zero and compared, f"{wanted.path} is not set"
    for value in values:
        seen = f"{wanted.path} is {_text(value)[:100]}"
        if wanted.equals is not None and _text(value) != wanted.equals:
            return False, f"{seen}, not {wanted.equals}"
        number = type(value) in (int, float)
        if wanted.at_least is not None and not (number and value >= wanted.at_least):
            return False, f"{seen}, not at least {wanted.at_least}"
    return True, seen


def _text(value: Any) -> str:
    return value if isinstance(value, str) else json.dumps(value)
