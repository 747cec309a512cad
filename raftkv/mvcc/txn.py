"""Transactions: comparisons, and the checks that depend on state.

All comparisons, including those of nested transactions, are evaluated on the state before the
transaction. The operations then run in order, and each sees the writes of earlier ones.
`check_operations` makes all checks before the first write. So a transaction has either no effect or
its whole effect, in one revision.
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final

import attrs

from raftkv.base.kv.commands import Compare, Operation, Put, Txn
from raftkv.base.kv.results import Kv, OperationResult, TxnResult
from raftkv.errors import Compacted, FutureRevision, KeyNotFound
from raftkv.mvcc.leases import LeaseTable
from raftkv.mvcc.ranges import pairs_at, read_range
from raftkv.mvcc.sizes import check_answer_in_steps
from raftkv.mvcc.steps import Steps, finish
from raftkv.mvcc.store import Store

FIELDS: Final = {"value": 1, "create": 2, "mod": 3, "version": 4, "lease": 5}
OPERATORS: Final[dict[str, Callable[[Any, Any], bool]]] = {
    "=": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    ">": operator.gt,
}
ABSENT: Final[Kv] = (b"", b"", 0, 0, 0, 0)


@attrs.frozen(slots=True)
class Plan:
    """The operations that a txn will execute, in order. A nested txn is a Plan of its own."""

    succeeded: bool
    operations: list[Operation | Plan]


def planned(store: Store, txn: Txn) -> Plan:
    """Evaluate the comparisons of a txn and of nested txns, and select their branches."""
    return finish(plan_in_steps(store, txn, store.revision))


def plan_in_steps(store: Store, txn: Txn, revision: int) -> Steps[Plan]:
    """Run `planned` in steps, on the state at a revision."""
    _, compares, success, failure = txn
    succeeded = True
    for compare in compares:
        if not (succeeded := (yield from _holds_at(store, compare, revision))):
            break
    operations: list[Operation | Plan] = []
    for operation in success if succeeded else failure:
        if operation[0] == "txn":
            operations.append((yield from plan_in_steps(store, operation, revision)))
        else:
            operations.append(operation)
    return Plan(succeeded, operations)


def flattened(plan: Plan) -> Iterator[Operation]:
    """The operations of a plan and its nested plans, in execution order."""
    for operation in plan.operations:
        if isinstance(operation, Plan):
            yield from flattened(operation)
        else:
            yield operation


def holds(store: Store, compare: Compare) -> bool:
    """Whether a comparison is true for the key, or for every key of the range.

    For a missing key, all fields except the value are 0. A comparison of its value is always false.
    """
    return finish(_holds_at(store, compare, store.revision))


def _holds_at(store: Store, compare: Compare, revision: int) -> Steps[bool]:
    key, end, target, _, _ = compare
    test = comparison(compare)
    exists = False
    if end:
        for pairs in pairs_at(store, key, end, revision):
            if not all(map(test, pairs)):
                return False
            exists = exists or bool(pairs)
            yield
    elif pair := store.index.at(key, revision):
        return test(pair)
    return exists or (target != "value" and test(ABSENT))


def comparison(compare: Compare) -> Callable[[Kv], bool]:
    """Whether a comparison is true for one pair."""
    _, _, target, relation, operand = compare
    field, test = FIELDS[target], OPERATORS[relation]
    return lambda pair: test(pair[field], operand)


def check_kept(store: Store, put: Put) -> None:
    """Raise KeyNotFound if a put should keep the value or lease of a missing key."""
    _, key, value, lease, _ = put
    if (value is None or lease is None) and key not in store.index.live:
        raise KeyNotFound


def check_in_steps(
    store: Store, leases: LeaseTable, operations: Sequence[Operation]
) -> Steps[None]:
    """Run `check_operations` in steps."""
    for operation in operations:
        if operation[0] == "put":
            check_kept(store, operation)
            _, _, _, lease, _ = operation
            if lease:
                leases.get(lease)
    _check_revisions(operations, store.compact_revision, store.revision)
    return check_answer_in_steps(store, operations, store.revision)


def _check_revisions(operations: Sequence[Operation], oldest: int, newest: int) -> None:
    for operation in operations:
        if operation[0] == "range":
            _, _, _, _, revision, _, _ = operation
            if revision > newest:
                raise FutureRevision
            if 0 < revision < oldest:
                raise Compacted(compact_revision=oldest)


def read_only_txn(store: Store, txn: Txn) -> Steps[TxnResult]:
    """Run a txn without writes on the state at its first step, whatever is applied meanwhile."""
    oldest, newest = store.compact_revision, store.revision
    with store.retain(oldest):
        plan = yield from plan_in_steps(store, txn, newest)
        operations = list(flattened(plan))
        _check_revisions(operations, oldest, newest)
        yield from check_answer_in_steps(store, operations, newest)
        return (yield from _read_plan(store, plan, newest))


def _read_plan(store: Store, plan: Plan, newest: int) -> Steps[TxnResult]:
    results: list[OperationResult] = []
    for operation in plan.operations:
        if isinstance(operation, Plan):
            results.append((yield from _read_plan(store, operation, newest)))
        else:
            assert operation[0] == "range"
            results.append((yield from read_range(store, operation, newest)))
    return newest, plan.succeeded, results
