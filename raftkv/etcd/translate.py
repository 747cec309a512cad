"""Converts etcd API requests to store requests, and store results to etcd responses (pure).

The store's formats are described in `raftkv.wire.protocol` and `raftkv.base.kv`. Some checks
that etcd makes first are made here, because the store makes them later or returns another error.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final, cast

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.kv import results
from raftkv.base.kv.commands import Compare, Delete, Operation, Operator, Put, Range, Target, Txn
from raftkv.base.kv.results import DeleteResult, Kv, OperationResult, Page, PutResult, TxnResult
from raftkv.errors import EmptyKey, InvalidRequest, KeyNotFound, LeaseNotFound, TooManyOps
from raftkv.etcd.outcomes import lease_provided, value_provided
from raftkv.etcd.ranges import arranged, check_sorting, needs_all

KeyValue: Final = MESSAGES["KeyValue"]
Event: Final = MESSAGES["Event"]
Header: Final = MESSAGES["ResponseHeader"]
RangeResponse: Final = MESSAGES["RangeResponse"]
PutResponse: Final = MESSAGES["PutResponse"]
DeleteRangeResponse: Final = MESSAGES["DeleteRangeResponse"]
ResponseOp: Final = MESSAGES["ResponseOp"]
TxnResponse: Final = MESSAGES["TxnResponse"]

OPERATORS: Final[dict[int, Operator]] = {0: "=", 1: ">", 2: "<", 3: "!="}
TARGETS: Final[dict[int, tuple[Target, str]]] = {
    0: ("version", "version"),
    1: ("create", "create_revision"),
    2: ("mod", "mod_revision"),
    3: ("value", "value"),
    4: ("lease", "lease"),
}
"""Target of a comparison -> the store's name, and the field with the operand."""
OPS_MAX: Final = 128


def key_value(pair: Kv) -> Any:
    key, value, created, modified, version, lease = pair
    return KeyValue(
        key=key,
        value=value,
        create_revision=created,
        mod_revision=modified,
        version=version,
        lease=lease,
    )


def event(row: results.Event) -> Any:
    """Convert an event of the protocol: `[type, pair, previous pair or nil]`."""
    kind, pair, previous = row
    found = Event(type=0 if kind == "put" else 1, kv=key_value(pair))
    if previous is not None:
        found.prev_kv.CopyFrom(key_value(previous))
    return found


# --- ranges -------------------------------------------------------------------------------------


def to_range(request: Any) -> Range:
    """Convert a RangeRequest. Raises KvError.

    With a sort target, values are read even if only keys are requested.
    """
    if not request.key:
        raise EmptyKey
    check_sorting(request)
    limit = 0 if needs_all(request) else max(request.limit, 0)
    if limit and request.sort_target:
        limit += 1  # without a sort order, etcd sorts only the first limit + 1 pairs
    return (
        "range",
        request.key,
        request.range_end or None,
        limit,
        max(request.revision, 0),
        request.keys_only and not request.sort_target,
        request.count_only,
    )


def range_response(request: Any, result: Page, header: Any) -> Any:
    """The response for `[kvs, count, more, revision]`."""
    pairs, count, more, _ = result
    pairs, cut = arranged(request, pairs)
    response = RangeResponse(header=header, more=more or cut, count=count)
    add_pairs(response, pairs, request.keys_only)
    return response


def add_pairs(response: Any, pairs: Iterable[Kv], keys_only: bool) -> None:
    """Fill messages in place, which takes half the time of making and copying them."""
    for key, value, created, modified, version, lease in pairs:
        kv = response.kvs.add()
        kv.key, kv.create_revision, kv.mod_revision, kv.version = key, created, modified, version
        if lease:
            kv.lease = lease
        if not keys_only:
            kv.value = value


# --- writes -------------------------------------------------------------------------------------


def to_put(request: Any) -> Put:
    """Convert a PutRequest. Raises KvError, GrpcError."""
    key = request.key
    value = request.value
    lease = request.lease
    if not key:
        raise EmptyKey
    if request.ignore_value:
        if value:
            raise value_provided()
        value = None
    if request.ignore_lease:
        if lease:
            raise lease_provided()
        lease = None
    elif lease < 0:
        raise LeaseNotFound
    return "put", key, value, lease, request.prev_kv


def put_response(result: PutResult, header: Any) -> Any:
    """The response for `[revision, previous pair or nil]`."""
    _, previous = result
    return PutResponse(header=header, prev_kv=None if previous is None else key_value(previous))


def to_delete(request: Any) -> Delete:
    """Convert a DeleteRangeRequest. Raises EmptyKey."""
    if not request.key:
        raise EmptyKey
    return "delete", request.key, request.range_end or None, request.prev_kv


def delete_response(result: DeleteResult, header: Any) -> Any:
    """The response for `[revision, deleted, previous pairs]`."""
    _, deleted, previous = result
    return DeleteRangeResponse(
        header=header, deleted=deleted, prev_kvs=[key_value(pair) for pair in previous]
    )


# --- transactions -------------------------------------------------------------------------------


def to_txn(request: Any) -> Txn:
    """Convert a TxnRequest. Raises KvError, GrpcError."""
    compares = request.compare
    success = request.success
    failure = request.failure
    if max(len(compares), len(success), len(failure)) > OPS_MAX:
        raise TooManyOps
    # A repeated field has no iterator, so a loop over it would end with a costly IndexError.
    return (
        "txn",
        list(map(_compare, compares[:])),
        list(map(_operation, success[:])),
        list(map(_operation, failure[:])),
    )


def _compare(compare: Any) -> Compare:
    if not compare.key:
        raise EmptyKey
    if compare.target not in TARGETS or compare.result not in OPERATORS:
        raise InvalidRequest("etcdserver: unknown target or result of a comparison")
    target, field = TARGETS[compare.target]
    # If the operand has another type than the target, it counts as zero, as in etcd.
    operand = getattr(compare, field)
    return compare.key, compare.range_end or None, target, OPERATORS[compare.result], operand


def _operation(operation: Any) -> Operation | Txn:
    kind = operation.WhichOneof("request")
    if kind == "request_range":
        return to_range(operation.request_range)
    if kind == "request_put":
        return to_put(operation.request_put)
    if kind == "request_delete_range":
        return to_delete(operation.request_delete_range)
    if kind == "request_txn":
        return to_txn(operation.request_txn)
    raise KeyNotFound


def writes(command: Txn) -> bool:
    """Whether a txn may write."""
    _, _, success, failure = command
    return any(writes(op) if op[0] == "txn" else op[0] != "range" for op in (*success, *failure))


def txn_response(request: Any, result: TxnResult, header: Any) -> Any:
    """The response for `[revision, succeeded, results]`. Headers of parts have only a revision."""
    _, succeeded, rows = result
    operations = request.success if succeeded else request.failure
    responses = [_part(op, row) for op, row in zip(operations, rows, strict=True)]
    return TxnResponse(header=header, succeeded=succeeded, responses=responses)


def _part(operation: Any, row: OperationResult) -> Any:
    """Convert one result of a txn. Only the request tells which kind of result it is."""
    kind = operation.WhichOneof("request")
    if kind == "request_range":
        _, _, _, revision = page = cast("Page", row)
        header = Header(revision=revision)
        return ResponseOp(response_range=range_response(operation.request_range, page, header))
    header = Header(revision=row[0])
    if kind == "request_put":
        return ResponseOp(response_put=put_response(cast("PutResult", row), header))
    if kind == "request_delete_range":
        return ResponseOp(response_delete_range=delete_response(cast("DeleteResult", row), header))
    nested = txn_response(operation.request_txn, cast("TxnResult", row), Header())
    return ResponseOp(response_txn=nested)
