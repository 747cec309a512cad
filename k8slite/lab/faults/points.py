"""The points at which a program changes its files, and the effects that wait for one. Pure."""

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

CALLS: Final = ("create", "write", "sync", "truncate", "rename", "delete")
CALL: Final = choice(*CALLS)
HOLD: Final = bounded_duration(60.0, zero=True)
SIMILAR_MAX: Final = 4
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
    """A kind of call on the files that match a pattern."""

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
    """A point that the pods of a fault have passed so many times."""

    point: Point
    count: int


@attrs.frozen
class SeenCall:
    """One call of a pod. `time` is in seconds since 1970."""

    time: float
    pod: str
    call: str
    path: str
    to: str = ""


@attrs.frozen
class CallsSeen:
    """What the tracers of a fault have seen."""

    reached: float = 0.0
    """When the first pod reached the point, in seconds since 1970; 0 if none has."""
    pods: tuple[str, ...] = ()
    """The pods that have reached it."""
    points: tuple[SeenPoint, ...] = ()
    recent: tuple[SeenCall, ...] = ()
    """The last calls of the first of these pods, up to the one at the point."""
    unseen: tuple[str, ...] = ()
    """How the programs write without a call that can be seen, such as `mmap of /data/db`."""


@attrs.frozen(kw_only=True)
class Trigger:
    """The point in a program for which a fault waits."""

    before: str = option(CALL, "strike when the program is about to make such a call", "")
    after: str = option(CALL, "strike when such a call has succeeded", "")
    path: str = option(TEXT, "a pattern, such as *.wal (default: any file on a volume)", "")
    to: str = option(TEXT, "for a rename: a pattern of the new name", "")
    following: str = option(CALL, "the previous call on the same file must be this one", "")
    nth: int = option(integer(1, 10**9), "strike at the nth such call of a pod (default: 1)", 1)
    start: str = option(
        choice("first", "next"), "count from the pod's very first start, or from its next one", ""
    )
    hold: float = option(HOLD, "first hold the calling thread so long, while others go on", 0.0)
    stall: bool = option(BOOLEAN, "meanwhile also hold other threads that change files", False)
    together: float = option(HOLD, "how long one pod is held for the others (default: 3s)", 3.0)

    def __attrs_post_init__(self) -> None:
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
    pairs = [each.partition("=") for each in re.split(r",\s*(?=\w+=)", text)]
    if not all(sign for _, sign, _ in pairs):
        raise Invalid(f"must be like before=rename,path=*/db, not {json.dumps(text)}")
    return {name: _value_of(name, value) for name, _, value in pairs}


def _value_of(name: str, text: str) -> object:
    if name == "nth" and text.isdecimal():
        return int(text)
    return {"true": True, "false": False}.get(text, text) if name == "stall" else text


def _read_trigger(value: Any) -> Trigger:
    trigger: Trigger = _FIELDS.read(_fields_in(value) if isinstance(value, str) else value)
    if not trigger.call:
        raise Invalid(f"needs 'before' or 'after', with one of {', '.join(CALLS)}")
    return trigger


TRIGGER: Final = Type(_read_trigger, _FIELDS.schema, _FIELDS.write)
TriggerLike = Mapping[str, Any] | str
AT_HELP: Final = "wait for a call of the pods on a file, such as before=rename,path=*/db"


def similar_points(wanted: Point, seen: Iterable[SeenPoint]) -> list[Point]:
    """The points that a user may have meant by one that was not reached, the likeliest first."""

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
    """The calls of pods on their files are observed. The subclasses also act on them."""

    at: Trigger

    @property
    def waits(self) -> bool:
        """Whether the fault's duration begins only when its point is reached."""
        return bool(self.at.call)


@attrs.frozen
class StoppedAtPoint(Traced):
    """Pods are held at a point, and there they are `killed`, or else paused."""

    killed: Killed | None = None

    @property
    def then(self) -> Killed | Paused:
        return self.killed or Paused()


@attrs.frozen(kw_only=True)
class FailingCalls(Traced):
    """Calls fail with an errno, write only a part of their bytes, or begin late."""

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
    """For an IOChaos, in place of `calls`: methods of FUSE. As in Chaos Mesh, such a failure never
    reaches the disk, and only the first container is hit unless the fault names others."""
    expression: str = ""
    """With `methods`: a regular expression for the paths."""
    seed: int = 0
