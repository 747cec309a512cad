"""Crash points, the syscalls at which a program changes its files, and their triggers. Pure."""

from __future__ import annotations

import contextlib
import difflib
import json
import re
from collections.abc import Iterable, Mapping
from typing import Any, Final

import attrs

from k8slite.grammar.fields import BOOLEAN, TEXT, Invalid, Type, choice, integer, option, record
from k8slite.lab.base.path_patterns import short_name
from k8slite.lab.faults.effect_values import Killed, Paused
from k8slite.lab.faults.options import bounded_duration
from raftkv.base.moments import Moment

CALLS: Final = ("create", "write", "sync", "truncate", "rename", "delete")
CALL: Final = choice(*CALLS)
MOMENT: Final = choice(*map(str, Moment))
HOLD: Final = bounded_duration(60.0, zero=True)
SIMILAR_MAX: Final = 4
_ONLY_FOR_SYSCALLS: Final = (
    "before", "after", "path", "to", "following", "start", "stall", "together",
)  # fmt: skip
_DONE: Final = {
    "create": "creating",
    "write": "writing",
    "sync": "syncing",
    "truncate": "truncating",
    "rename": "renaming",
    "delete": "deleting",
}


@attrs.frozen(order=True)
class Point:
    """A crash point: one kind of syscall on the files that match a pattern."""

    call: str
    path: str
    to: str = ""
    """The new name, for a rename."""
    following: str = ""
    """The kind of the previous call on the same file; empty for any."""

    def __str__(self) -> str:
        words = f"{self.call} {self.path} to {self.to}" if self.to else f"{self.call} {self.path}"
        return f"{words} following {self.following}" if self.following else words

    @property
    def words(self) -> str:
        """What a program does there, such as "renames log.new to log"."""
        words = f"{self.call}s {short_name(self.path)}"
        if self.to:
            words += f" to {short_name(self.to)}"
        if self.following == self.call:
            return f"{words} once more"
        return f"{words} (just after {_DONE[self.following]} it)" if self.following else words


@attrs.frozen
class SeenPoint:
    """A crash point, with the number of times that the traced pods reached it."""

    point: Point
    count: int


@attrs.frozen
class SeenCall:
    """One traced syscall of a pod. `time` is a Unix timestamp."""

    time: float
    pod: str
    call: str
    path: str
    to: str = ""


@attrs.frozen
class CallsSeen:
    """The syscalls that were traced for one fault."""

    reached: float = 0.0
    """When the first pod reached the point, in seconds since 1970; 0 if none has."""
    pods: tuple[str, ...] = ()
    """The pods that have reached it."""
    points: tuple[SeenPoint, ...] = ()
    recent: tuple[SeenCall, ...] = ()
    """The last syscalls of the first pod to reach the crash point, up to that point."""
    unseen: tuple[str, ...] = ()
    """The programs' writes that cannot be traced, such as `mmap of /data/db`."""


@attrs.frozen(kw_only=True)
class Trigger:
    """The `at` option of a fault: the crash point or the store's moment at which it fires."""

    before: str = option(CALL, "fire just before this syscall", "")
    after: str = option(CALL, "fire just after this syscall has succeeded", "")
    path: str = option(TEXT, "a path pattern, such as *.wal (default: any file on a volume)", "")
    to: str = option(TEXT, "for a rename: a pattern for the new name", "")
    following: str = option(CALL, "require this previous syscall on the same file", "")
    nth: int = option(integer(1, 10**9), "fire at the nth match in each pod (default: 1)", 1)
    start: str = option(
        choice("first", "next"), "count from the pod's first start, or from its next start", ""
    )
    hold: float = option(HOLD, "block only the calling thread for this long before firing", 0.0)
    stall: bool = option(BOOLEAN, "during hold, also block other threads' file writes", False)
    together: float = option(HOLD, "how long a pod waits for the other pods (default: 3s)", 3.0)
    moment: str = option(MOMENT, "instead of a syscall: a moment of the store's leader", "")

    def __attrs_post_init__(self) -> None:
        for name in _ONLY_FOR_SYSCALLS if self.moment else ():
            if getattr(self, name) != attrs.fields_dict(Trigger)[name].default:
                raise Invalid("applies only to a syscall, not to a moment of the store", name)
        if self.before and self.after:
            raise Invalid("give only one of 'before' and 'after'")
        if self.to and self.call != "rename":
            raise Invalid("applies only to a rename", "to")

    @property
    def call(self) -> str:
        return self.before or self.after

    @property
    def point(self) -> Point:
        return Point(self.call, self.path or "*", self.to, self.following)

    def __str__(self) -> str:
        if self.moment:
            return f"at {self.moment}" + (f" (occurrence {self.nth})" if self.nth > 1 else "")
        words = f"{'after' if self.after else 'before'} {self.point}"
        if self.nth > 1:
            words += f" (call {self.nth})"
        return f"{words} at its {self.start} start" if self.start else words


_FIELDS: Final = record(Trigger)


def _fields_in(text: str) -> Any:
    """Read the form of the command line: `before=rename,path=*/db`, or a mapping in YAML."""
    if text.lstrip().startswith("{"):
        import yaml  # slow to import

        with contextlib.suppress(yaml.YAMLError):
            return yaml.safe_load(text)
    if re.fullmatch("[a-z]+(-[a-z]+)+", text):
        return {"moment": MOMENT.read(text)}
    pairs = [each.partition("=") for each in re.split(r",\s*(?=\w+=)", text)]
    if not all(sign for _, sign, _ in pairs):
        moments = ", ".join(Moment)
        raise Invalid(
            f"must be like before=rename,path=*/db, not {json.dumps(text)}; the moments of the "
            f"store are {moments}"
        )
    return {name: _value_of(name, value) for name, _, value in pairs}


def _value_of(name: str, text: str) -> object:
    if name == "nth" and text.isdecimal():
        return int(text)
    return {"true": True, "false": False}.get(text, text) if name == "stall" else text


def _read_trigger(value: Any) -> Trigger:
    trigger: Trigger = _FIELDS.read(_fields_in(value) if isinstance(value, str) else value)
    if not (trigger.call or trigger.moment):
        raise Invalid(f"needs 'before' or 'after', with one of {', '.join(CALLS)}")
    return trigger


TRIGGER: Final = Type(_read_trigger, {"anyOf": [_FIELDS.schema, MOMENT.schema]}, _FIELDS.write)
TriggerLike = Mapping[str, Any] | str
AT_HELP: Final = (
    "fire at a crash point (a file syscall), such as before=rename,path=*/db, or at a moment of "
    f"the store: {', '.join(Moment)}"
)


def similar_points(wanted: Point, seen: Iterable[SeenPoint]) -> list[Point]:
    """Suggest observed crash points for one that was not reached, most similar first."""

    def likeness(point: Point) -> float:
        names = (each.rpartition("/")[2] for each in (wanted.path, point.path))
        ratio = difflib.SequenceMatcher(None, next(names), next(names)).ratio()
        return ratio + 0.5 if point.call == wanted.call else ratio

    points = [each.point for each in seen]
    if not wanted.following:
        points = [attrs.evolve(each, following="") for each in points]
    return sorted(dict.fromkeys(points), key=likeness, reverse=True)[:SIMILAR_MAX]


# The effects


@attrs.frozen
class Traced:
    """The file syscalls of pods are traced. Subclasses also inject a fault at them."""

    at: Trigger

    @property
    def waits(self) -> bool:
        """Whether the fault's duration begins only when its point is reached."""
        return bool(self.at.call)


@attrs.frozen
class StoppedAtPoint(Traced):
    """Pods are stopped at a crash point, and then killed if `killed` is set, or else paused."""

    killed: Killed | None = None

    @property
    def then(self) -> Killed | Paused:
        return self.killed or Paused()


@attrs.frozen(kw_only=True)
class FailingCalls(Traced):
    """Syscalls fail with an errno, write only some of their bytes, or are delayed."""

    calls: tuple[str, ...]
    errno: int = 0
    is_short: bool = False
    delay: float = 0.0
    times: int = 0
    """How many calls of each pod are hit; 0 for all."""
    share: float = 1.0
    then: Killed | None = None
    """How the pods are restarted at the end. They do not start again before that."""
    methods: tuple[str, ...] = ()
    """The FUSE methods of an IOChaos, used instead of `calls`.

    As in Chaos Mesh, such a failure never reaches the disk, and only the first container is hit
    unless the fault names others.
    """
    expression: str = ""
    """With `methods`: a regular expression for the paths."""
    seed: int = 0
