"""The records of a journal about the user's applications and their clients. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

STUCK_SECONDS: Final = 10.0
"""A member that has made no progress for this long is not merely slow."""


class AppState(NamedTuple):
    """An application was first seen, or its pods or leaders changed. Pods are NAMESPACE/NAME."""

    t: float
    app: str
    pods: Sequence[str] = ()
    leaders: Sequence[str] = ()
    """The pods that say that they lead."""
    unknown: Sequence[str] = ()
    """The pods that may be running, but did not answer."""
    earliest: float | None = None
    """For a pod that has begun to lead or stopped answering, the earliest time of that change."""
    settled: bool = False
    """Whether the runner has just waited for one leader after healing, with success."""


class ClientStarted(NamedTuple):
    """A client of an application has started. Its calls have this `process`."""

    t: float
    load: str
    process: str
    pod: str
    """Its own pod, NAMESPACE/NAME, on whose side it is in a partition."""


class HistoryDoubted(NamedTuple):
    """The calls of a load cannot show that it passes, for example without its final read."""

    t: float
    load: str
    reason: str
    voids: bool = False
    """Whether they cannot show that it fails either."""
    cause: str = ""
    """The value of a `Cause`, such as `unread`."""


class LastError(NamedTuple):
    """Records that a load's last operation of some kind through this pod failed."""

    t: float
    load: str
    pod: str
    error: str
    routine: bool = False
    """Whether clients got this error before any fault too, as they may from a follower."""


class DataGone(NamedTuple):
    """In the end, each pod that answered said that the load's data no longer exists."""

    t: float
    load: str
    error: str


class DirectClient(NamedTuple):
    """The client with this `process` uses only the database member in its own pod."""

    t: float
    load: str
    process: str


class MemberSettings(NamedTuple):
    """The durability settings that a database member reported before the first fault."""

    t: float
    load: str
    pod: str
    engine: str
    """The name of an engine in `lab/engines`."""
    settings: Mapping[str, str]
    persistent: bool = False
    """Whether its data outlives the pod, as far as the pod's volumes tell."""
    unmounted: str = ""
    """The data directory, if it is on no volume, so that it does not outlive the container."""
    host_path: str = ""
    """The directory of its node that holds the data, if the data is on a hostPath volume."""


class Replicated(NamedTuple):
    """These values have now been read on two members, or with `everywhere` on all of them."""

    t: float
    load: str
    values: Sequence[int]
    everywhere: bool = False


class MemberInSync(NamedTuple):
    """A broker's member has answered a question at `asked`: its replica is current."""

    t: float
    load: str
    pod: str
    asked: float


class MemberRolledBack(NamedTuple):
    """A member has gained these values while it lacked `missing` writes that all members had."""

    t: float
    load: str
    pod: str
    missing: int
    values: Sequence[int]


class MemberRead(NamedTuple):
    """How a member's own data differed from the primary's, after a wait of `waited` seconds."""

    t: float
    load: str
    pod: str
    ready: bool
    total: int = 0
    """The number of writes that the primary has."""
    missing: int = 0
    extra: int = 0
    unchanged: float = 0.0
    """For how many seconds the member had made no progress."""
    waited: float = 0.0
    error: str = ""
    """Why the member could not be read. The differences are then those of its `last_answer`."""
    last_answer: float = 0.0
    """When a member with an `error` last answered after the healing, or 0."""
    skipped: Sequence[int] = ()
    """The missing values that are older than writes that the member has."""
    cut_short: bool = False
    """Whether the wait for the member ended before its limit."""

    @property
    def is_stuck(self) -> bool:
        return self.unchanged >= STUCK_SECONDS

    @property
    def has_lasting_gap(self) -> bool:
        """Whether waiting is futile, since replication has gone past the missing writes."""
        return bool(self.skipped) and self.is_stuck and not self.error


class IndirectClients(NamedTuple):
    """All clients of a load connect to `host`, so that none stays with a pod that is cut off."""

    t: float
    load: str
    host: str


class WriteEndpoint(NamedTuple):
    """An address to which applications send writes. A load's first one is that of its `client`."""

    t: float
    load: str
    name: str
    host: str = ""
    """Empty if the clients ask a monitor for the primary, or try each pod."""
    monitor_host: str = ""
    """Where the clients ask a monitor, unless they ask the one in each pod."""


class DatabaseObject(NamedTuple):
    """A custom resource, write Service or ConfigMap that a fix may name, before the first fault."""

    t: float
    load: str
    api_version: str
    kind: str
    namespace: str
    name: str
    fields: Mapping[str, Any]
    """What a fix may change, by path. A field that may hold a password is left out."""
    is_resource: bool = False
    """Whether it is the custom resource that describes the database."""


class EndpointClient(NamedTuple):
    """The client with this `process` uses a write endpoint, but is not one of the load's own."""

    t: float
    load: str
    process: str
    endpoint: str
    anew: bool = False
    """Whether it opens a new connection for each write."""


class EndpointFailed(NamedTuple):
    """A new connection through an endpoint has failed with another error than the last one."""

    t: float
    load: str
    endpoint: str
    error: str


class ServedBy(NamedTuple):
    """From its call at `t` on, this member acknowledged a client's writes. "" if it is unknown."""

    t: float
    load: str
    process: str
    pod: str


class ReplicationLag(NamedTuple):
    """The age of the oldest write that a member was seen to lack before the first fault."""

    t: float
    load: str
    pod: str
    seconds: float
    outlasted: bool = True
    """Whether the member had received one of the load's writes by then."""


ApplicationRecord = (
    LastError
    | DataGone
    | DirectClient
    | MemberSettings
    | Replicated
    | MemberInSync
    | MemberRolledBack
    | MemberRead
    | IndirectClients
    | WriteEndpoint
    | DatabaseObject
    | EndpointClient
    | EndpointFailed
    | ServedBy
    | ReplicationLag
)
