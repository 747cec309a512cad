"""Journal records that show whether a result carries over to Kubernetes. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple


class ClusterSettings(NamedTuple):
    """How the cluster differs from a realistic cluster. A realistic cluster has no such record."""

    t: float
    timeouts: Sequence[tuple[str, float, float]] = ()
    """The name of each shortened timeout, its seconds, and its seconds in Kubernetes."""
    protections: Sequence[str] = ()
    """The names of the active protections, such as `store_failover`."""
    election_timeout: float = 1.0
    """The store's election timeout in seconds, if that is longer than etcd's default."""


class ApiClients(NamedTuple):
    """These pods had the token of a service account to which the user has granted a role."""

    t: float
    pods: Sequence[str] = ()


class FailurePostponed(NamedTuple):
    """A component did not act on an expired timeout, because the cluster lacked CPU time."""

    t: float
    component: str
    failure: str
    """What Kubernetes would have begun, such as "an election"."""


class VolumeMoved(NamedTuple):
    """A pod was scheduled with a ReadWriteOnce volume that had been used in another zone."""

    t: float
    claim: str
    """The PersistentVolumeClaim, as NAMESPACE/NAME."""
    source: str
    destination: str


class VolumeShared(NamedTuple):
    """Pods on two nodes ran with the same ReadWriteOnce volume at once."""

    t: float
    claim: str
    """The PersistentVolumeClaim, as NAMESPACE/NAME."""
    nodes: Sequence[str] = ()
