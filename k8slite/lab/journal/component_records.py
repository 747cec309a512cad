"""Journal records that components report: elections, checksums and Leases (pure).

`records.py` has the rules for all records.
"""

from __future__ import annotations

from typing import NamedTuple


class RoleChanged(NamedTuple):
    """A member of the store changed its role, its term, or whom it follows."""

    t: float
    member: str
    role: str
    """`follower`, `pre-candidate`, `candidate` or `leader`."""
    term: int
    leader: str = ""
    reason: str = ""


class FirstCommit(NamedTuple):
    """A new leader committed the first entry of its term, and can answer from now on."""

    t: float
    member: str
    term: int
    entry: int = 0


class MembershipProposed(NamedTuple):
    """The store's leader appended a membership change to its log."""

    t: float
    member: str
    change: str
    """`add`, `promote` or `remove`."""
    id: int
    """The ID of the member that the change is about."""


class MomentHeld(NamedTuple):
    """The store's leader is holding a moment open for the fault with this id."""

    t: float
    member: str
    id: int
    text: str


class MomentEnded(NamedTuple):
    """A member no longer holds the moment for this fault. A killed member does not report that."""

    t: float
    member: str
    id: int


class ProgramSeen(NamedTuple):
    """A component of an upstream cluster reported a version that it has not run just before."""

    t: float
    component: str
    program: str
    """`etcd` or `kube-apiserver`."""
    version: str


StoreRecord = MembershipProposed | MomentHeld | MomentEnded | ProgramSeen


class Checksum(NamedTuple):
    """The checksum of a member's state after it applied the log up to this index; 0 for etcd."""

    t: float
    member: str
    applied: int
    revision: int
    digest: int


class LeaseHeld(NamedTuple):
    """The holder of a Lease changed with the write of `revision`. No holder: it was released."""

    t: float
    lease: str
    """The Lease, as NAMESPACE/NAME."""
    holder: str
    revision: int
    component: str = ""
    """The component or pod that the holder's identity stands for, if that is known."""
    transitions: int = 0
    """The Lease's `leaseTransitions`, which numbers the terms of its holders."""
    silence: float = 0.0
    """The time since the Lease was last seen to change."""
    early: float = 0.0
    """By how many seconds the Lease was taken before it expired, according to its own fields."""


class LeaseSought(NamedTuple):
    """A candidate found a Lease vacant, and tries to take it."""

    t: float
    lease: str
    candidate: str
    reason: str = ""


class LeaseWrite(NamedTuple):
    """A write that `holder` made as the leader by this Lease was committed at `revision`."""

    t: float
    lease: str
    holder: str
    revision: int
    transitions: int = 0


class LeaseExpiry(NamedTuple):
    """A Lease has run out without a successor, or its holder has renewed it after that."""

    t: float
    lease: str
    expired: bool
    silence: float = 0.0
    """The seconds since the last renewal of a Lease that has `expired`."""


class LastRenewal(NamedTuple):
    """The term of a Lease's holder has just ended or expired. It last renewed at `renewed`."""

    t: float
    lease: str
    renewed: float
    period: float = 0.0
    """The usual pause between its renewals, or 0 if it was not seen to renew."""
