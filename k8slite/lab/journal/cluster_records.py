"""Journal records for a cluster's health, pods and pod logs (pure).

`records.py` has the rules for all records.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, Literal, NamedTuple

from k8slite.lab.journal.egress_records import EgressBlocked

TERMINATED: Final = "Terminated"
"""The reason of a `PodEvent` whose text is the termination message of a container."""


class Member(NamedTuple):
    """The status of a member of the store, sampled. `role` is `down` if it does not answer."""

    t: float
    member: str
    role: str
    term: int = 0
    commit: int = 0
    applied: int = 0
    voter: bool = True


class Readiness(NamedTuple):
    """A node, pod or component was first seen, or changed its state."""

    t: float
    kind: Literal["node", "pod", "component"]
    name: str
    """The name of the node or component, or NAMESPACE/NAME of the pod."""
    state: Literal["ready", "unready", "gone"]
    reason: str = ""
    place: str = ""
    """The node of a pod, or the zone of a node or component."""


class PodEvent(NamedTuple):
    """A restart of a container, or an Event, of a pod that a fault has hit or that has crashed."""

    t: float
    pod: str
    """The pod, as NAMESPACE/NAME."""
    reason: str
    """`Restarted`, `Terminated`, or the reason of the Event."""
    text: str
    warning: bool = False


class EventCount(NamedTuple):
    """How often the `PodEvent` with the same time, pod and reason occurred."""

    t: float
    pod: str
    reason: str
    times: int = 1


class ContainerExit(NamedTuple):
    """A container of a pod whose logs are recorded has ended."""

    t: float
    pod: str
    container: str
    code: int
    reason: str
    """As in the pod's status, such as `Error` or `OOMKilled`."""
    logged: tuple[float, float] = (0.0, 0.0)
    """The times of the first and the last `LogLine` of this life of the container."""


class JobRunning(NamedTuple):
    """The setup has gone on, or has ended, although one of its Jobs had not finished."""

    t: float
    job: str
    """The Job, as NAMESPACE/NAME."""


class WorkloadState(NamedTuple):
    """The state of a Deployment, bare pod or the like after healing. It was ready before."""

    t: float
    name: str
    """The workload, such as `deployment/web`, with its namespace unless that is `default`."""
    state: Literal["unknown", "unready", "settling", "ready"]
    """`settling`: it is ready, but has not been so for long enough to rule out a crash loop."""
    problem: str = ""
    cause: str | None = None
    """The kind of the problem: a `Cause`, or "" for any other. Read it with `cause_of`."""


class Health(NamedTuple):
    """The health of the cluster was first seen, or changed. No problems: it is healthy."""

    t: float
    problems: Sequence[str] = ()
    cause: str | None = None
    """The kind of the problems: a `Cause`, or "" for any other. Read it with `cause_of`."""


class ApiOutage(NamedTuple):
    """The API accepted no write between `t` and `end`. Runs with an `api` load show that in it."""

    t: float
    end: float
    is_ongoing: bool = False
    """Whether the run ended before the outage did."""


class ProcessorTime(NamedTuple):
    """The seconds that processes spent running and waiting for a CPU between `t` and `end`."""

    t: float
    end: float
    group: Literal["cluster", "runner"]
    ran: float
    waited: float
    """The seconds spent waiting, summed like `ran` over the group's processes."""
    longest: float
    """The wait of the one process that waited longest."""

    @property
    def starved(self) -> bool:
        """Whether they waited three times as long as they ran, and one a quarter of the time."""
        return self.waited > 3 * self.ran and 4 * self.longest > self.end - self.t


class LogLine(NamedTuple):
    """A line of the log of a component, or of a container (NAMESPACE/POD/CONTAINER)."""

    t: float
    source: str
    text: str
    level: str = "info"


class LogGap(NamedTuple):
    """The journal lacks the lines that a container logged from `t` to `end`."""

    t: float
    end: float
    source: str
    lines: int = 0
    """How many were left out, or 0 if they could not be read."""


class QuorumForced(NamedTuple):
    """The store had no majority, and was made to continue from the log of one survivor.

    Revisions after `last_revision` are lost, and new writes get revisions after `new_revision`.
    Terms and log indexes continue from the survivor's, so they may repeat.
    """

    t: float
    survivor: str
    last_term: int
    last_revision: int
    new_revision: int

    def has_lost(self, revision: int) -> bool:
        return self.last_revision < revision <= self.new_revision


ClusterRecord = ApiOutage | EgressBlocked | EventCount | JobRunning | LogGap | QuorumForced
