"""Journal records for faults at crash points and for maintenance tasks. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from k8slite.grammar.fields import DURATION

MAINTENANCE: Final = "maintenance"
"""The kind of a `FaultStarted` that stands for a task of maintenance."""


def propagation_delay(step: Mapping[str, Any]) -> float:
    """The seconds for which a maintenance step makes the proxies keep a removed endpoint."""
    options = step.get(MAINTENANCE)
    delay = options.get("propagationDelay") if isinstance(options, dict) else None
    return float(DURATION.read(delay)) if delay else 0.0


class FaultArmed(NamedTuple):
    """A fault begins to wait for its point. Its `FaultStarted` has the time at which it strikes."""

    t: float
    id: int
    text: str


class CallsTraced(NamedTuple):
    """Records the file syscalls that a fault observed in its pods, from `t` to `end`."""

    t: float
    end: float
    id: int
    name: str = ""
    """The name that the scenario gave the fault."""
    reached: Sequence[str] = ()
    """The pods that have reached its point."""
    points: Sequence[tuple[str, str, str, str, int]] = ()
    """For each point: the call, its path, the new path, the call before it, and a count."""
    recent: Sequence[tuple[float, str, str, str]] = ()
    """The time, call and paths of the first pod's last calls, up to the one at the point."""
    unseen: Sequence[str] = ()
    """How the programs write without a call that can be seen."""


class EmptyDirLost(NamedTuple):
    """The task with this id has deleted a pod, and with it the data of these volumes."""

    t: float
    id: int
    pod: str
    volumes: Sequence[str] = ()


class NeverServed(NamedTuple):
    """A fault at an application's first start ended at `t`, and it had not served by `end`."""

    t: float
    end: float


class TaskFailed(NamedTuple):
    """The maintenance task with this id has failed, but something may have disturbed it."""

    t: float
    id: int
    error: str


class TaskAdapted(NamedTuple):
    """The maintenance task with this id could not go the usual way, and `text` says what it did."""

    t: float
    id: int
    text: str


class TaskWorked(NamedTuple):
    """The maintenance task with this id was seen in its critical step from `t` to `end`."""

    t: float
    end: float
    id: int


class FaultReleased(NamedTuple):
    """Hosts have left the fault with this id early, because a command removed or restarted them."""

    t: float
    id: int
    hosts: Sequence[str] = ()
    is_last: bool = False
    """Whether that has ended the fault."""


class InjectorFailed(NamedTuple):
    """k8slite's own injector failed during the fault with this id, and may have left pods down."""

    t: float
    id: int
    text: str


class CommandTimedOut(NamedTuple):
    """The command of the `run` step that began at `t` was stopped at its time limit."""

    t: float
    drains: bool = False
    """Whether the command line mentions a drain, as `kubectl drain` does."""


class EndedEarly(NamedTuple):
    """The run had failed with a known cause, so its other steps and the recovery were skipped."""

    t: float


class StepStarted(NamedTuple):
    """A `run` step has started its command. A `Step` follows when the command has ended."""

    t: float
    text: str
    background: bool = False


FaultRecord = (
    FaultArmed
    | CallsTraced
    | EmptyDirLost
    | NeverServed
    | TaskFailed
    | TaskAdapted
    | EndedEarly
    | TaskWorked
    | FaultReleased
    | InjectorFailed
    | CommandTimedOut
    | StepStarted
)
