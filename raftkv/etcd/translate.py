"""Converts requests of etcd's API to those of the store, and results to responses. Pure.

The store's formats are described in `raftkv.wire.protocol` and `raftkv.mvcc.commands`. Some checks
that etcd makes first are made here, because the store makes them later or returns another error.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.errors import EmptyKey, InvalidRequest, KeyNotFound, LeaseNotFound, TooManyOps
from raftkv.etcd.outcomes import lease_provided, value_provided
from raftkv.etcd.ranges import arranged, check_sorting, needs_all

__all__ = [
    "delete_command",
    "delete_response",
    "event",
    "pair_parts",
    "put_command",
    "put_response",
    "range_operation",
    "range_parts",
    "range_response",
    "txn_command",
    "txn_response",
    "writes",
]

KeyValue: Final = MESSAGES["KeyValue"]
Event: Final = MESSAGES["Event"]
Header: Final = MESSAGES["ResponseHeader"]
RangeResponse: Final = MESSAGES["RangeResponse"]
PutResponse: Final = MESSAGES["PutResponse"]
DeleteRangeResponse: Final = MESSAGES["DeleteRangeResponse"]
ResponseOp: Final = MESSAGES["ResponseOp"]
TxnResponse: Final = MESSAGES["TxnResponse"]

OPERATORS: Final = {0: "=", 1: ">", 2: "<", 3: "!="}
TARGETS: Final = {
    0: ("version", "version"),
    1: ("create", "create_revision"),
    2: ("mod", "mod_revision"),
    3: ("value", "value"),
    4: ("lease", "lease"),
}
"""Target of a comparison -> the store's name, and the field with the operand."""
OPS_MAX: Final = 128
PART_PAIRS: Final = 1000


def key_value(pair: Sequence[Any]) -> Any:
    key, value, created, modified, version, lease = pair
    return KeyValue(
        key=key,
        value=value,
        create_revision=created,
        mod_revision=modified,
        version=version,
        lease=lease,
    )


def event(row: Sequence[Any]) -> Any:
    """Convert an event of the protocol: `[type, pair, previous pair or nil]`."""
    kind, pair, previous = row
    found = Event(type=0 if kind == "put" else 1, kv=key_value(pair))
    if previous is not None:
        found.prev_kv.CopyFrom(key_value(previous))
    return found


# --- ranges -------------------------------------------------------------------------------------


def range_operation(request: Any) -> list[Any]:
    """`["range", key, end, limit, revision, keys_only, count_only]`. Raises KvError.

    With a sort target, values are read even if only keys are requested.
    """
    if not request.key:
        raise EmptyKey
    check_sorting(request)
    limit = 0 if needs_all(request) else max(request.limit, 0)
    if limit and request.sort_target:
        limit += 1  # without a sort order, etcd sorts only the first limit + 1 pairs
    return [
        "range",
        request.key,
        request.range_end or None,
        limit,
        max(request.revision, 0),
        request.keys_only and not request.sort_target,
        request.count_only,
    ]


def range_response(request: Any, result: Sequence[Any], header: Any) -> Any:
    """The response for `[kvs, count, more, revision]`."""
    pairs, count, more, _ = result
    pairs, cut = arranged(request, pairs)
    response = RangeResponse(header=header, more=more or cut, count=count)
    _add_pairs(response, pairs, request.keys_only)
    return response


def range_parts(request: Any, result: Sequence[Any], header: Any) -> Iterator[Any]:
    """Like `range_response`, but in parts, which take some milliseconds each."""
    pairs, count, more, _ = result
    pairs, cut = arranged(request, pairs)
    yield RangeResponse(header=header, more=more or cut, count=count)
    yield from pair_parts(pairs, request.keys_only)


def pair_parts(pairs: Sequence[Sequence[Any]], keys_only: bool) -> Iterator[Any]:
    """Responses to a range that have only pairs."""
    for start in range(0, len(pairs), PART_PAIRS):
        part = RangeResponse()
        _add_pairs(part, pairs[start : start + PART_PAIRS], keys_only)
        yield part


def _add_pairs(response: Any, pairs: Sequence[Sequence[Any]], keys_only: bool) -> None:
    """Fill messages in place, which takes half the time of making and copying them."""
    for key, value, created, modified, version, lease in pairs:
        kv = response.kvs.add()
        kv.key, kv.create_revision, kv.mod_revision, kv.version = key, created, modified, version
        if lease:
            kv.lease = lease
        if not keys_only:
            kv.value = value


# --- writes -------------------------------------------------------------------------------------


def put_command(request: Any) -> list[Any]:
    """`["put", key, value, lease, want_prev]`. Raises KvError, GrpcError."""
    if not request.key:
        raise EmptyKey
    if request.ignore_value and request.value:
        raise value_provided()
    if request.ignore_lease and request.lease:
        raise lease_provided()
    if request.lease < 0:
        raise LeaseNotFound
    return [
        "put",
        request.key,
        None if request.ignore_value else request.value,
        None if request.ignore_lease else request.lease,
        request.prev_kv,
    ]


def put_response(result: Sequence[Any], header: Any) -> Any:
    """The response for `[revision, previous pair or nil]`."""
    previous = result[1]
    return PutResponse(header=header, prev_kv=None if previous is None else key_value(previous))


def delete_command(request: Any) -> list[Any]:
    """`["delete", key, end, want_prev]`. Raises EmptyKey."""
    if not request.key:
        raise EmptyKey
    return ["delete", request.key, request.range_end or None, request.prev_kv]


def delete_response(result: Sequence[Any], header: Any) -> Any:
    """The response for `[revision, deleted, previous pairs]`."""
    _, deleted, previous = result
    return DeleteRangeResponse(
        header=header, deleted=deleted, prev_kvs=[key_value(pair) for pair in previous]
    )


# --- transactions -------------------------------------------------------------------------------


def txn_command(request: Any) -> list[Any]:
    """`["txn", compares, success, failure]`. Raises KvError, GrpcError."""
    if max(len(request.compare), len(request.success), len(request.failure)) > OPS_MAX:
        raise TooManyOps
    return [
        "txn",
        [_compare(each) for each in request.compare],
        [_operation(each) for each in request.success],
        [_operation(each) for each in request.failure],
    ]


def _compare(compare: Any) -> list[Any]:
    if not compare.key:
        raise EmptyKey
    if compare.target not in TARGETS or compare.result not in OPERATORS:
        raise InvalidRequest("etcdserver: unknown target or result of a comparison")
    target, field = TARGETS[compare.target]
    # If the operand has another type than the target, it counts as zero, as in etcd.
    operand = getattr(compare, field)
    return [compare.key, compare.range_end or None, target, OPERATORS[compare.result], operand]


def _operation(operation: Any) -> list[Any]:
    kind = operation.WhichOneof("request")
    if kind == "request_range":
        return range_operation(operation.request_range)
    if kind == "request_put":
        return put_command(operation.request_put)
    if kind == "request_delete_range":
        return delete_command(operation.request_delete_range)
    if kind == "request_txn":
        return txn_command(operation.request_txn)
    raise KeyNotFound


def writes(command: Sequence[Any]) -> bool:
    """Whether a txn may write."""
    return any(
        writes(op) if op[0] == "txn" else op[0] != "range"
        for branch in command[2:]
        for op in branch
    )


def txn_response(request: Any, result: Sequence[Any], header: Any) -> Any:
    """The response for `[revision, succeeded, results]`. Headers of parts have only a revision."""
    _, succeeded, rows = result
    operations = request.success if succeeded else request.failure
    responses = [_part(op, row) for op, row in zip(operations, rows, strict=True)]
    return TxnResponse(header=header, succeeded=succeeded, responses=responses)


def _part(operation: Any, row: Sequence[Any]) -> Any:
    kind = operation.WhichOneof("request")
    if kind == "request_range":
        header = Header(revision=row[3])
        return ResponseOp(response_range=range_response(operation.request_range, row, header))
    header = Header(revision=row[0])
    if kind == "request_put":
        return ResponseOp(response_put=put_response(row, header))
    if kind == "request_delete_range":
        return ResponseOp(response_delete_range=delete_response(row, header))
    return ResponseOp(response_txn=txn_response(operation.request_txn, row, Header()))
