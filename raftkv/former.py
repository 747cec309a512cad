"""Adapters for released functions, which nothing in raftkv calls any more.

`raftkv.moved` gives them their former import paths.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

import trio

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.protocol import GrpcError, Status
from raftkv.base.grpc.service import Method
from raftkv.base.kv.commands import Operation
from raftkv.etcd.translate import to_delete, to_put, to_range, to_txn
from raftkv.etcd.users import NO_USERS, USER_ROUTES
from raftkv.mvcc.leases import LeaseTable
from raftkv.mvcc.sizes import check_answer_in_steps
from raftkv.mvcc.snapshot import Reader
from raftkv.mvcc.steps import finish
from raftkv.mvcc.store import Store
from raftkv.mvcc.txn import check_in_steps
from raftkv.server.peer import receive_greeting
from raftkv.wire.framing import FrameReader


def _as_list(row: Iterable[Any]) -> list[Any]:
    return [_as_list(each) if isinstance(each, tuple | list) else each for each in row]


def range_operation(request: Any) -> list[Any]:
    """Return the result of `to_range` as a list."""
    return _as_list(to_range(request))


def put_command(request: Any) -> list[Any]:
    """Return the result of `to_put` as a list."""
    return _as_list(to_put(request))


def delete_command(request: Any) -> list[Any]:
    """Return the result of `to_delete` as a list."""
    return _as_list(to_delete(request))


def txn_command(request: Any) -> list[Any]:
    """Return the result of `to_txn` as a list."""
    return _as_list(to_txn(request))


def user_methods() -> dict[str, Method]:
    """Build methods that reject every request with `NO_USERS`."""

    async def refuse(call: Any, request: Any) -> Any:
        raise GrpcError(Status.UNIMPLEMENTED, NO_USERS)

    # Any request can be read as a message without fields.
    method = Method(MESSAGES["AuthStatusRequest"], refuse)
    return {f"/etcdserverpb.Auth/{each.partition(':')[2]}": method for each in USER_ROUTES.split()}


def check_answer(store: Store, operations: Sequence[Operation]) -> None:
    """Raise RequestTooLarge if the ranges returned by these operations are too large."""
    finish(check_answer_in_steps(store, operations, store.revision))


def additions_of(data: bytes) -> Any:
    """The additions in a snapshot that `unpack` has accepted; None if it has none."""
    return Reader(iter([data])).additions


def check_operations(store: Store, leases: LeaseTable, operations: Sequence[Operation]) -> None:
    """Check all operations before the first write.

    Raises KeyNotFound, LeaseNotFound, Compacted, FutureRevision, RequestTooLarge. The result does
    not depend on what `sweep` has freed, so it is the same on every replica.
    """
    finish(check_in_steps(store, leases, operations))


async def read_greeting(stream: trio.abc.Stream, reader: FrameReader) -> tuple[list[Any], int]:
    """Receive a greeting, and return only its message and the sender's version."""
    return (await receive_greeting(stream, reader))[:2]
