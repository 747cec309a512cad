"""All expected errors, shared by server and client.

Names and texts are those of etcd, because people and programs match on them. `code` identifies a
class on the wire. Broken invariants are AssertionErrors, which must not be caught.

A client can conclude from the class:

- `NotApplied`: the request had no effect. It may be sent again, to any member.
- `UnknownOutcome`: a write may or may not have been applied. Only reading can tell.
- all others: the request was refused. Sending it again gives the same answer.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, ClassVar


class KvError(Exception):
    """Base class. `str(error)` is a message for users."""

    code: ClassVar[str] = "Error"
    text: ClassVar[str] = "etcdserver: request failed"

    def __init__(self, message: str = "") -> None:
        super().__init__(message or self.text)

    def details(self) -> list[Any]:
        """The arguments of `from_details`, as plain values for msgpack."""
        return []

    @classmethod
    def from_details(cls, message: str, details: Sequence[Any]) -> KvError:
        """Make the error again from its message and the result of `details`."""
        return cls(message)


class NotApplied(KvError):
    """The request had no effect and may be repeated."""

    code = "NotApplied"
    text = "etcdserver: request was not applied"


# --- invalid requests ---------------------------------------------------------------------------


class InvalidRequest(KvError):
    """The request is malformed or not allowed. Sending it again does not help."""

    code = "InvalidRequest"
    text = "etcdserver: invalid request"


class EmptyKey(InvalidRequest):
    """The key is empty."""

    code = "EmptyKey"
    text = "etcdserver: key is not provided"


class KeyNotFound(InvalidRequest):
    """A put that should keep the value or lease of a key that does not exist."""

    code = "KeyNotFound"
    text = "etcdserver: key not found"


class DuplicateKey(InvalidRequest):
    """A transaction puts a key twice, or both puts and deletes it."""

    code = "DuplicateKey"
    text = "etcdserver: duplicate key given in txn request"


class TooManyOps(InvalidRequest):
    """A transaction has more than 128 comparisons, or operations in one branch."""

    code = "TooManyOps"
    text = "etcdserver: too many operations in txn request"


class RequestTooLarge(InvalidRequest):
    """A request exceeds 1.5 MiB, or a transaction's result would exceed 16 MiB."""

    code = "RequestTooLarge"
    text = "etcdserver: request is too large"


class ProtocolError(InvalidRequest):
    """Invalid data on a connection, which must then be closed."""

    code = "ProtocolError"
    text = "the other side does not speak this protocol"


# --- revisions ----------------------------------------------------------------------------------


class Compacted(KvError):
    """Raised for a compacted revision. `compact_revision` is the oldest left, or 0 if unknown."""

    code = "Compacted"
    text = "etcdserver: mvcc: required revision has been compacted"

    def __init__(self, message: str = "", compact_revision: int = 0) -> None:
        super().__init__(message)
        self.compact_revision = compact_revision

    def details(self) -> list[Any]:
        return [self.compact_revision]

    @classmethod
    def from_details(cls, message: str, details: Sequence[Any]) -> KvError:
        return cls(message, details[0] if details else 0)


class FutureRevision(KvError):
    """The store has not reached the requested revision yet."""

    code = "FutureRevision"
    text = "etcdserver: mvcc: required revision is a future revision"


class NoSpace(KvError):
    """The store has reached its quota, and refuses to grow. Delete keys, then compact."""

    code = "NoSpace"
    text = "etcdserver: mvcc: database space exceeded"


# --- leases -------------------------------------------------------------------------------------


class LeaseNotFound(KvError):
    """The lease has expired, was revoked, or never existed."""

    code = "LeaseNotFound"
    text = "etcdserver: requested lease not found"


class LeaseExists(KvError):
    """A lease with the requested id exists already."""

    code = "LeaseExists"
    text = "etcdserver: lease already exists"


class LeaseTtlTooLarge(KvError):
    """The requested TTL exceeds etcd's limit of 9,000,000,000 seconds."""

    code = "LeaseTtlTooLarge"
    text = "etcdserver: too large lease TTL"


# --- temporary failures of the cluster ----------------------------------------------------------


class Unavailable(NotApplied):
    """Raised when no member is reachable or able to serve requests. Nothing was applied."""

    code = "Unavailable"
    text = "etcdserver: unavailable"


class NoLeader(NotApplied):
    code = "NoLeader"
    text = "etcdserver: no leader"


class NotLeader(NotApplied):
    """Raised by a member that is not the leader. `leader` is the leader's ID (0 if unknown), and
    `address` is its client address as `HOST:PORT` (empty if unknown)."""

    code = "NotLeader"
    text = "etcdserver: not leader"

    def __init__(self, leader: int = 0, address: str = "", message: str = "") -> None:
        super().__init__(message)
        self.leader = leader
        self.address = address

    def details(self) -> list[Any]:
        return [self.leader, self.address]

    @classmethod
    def from_details(cls, message: str, details: Sequence[Any]) -> KvError:
        leader, address = details if len(details) == 2 else (0, "")
        return cls(leader, address, message)


class ProposalDropped(NotApplied):
    """The leader does not accept proposals now, during a transfer or with too many uncommitted."""

    code = "ProposalDropped"
    text = "raft proposal dropped"


class TooManyRequests(NotApplied):
    code = "TooManyRequests"
    text = "etcdserver: too many requests"


class LeaderChanged(KvError):
    """A read may be repeated. For a write, the client raises `UnknownOutcome` instead."""

    code = "LeaderChanged"
    text = "etcdserver: leader changed"


class SessionExpired(KvError):
    """Raised if the session expired. This attempt had no effect, but an earlier one may have."""

    code = "SessionExpired"
    text = "the client's session has expired"


class Timeout(KvError):
    code = "Timeout"
    text = "etcdserver: request timed out"


class UnknownOutcome(KvError):
    """The result of a write could not be learnt. It may have been applied once, or not at all."""

    code = "UnknownOutcome"
    text = "the outcome of the write is unknown: it may or may not have been applied"


# --- members ------------------------------------------------------------------------------------


class MemberNotFound(KvError):
    code = "MemberNotFound"
    text = "etcdserver: member not found"


class MemberExists(KvError):
    code = "MemberExists"
    text = "etcdserver: member ID already exist"


class MemberRemoved(KvError):
    """Raised when this member has been removed from the cluster and must stop."""

    code = "MemberRemoved"
    text = "the member has been permanently removed from the cluster"


class UnhealthyCluster(KvError):
    code = "UnhealthyCluster"
    text = "etcdserver: unhealthy cluster"


class LearnerNotReady(KvError):
    code = "LearnerNotReady"
    text = "etcdserver: can only promote a learner member which is in sync with leader"


class TooManyLearners(KvError):
    code = "TooManyLearners"
    text = "etcdserver: too many learner members in cluster"


class NotCapable(KvError):
    code = "NotCapable"
    text = "etcdserver: not capable"


class WrongCluster(KvError):
    """A peer of another cluster, or a known id with other data."""

    code = "WrongCluster"
    text = "etcdserver: cluster ID mismatch"


# --- users and roles ------------------------------------------------------------------------------


class AuthError(KvError):
    """Base class of the errors about users, roles and permissions."""

    code = "AuthError"


class UserEmpty(AuthError):
    code = "UserEmpty"
    text = "etcdserver: user name is empty"


class InvalidAuthToken(AuthError):
    code = "InvalidAuthToken"
    text = "etcdserver: invalid auth token"


class AuthOldRevision(AuthError):
    code = "AuthOldRevision"
    text = "etcdserver: revision of auth store is old"


class AuthFailed(AuthError):
    """The user does not exist, or has another password."""

    code = "AuthFailed"
    text = "etcdserver: authentication failed, invalid user ID or password"


class PermissionDenied(AuthError):
    """The user's roles do not allow the request."""

    code = "PermissionDenied"
    text = "etcdserver: permission denied"


class AuthNotEnabled(AuthError):
    code = "AuthNotEnabled"
    text = "etcdserver: authentication is not enabled"


class RootUserNotFound(AuthError):
    code = "RootUserNotFound"
    text = "etcdserver: root user does not exist"


class RootRoleNotGranted(AuthError):
    code = "RootRoleNotGranted"
    text = "etcdserver: root user does not have root role"


class UserExists(AuthError):
    code = "UserExists"
    text = "etcdserver: user name already exists"


class UserNotFound(AuthError):
    code = "UserNotFound"
    text = "etcdserver: user name not found"


class RoleEmpty(AuthError):
    code = "RoleEmpty"
    text = "etcdserver: role name is empty"


class RoleExists(AuthError):
    code = "RoleExists"
    text = "etcdserver: role name already exists"


class RoleNotFound(AuthError):
    code = "RoleNotFound"
    text = "etcdserver: role name not found"


class RoleNotGranted(AuthError):
    code = "RoleNotGranted"
    text = "etcdserver: role is not granted to the user"


class PermissionNotGranted(AuthError):
    code = "PermissionNotGranted"
    text = "etcdserver: permission is not granted to the role"


class InvalidAuthManagement(AuthError):
    """The change would lock root out, or names an empty range."""

    code = "InvalidAuthManagement"
    text = "etcdserver: invalid auth management"


# --- storage ------------------------------------------------------------------------------------


class Corrupt(KvError):
    code = "Corrupt"
    text = "etcdserver: corrupt cluster"


class StorageFailed(KvError):
    """Raised on an I/O error or full disk. The process must exit, as durability is unknown."""

    code = "StorageFailed"
    text = "etcdserver: storage failed"


class WalDamaged(Corrupt):
    """The log is damaged in a way that a crash cannot cause. The server must not start with it."""

    code = "WalDamaged"
    text = "the write-ahead log is damaged"

    def __init__(self, file: str, offset: int, advice: str, reason: str = "damaged") -> None:
        super().__init__(f"{file} is damaged at byte {offset}: {reason}; {advice}")
        self.file = file
        self.offset = offset
        self.advice = advice
        self.reason = reason

    def details(self) -> list[Any]:
        return [self.file, self.offset, self.advice, self.reason]

    @classmethod
    def from_details(cls, message: str, details: Sequence[Any]) -> KvError:
        if len(details) != 4:
            return Corrupt(message)
        return cls(*details)


class DataLost(Corrupt):
    """The member's log is missing, or is not the one that it had. It must be replaced."""

    code = "DataLost"
    text = "this member has lost its data"


class SnapshotDamaged(Corrupt):
    code = "SnapshotDamaged"
    text = "the snapshot is damaged: its checksum does not match its contents"


def _tree(base: type[KvError]) -> list[type[KvError]]:
    found = [base]
    for child in base.__subclasses__():
        found += _tree(child)
    return found


BY_CODE: dict[str, type[KvError]] = {error.code: error for error in _tree(KvError)}


def to_wire(error: KvError) -> list[Any]:
    """Convert an error to `[code, message, details]` for encoding with msgpack."""
    return [error.code, str(error), error.details()]


def from_wire(code: str, message: str, details: Sequence[Any] = ()) -> KvError:
    """Decode the output of `to_wire`. An unknown code becomes a plain KvError."""
    return BY_CODE.get(code, KvError).from_details(message, details)
