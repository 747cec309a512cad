"""Converts errors to etcd's: the gRPC status, and the exact text that clients match. Pure."""

from __future__ import annotations

from raftkv import errors
from raftkv.base.grpc.status import GrpcError, Status


def timed_out() -> GrpcError:
    return GrpcError(Status.UNAVAILABLE, errors.Timeout.text)


def no_leader() -> GrpcError:
    return GrpcError(Status.UNAVAILABLE, errors.NoLeader.text)


def value_provided() -> GrpcError:
    return GrpcError(Status.INVALID_ARGUMENT, "etcdserver: value is provided")


def lease_provided() -> GrpcError:
    return GrpcError(Status.INVALID_ARGUMENT, "etcdserver: lease is provided")


def bad_urls() -> GrpcError:
    return GrpcError(Status.INVALID_ARGUMENT, "etcdserver: given member URLs are invalid")


def peer_url_exists() -> GrpcError:
    return GrpcError(Status.FAILED_PRECONDITION, "etcdserver: Peer URLs already exists")


def not_learner() -> GrpcError:
    return GrpcError(Status.FAILED_PRECONDITION, "etcdserver: can only promote a learner member")


def not_enough_started() -> GrpcError:
    text = "etcdserver: re-configuration failed due to not enough started members"
    return GrpcError(Status.FAILED_PRECONDITION, text)


def bad_leader_transferee() -> GrpcError:
    return GrpcError(Status.FAILED_PRECONDITION, "etcdserver: bad leader transferee")
