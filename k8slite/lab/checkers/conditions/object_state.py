"""Checks that Kubernetes objects are in a given state (`object` in `expect`)."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Sequence
from decimal import Decimal
from typing import Any, Final

from attrs import evolve, frozen

from k8slite.api import meta
from k8slite.api.kinds import Kind, by_name
from k8slite.api.meta import Obj
from k8slite.api.schema import type_of
from k8slite.api.selectors import parse_labels
from k8slite.api.tables.json_path import find, is_supported, parts_of
from k8slite.api.values import quantity
from k8slite.grammar.fields import (
    BOOLEAN,
    TEXT,
    Invalid,
    Type,
    integer,
    matching,
    option,
    shown,
    unknown,
)
from k8slite.lab.checkers.conditions.condition import Condition
from k8slite.lab.journal import Journal
from k8slite.lab.journal.secrets.foreign import redacted
from k8slite.lab.journal.verdict import Check, Subject
from k8slite.lab.objects.states import condition_state


def _read_scalar(value: Any) -> str:
    if not isinstance(value, str | int | float):
        raise Invalid(f"must be text, a number, true or false, not {shown(value)}")
    return str(value).lower() if isinstance(value, bool) else str(value)


_SCALAR: Final = Type(_read_scalar, {"type": ["string", "number", "boolean"]})
_MAPS: Final = ("data", "binaryData", "labels", "annotations", "nodeSelector", "limits", "requests")
"""Fields whose entries the API keeps even if they are zero."""


@frozen(kw_only=True)
class ObjectState(Condition):
    """Objects are in a state. Without further fields they must exist."""

    kind = "object"
    short = "ref"
    ref: str = option(
        matching(r"[A-Za-z][\w.-]*(/[^/\s]+)?", "KIND/NAME, or KIND with a selector"),
        "as for kubectl: deployment/web, or pods with a selector",
    )
    namespace: str = option(matching(r"[a-z0-9-]+", "a namespace"), "its namespace", "default")
    selector: str = option(TEXT, "labels, such as app=web", "", is_criterion=True)
    condition: str = option(
        TEXT, "a condition of its status: Available, or Ready=False", "", is_criterion=True
    )
    path: str = option(
        TEXT, "a JSONPath, such as .status.readyReplicas", "", key="jsonPath", is_criterion=True
    )
    equals: str | None = option(_SCALAR, "the value at jsonPath", None, is_criterion=True)
    at_least: int | None = option(
        integer(0, 10**9), "the minimum value at jsonPath", None, is_criterion=True
    )
    at_most: int | None = option(
        integer(0, 10**9), "the maximum value at jsonPath", None, is_criterion=True
    )
    count: int | None = option(
        integer(0, 10**6), "how many objects must be in the state", None, is_criterion=True
    )
    absent: bool = option(BOOLEAN, "require that no such object exists", False, is_criterion=True)

    def __attrs_post_init__(self) -> None:
        super().__attrs_post_init__()
        if self.selector and "/" in self.ref:
            raise Invalid("give either a name in ref or a selector", "selector")
        try:
            parse_labels(self.selector)
        except ValueError as error:
            raise Invalid(str(error), "selector") from None
        if self.path and not is_supported(self.path):
            raise Invalid(f"must be a JSONPath such as .status.phase, not {self.path}", "jsonPath")
        if not self.path and (self.equals, self.at_least, self.at_most) != (None, None, None):
            raise Invalid("'jsonPath' is missing: the field to compare")
        if self.absent and (self.condition or self.path or self.count is not None):
            raise Invalid("an absent object has no condition, field or count", "absent")

    def check_references(self, loads: Collection[str], faults: Collection[str]) -> None:
        """Check the references, and refuse an object name or field that cannot exist."""
        super().check_references(loads, faults)
        word, _, name = self.ref.partition("/")
        if (kind := by_name(word)) is None:
            return
        if kind.group in ("", "apps", "batch") and not re.fullmatch("[a-z0-9.-]*", name):
            raise Invalid(
                f"no {kind.kind} can be called {name}; for several, use a selector", "ref"
            )
        _check_path(kind, self.path)

    def check(self, journal: Journal) -> Check:
        check = super().check(journal)
        kind = by_name(self.ref.partition("/")[0])
        is_ours = self.namespace == "kube-system" or (kind is not None and kind.kind == "Node")
        return evolve(check, subject=Subject.CONTROL_PLANE) if is_ours else check

    @property
    def sees_data(self) -> bool:
        return False

    @property
    def description(self) -> str:
        return f"{self.ref} -l {self.selector}" if self.selector else self.ref


def _check_path(kind: Kind, path: str) -> None:
    """Raise Invalid if the fields at the start of a JSONPath are not in the schema of the kind."""
    struct = type_of(kind)
    plain = re.sub(r"\[[^'\"][^\]]*\]", "", path.strip().strip("{}$"))
    for name in plain.removeprefix(".").split("."):
        if struct is None or not name.isalnum() or name in ("kind", "apiVersion"):
            return
        if name not in struct.fields:
            raise Invalid(unknown("field", name, struct.fields), "jsonPath")
        field = struct.fields[name]
        struct = field.type if field.code == "@" and "{" not in field.shape else None


def state_of(wanted: ObjectState, objects: Sequence[Obj]) -> tuple[bool, str]:
    """Whether the selected objects are in the `wanted` state, and a text on what was seen."""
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
        parts.append(condition_state(obj, wanted.condition))
    if wanted.path:
        parts.append(_field(wanted, obj))
    wrong = [seen for ok, seen in parts if not ok]
    return not wrong, ", ".join(wrong or [seen for _, seen in parts]) or "it exists"


def _field(wanted: ObjectState, obj: Obj) -> tuple[bool, str]:
    values = find(obj, wanted.path)
    unset = f"{wanted.path} is not set"
    if wanted.equals is None and wanted.at_least is None and wanted.at_most is None:
        return _compare(wanted, values[-1]) if values else (False, unset)
    results = [_compare(wanted, value) for value in values]
    if _is_left_out(obj, wanted.path):
        equals = wanted.equals or "0"
        accepts_zero = (_is_equal(0, equals) or _is_equal(False, equals)) and not wanted.at_least
        results.append((accepts_zero, unset))
    if not results:
        return False, f"{wanted.path} matches nothing"
    return next((each for each in results if not each[0]), results[-1])


def _is_left_out(obj: Obj, path: str) -> bool:
    """Whether the path's last field is missing from something that exists.

    The API leaves out fields that are zero, such as readyReplicas. That does not hold for the items
    of a list or the entries of a map, nor for the fields of something that is missing itself.
    """
    *above, last = parts_of(path)
    names = [part.strip(".[]'\"") for part in above]
    is_field = re.fullmatch(r"\.?(\w+|\[['\"]\w+['\"]\])", last)
    if not is_field or ".." in above or (names and names[-1] in _MAPS):
        return False
    parents = find({"spec": {}, "status": {}, **obj}, "".join(above)) if above else [obj]
    return any(isinstance(each, dict) and not find(each, last) for each in parents)


def _compare(wanted: ObjectState, value: Any) -> tuple[bool, str]:
    text = _text(value)
    seen = f"{wanted.path} is {redacted(text)[:100]}"
    if wanted.equals is not None and not _is_equal(value, wanted.equals):
        return False, f"{seen}, not {redacted(wanted.equals)}"
    if wanted.at_least is None and wanted.at_most is None:
        return True, seen
    try:  # labels, quantities and the data of ConfigMaps are always text
        number = quantity.parse(text.strip())
    except ValueError:
        return False, f"{seen}, which is not a number"
    if wanted.at_most is not None and number > wanted.at_most:
        return False, f"{seen}, not at most {wanted.at_most}"
    if wanted.at_least is not None and number < wanted.at_least:
        return False, f"{seen}, not at least {wanted.at_least}"
    return True, seen


def _is_equal(value: Any, written: str) -> bool:
    """Compare text letter by letter, and a switch or a number by its meaning."""
    if isinstance(value, bool):
        return written.lower() in (("true", "yes", "on") if value else ("false", "no", "off"))
    if isinstance(value, int | float) and re.fullmatch(r"[-+]?\d+(\.\d+)?", written):
        return Decimal(written) == Decimal(str(value))
    return _text(value) == written


def _text(value: Any) -> str:
    return value if isinstance(value, str) else json.dumps(value)
