"""Maps store errors to etcd's gRPC status codes and messages. Pure."""

from __future__ import annotations

from typing import Final

from raftkv import errors
from raftkv.base.grpc.status import GrpcError, Status
from raftkv.errors import KvError

EXACT: Final[tuple[tuple[type[KvError], Status], ...]] = (
    (errors.EmptyKey, Status.INVALID_ARGUMENT),
    (errors.KeyNotFound, Status.INVALID_ARGUMENT),
    (errors.DuplicateKey, Status.INVALID_ARGUMENT),
    (errors.TooManyOps, Status.INVALID_ARGUMENT),
    (errors.RequestTooLarge, Status.INVALID_ARGUMENT),
    (errors.Compacted, Status.OUT_OF_RANGE),
    (errors.FutureRevision, Status.OUT_OF_RANGE),
    (errors.NoSpace, Status.RESOURCE_EXHAUSTED),
    (errors.LeaseNotFound, Status.NOT_FOUND),
    (errors.LeaseExists, Status.FAILED_PRECONDITION),
    (errors.LeaseTtlTooLarge, Status.OUT_OF_RANGE),
    (errors.MemberNotFound, Status.NOT_FOUND),
    (errors.MemberExists, Status.FAILED_PRECONDITION),
    (errors.LearnerNotReady, Status.FAILED_PRECONDITION),
    (errors.TooManyLearners, Status.FAILED_PRECONDITION),
    (errors.UnhealthyCluster, Status.UNAVAILABLE),
    (errors.TooManyRequests, Status.RESOURCE_EXHAUSTED),
    (errors.NoLeader, Status.UNAVAILABLE),
    (errors.NotLeader, Status.FAILED_PRECONDITION),
    (errors.LeaderChanged, Status.UNAVAILABLE),
    (errors.Timeout, Status.UNAVAILABLE),
    (errors.Corrupt, Status.DATA_LOSS),
    (errors.InvalidAuthToken, Status.UNAUTHENTICATED),
    (errors.PermissionDenied, Status.PERMISSION_DENIED),
    (errors.AuthOldRevision, Status.INVALID_ARGUMENT),
    (errors.AuthFailed, Status.INVALID_ARGUMENT),
    (errors.UserEmpty, Status.INVALID_ARGUMENT),
    (errors.RoleEmpty, Status.INVALID_ARGUMENT),
    (errors.InvalidAuthManagement, Status.INVALID_ARGUMENT),
)
"""Errors that etcd has with the same text, by which clients identify them."""


def rpc_error(error: KvError) -> GrpcError:
    """The status and text for an error."""
    for kind, status in EXACT:
        if isinstance(error, kind):
            return GrpcError(status, kind.text)
    if isinstance(error, errors.UnknownOutcome):
        return GrpcError(
            Status.UNAVAILABLE,
            "etcdserver: request timed out, possibly due to previous leader failure",
        )
    if isinstance(error, errors.NotCapable) and str(error).startswith("unknown operation"):
        text = f"{error.text}: the leader runs an older version; upgrade every member first"
        return GrpcError(Status.FAILED_PRECONDITION, text)
    if isinstance(error, errors.AuthError | errors.NotCapable):
        return GrpcError(Status.FAILED_PRECONDITION, str(error))
    if isinstance(error, errors.InvalidRequest):
        return GrpcError(Status.INVALID_ARGUMENT, str(error))
    return GrpcError(Status.UNAVAILABLE, str(error))
