"""Says why an object is not yet as a test expects it. Pure."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any, Final

import attrs

from k8slite.api.meta import Obj

__all__ = ["NOT_YET", "Expectation"]

NOT_YET: Final = (LookupError, TypeError, AssertionError)
"""What a check raises when it looks at fields that an object does not have yet."""
_MISSING: Final = object()


@attrs.frozen
class Expectation:
    """All parts that are given must hold; see `Cluster.wait_for`."""

    condition: str = ""
    fields: Mapping[str, Any] = attrs.field(factory=dict)
    check: Callable[[Obj], object] | None = None

    def problem(self, obj: Obj) -> str:
        """What does not hold; "" if all does."""
        if self.condition and (problem := _condition_problem(obj, self.condition)):
            return problem
        for path, wanted in self.fields.items():
            if (found := _field(obj, path)) != wanted:
                return (
                    f"{path} is {'missing' if found is _MISSING else repr(found)}, not {wanted!r}"
                )
        try:
            return "" if self.check is None or self.check(obj) else "the check is false"
        except NOT_YET as error:
            return f"the check raises {error!r}"


def _condition_problem(obj: Obj, condition: str) -> str:
    type_, _, status = condition.partition("=")
    conditions = (obj.get("status") or {}).get("conditions") or ()
    found = next((c for c in conditions if str(c.get("type")).lower() == type_.lower()), None)
    if found is None:
        return f"it has no condition {type_}"
    if str(found.get("status")).lower() != (status or "True").lower():
        why = ": ".join(filter(None, (found.get("reason"), found.get("message"))))
        return f"{type_} is {found.get('status')}" + (f" ({why})" if why else "")
    observed = found.get("observedGeneration") or obj["status"].get("observedGeneration")
    generation = obj["metadata"].get("generation", 0)
    if isinstance(observed, int) and observed < generation:
        return f"{type_} is about generation {observed}, and the object has {generation}"
    return ""


def _field(value: Any, path: str) -> Any:
    """The value at a path such as `spec.containers[0].image`. A key may contain dots."""
    rest = path.lstrip(".")
    if not rest:
        return value
    if isinstance(value, list) and (index := re.match(r"\[(\d+)\]", rest)):
        number = int(index[1])
        return _field(value[number], rest[index.end() :]) if number < len(value) else _MISSING
    if isinstance(value, dict):
        for key in sorted(value, key=len, reverse=True):
            if rest.startswith(key) and rest[len(key) :][:1] in ("", ".", "["):
                return _field(value[key], rest[len(key) :])
    return _MISSING
