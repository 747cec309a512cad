"""Journal records about what the pods of a leader-elected application did. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, Literal, NamedTuple

LEASES: Final = "leases.coordination.k8s.io"


class PodWrite(NamedTuple):
    """An API server received a write from a pod at `t`, and answered it at `end`."""

    t: float
    end: float
    pod: str
    verb: str
    resource: str
    """Such as `configmaps` or `deployments.apps/status`."""
    name: str
    """NAMESPACE/NAME. Either part may be empty: audit events lack generated names."""
    status: int = 200

    @property
    def succeeded(self) -> bool:
        return 200 <= self.status < 300

    def renews(self, lease: str) -> bool:
        """Whether it acquired, renewed or released this Lease."""
        is_written = self.succeeded and self.verb in ("create", "update", "patch")
        return is_written and (self.resource, self.name) == (LEASES, lease)


class UnattributedWrite(NamedTuple):
    """A service account (NAMESPACE/NAME) made a write with a token that leads to no pod."""

    t: float
    end: float
    account: str
    verb: str
    resource: str


class LeaseUpdated(NamedTuple):
    """A `pod` wrote a Lease between `t` and `end`. Without a pod, our watch saw it change then."""

    t: float
    end: float
    lease: str
    holder: str = ""
    duration: float = 0.0
    revision: int = 0
    stamp: float | None = None
    """The `renewTime` that its writer claims."""
    pod: str = ""


class LeaseRead(NamedTuple):
    """A pod read a Lease, as a candidate does. For a list or a watch, the name may be empty."""

    t: float
    end: float
    pod: str
    lease: str


Audited = PodWrite | UnattributedWrite | LeaseUpdated | LeaseRead
"""The records that come from an audit log."""


class WorkLogged(NamedTuple):
    """A pod logged a line that matches the `logs` pattern of its application's leader rule."""

    t: float
    app: str
    pod: str


class PodProcess(NamedTuple):
    """A container of a pod has started, or all of them have frozen, resumed or stopped."""

    t: float
    pod: str
    event: Literal["started", "frozen", "resumed", "stopped"]


class InFlight(NamedTuple):
    """When another pod began to lead, so many of this pod's connections had undelivered data."""

    t: float
    pod: str
    connections: int


class ServesWebhooks(NamedTuple):
    """An application's pods are behind the Service of an admission webhook."""

    t: float
    app: str


class WorkWatched(NamedTuple):
    """The work of an application's pods is being recorded, or its Lease has a new duration."""

    t: float
    app: str
    lease: str = ""
    """The Lease of its leader rule, as NAMESPACE/NAME."""
    duration: float = 0.0
    busy: bool = False
    """Whether the scenario says that the leader always has work."""


class WorkItem(NamedTuple):
    """An object that was created during the run still exists at its end. Named as in `PodWrite`."""

    t: float
    app: str
    resource: str
    name: str
    created: float
    """Its creation time, which Kubernetes rounds down to a second."""
    has_dependents: bool = False
    """Whether it owns an object of a kind that the application's pods write."""


class LeaderService(NamedTuple):
    """A Service that reached only the leader before the faults reaches these pods at the end."""

    t: float
    app: str
    service: str
    by_label: bool
    """Whether a label kept the standbys out. Otherwise they were not ready."""
    pods: Sequence[str] = ()
    selects_none: bool = False
    """Whether no pod, ready or not, has the labels that it selects."""


WorkRecord = (
    Audited
    | WorkLogged
    | PodProcess
    | InFlight
    | ServesWebhooks
    | WorkWatched
    | WorkItem
    | LeaderService
)
