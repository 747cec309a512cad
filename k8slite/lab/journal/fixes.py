"""A fix: advice in words, and the typed changes from which the rest of its sentence is made. Pure.

The suites write every `ObjectChange` as a patch. So a new value must never come
from a Secret, a container's environment or its command line.
"""

from __future__ import annotations

import math
import shlex
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import yaml
from attrs import field, frozen

from k8slite.api import meta
from k8slite.api.meta import Obj


@frozen
class Target:
    """An API object that the run saw, or that a fix adds."""

    api_version: str
    kind: str
    namespace: str
    name: str
    owner: str = ""
    """Its controller, as in `Cluster pg`, which would revert a change. It then gets no patch."""

    @classmethod
    def of(cls, obj: Obj) -> Target:
        controller = meta.controller_of(obj)
        owner = f"{controller['kind']} {controller['name']}" if controller else ""
        return cls(obj["apiVersion"], obj["kind"], meta.namespace(obj), meta.name(obj), owner)

    @property
    def key(self) -> str:
        return f"{self.namespace}/{self.name}" if self.namespace else self.name

    def __str__(self) -> str:
        title = f"the {self.kind} {self.key}"
        return f"{title}, which the {self.owner} manages" if self.owner else title

    def to_json(self) -> dict[str, str]:
        names = {"namespace": self.namespace, "name": self.name}
        return {"apiVersion": self.api_version, "kind": self.kind, **names}


@frozen
class SetField:
    """Sets a field of a built-in object or a custom resource. None means that it is absent."""

    target: Target
    path: tuple[str | int, ...]
    """From the top of the object, or of `container`. A number is the index of an existing item."""
    present: Any = field(hash=False)
    new: Any = field(hash=False)
    container: str = ""
    """A container of the workload's pod template."""
    summary: str = ""
    """Words the change of a value that is too long to show, such as a configuration file."""

    @property
    def is_in_force(self) -> bool:
        return bool(self.present == self.new)

    @property
    def action(self) -> str:
        name = f"`{_name_of(self.path)}`"
        if self.summary:
            return f"{self.summary} in {name}"
        if self.new is None:
            return f"remove {name}"
        if self.present is None:
            return f"set {name} to {_shown(self.new)}"
        return f"change {name} from {_shown(self.present)} to {_shown(self.new)}"


@frozen
class AddItems:
    """Appends to an existing list, without repeating its items, which may hold passwords."""

    target: Target
    path: tuple[str | int, ...]
    items: Sequence[Any] = field(hash=False)

    @property
    def is_in_force(self) -> bool:
        return not self.items

    @property
    def action(self) -> str:
        return f"add {' and '.join(map(_shown, self.items))} to `{_name_of(self.path)}`"


@frozen
class MakeSidecar:
    """Moves a container to the end of `initContainers`, and sets `restartPolicy: Always`."""

    target: Target
    container: str
    index: int
    """Its position in `containers`."""
    has_init_containers: bool

    is_in_force = False

    @property
    def action(self) -> str:
        return f"move the container {self.container} to `initContainers`"


@frozen
class AddObject:
    """Adds an object that does not exist yet, such as a PodDisruptionBudget."""

    target: Target
    fields: Mapping[str, Any] = field(hash=False)
    """Its top-level fields except `apiVersion`, `kind` and `metadata`."""

    is_in_force = False

    @property
    def action(self) -> str:
        return f"create {self.target}"


@frozen
class SetSetting:
    """Sets a server's own setting. It has no patch, since only the user knows where it is set."""

    target: Target | None
    """The workload or custom resource that runs the server, if the run saw it."""
    name: str
    present: str | None
    """None if it is not set, or cannot be read."""
    new: str
    separator: str = " = "
    """What stands between a name and its value in the server's configuration file."""

    @property
    def is_in_force(self) -> bool:
        return self.present == self.new

    @property
    def action(self) -> str:
        action = f"set `{self.name}{self.separator}{self.new}`"
        return f"{action} instead of `{self.present}`" if self.present else action


@frozen
class AddFlag:
    """Changes how the test's clients connect. The command that repeats the tests gets the flag."""

    flag: str
    value: str

    target = None
    is_in_force = False

    @property
    def action(self) -> str:
        return _testing_with([self])


def _testing_with(flags: Sequence[AddFlag]) -> str:
    return f"test it with `{shlex.join(word for f in flags for word in (f.flag, f.value))}`"


ObjectChange = SetField | AddItems | MakeSidecar | AddObject
Change = ObjectChange | SetSetting | AddFlag


@frozen
class Fix:
    """What to do about a cause. `str()` gives its sentence, and `+` joins two parts of one."""

    advice: str = ""
    """The purpose of the changes, or the whole fix if no change follows from the run."""
    changes: tuple[Change, ...] = ()
    remark: str = ""
    """What follows the changes, such as where to make them."""

    @classmethod
    def of(cls, advice: str, changes: Iterable[Change]) -> Fix:
        """Leave out the changes that are in force already. If all are, there is no fix."""
        proposed = list(changes)
        needed = tuple(change for change in proposed if not change.is_in_force)
        return cls() if proposed and not needed else cls(advice, needed)

    def __bool__(self) -> bool:
        return bool(self.advice or self.changes)

    def __add__(self, other: Fix | str) -> Fix:
        other = as_fix(other)
        return Fix(
            self.advice + other.advice, (*self.changes, *other.changes), self.remark or other.remark
        )

    def __radd__(self, other: str) -> Fix:
        return Fix(other) + self

    def __str__(self) -> str:
        changes = describe(self.changes)
        text = f"{self.advice} ({changes})" if self.advice and changes else self.advice or changes
        return f"{text}; {self.remark}" if text and self.remark else text


def as_fix(fix: Fix | str) -> Fix:
    return Fix(fix) if isinstance(fix, str) else fix


def both(first: Fix, second: Fix) -> Fix:
    """Join two fixes, of which either may be empty."""
    return first + ", and " + second if first and second else first or second


def describe(changes: Sequence[Change]) -> str:
    """Word these changes, and name each target once."""
    actions: dict[str, list[str]] = {}
    for change in changes:
        if not isinstance(change, AddFlag):
            actions.setdefault(_place_of(change), []).append(change.action)
    if flags := [change for change in changes if isinstance(change, AddFlag)]:
        actions.setdefault("", []).append(_testing_with(flags))
    return "; ".join(place + " and ".join(alike) for place, alike in actions.items())


def _place_of(change: Change) -> str:
    if change.target is None or isinstance(change, AddObject):
        return ""
    if isinstance(change, SetSetting):
        return f"on the servers of the {change.target.kind} {change.target.key}, "
    if isinstance(change, SetField) and change.container:
        return f"in the container {change.container} of {change.target}, "
    return f"in {change.target}, "


def change_to_json(change: Change) -> dict[str, Any]:
    values: dict[str, Any]
    found = {"target": change.target and change.target.to_json(), "container": None, "field": None}
    match change:
        case SetField():
            where = {"container": change.container or None, "field": _name_of(change.path)}
            return {"type": "field", **found, **where, "present": change.present, "new": change.new}
        case AddItems():
            values = {"field": _name_of(change.path), "present": None, "new": list(change.items)}
            return {"type": "items", **found, **values}
        case MakeSidecar():
            values = {"present": "containers", "new": "initContainers"}
            return {"type": "sidecar", **found, "container": change.container, **values}
        case AddObject():
            return {"type": "object", **found, "present": None, "new": dict(change.fields)}
        case AddFlag():
            values = {"field": change.flag, "present": None, "new": change.value}
            return {"type": "flag", **found, **values}
        case SetSetting():
            values = {"field": change.name, "new": change.new}
            return {"type": "setting", **found, "present": change.present, **values}


def _name_of(path: Sequence[str | int]) -> str:
    steps = (f"[{step}]" if isinstance(step, int) else f".{step}" for step in path)
    return "".join(steps).removeprefix(".")


def _shown(value: Any) -> str:
    """Write a value as YAML on one line."""
    text = yaml.safe_dump([value], default_flow_style=True, sort_keys=False, width=math.inf)
    return f"`{' '.join(text.split())[1:-1]}`"
