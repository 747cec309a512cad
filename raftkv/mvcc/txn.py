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

from raftkv.errors import KeyNotFound
from raftkv.mvcc.commands import Command, Kv
from raftkv.mvcc.leases import LeaseTable
from raftkv.mvcc.sizes import check_answer
from raftkv.mvcc.store import Store

__all__ = ["Plan", "check_kept", "check_operations", "comparison", "flattened", "holds", "planned"]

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
    operations: list[Command | Plan]


def planned(store: Store, txn: Command) -> Plan:
    """Evaluate the comparisons of a txn and of nested txns, and select their branches."""
    _, compares, success, failure = txn
    succeeded = all(holds(store, compare) for compare in compares)
    operations = success if succeeded else failure
    return Plan(succeeded, [planned(store, op) if op[0] == "txn" else op for op in operations])


def flattened(plan: Plan) -> Iterator[Command]:
    """The operations of a plan and its nested plans, in execution order."""
    for operation in plan.operations:
        if isinstance(operation, Plan):
            yield from flattened(operation)
        else:
            yield operation


def holds(store: Store, compare: Command) -> bool:
    """Whether a comparison is true for the key, or for every key of the range.

    For a missing key, all fields except the value are 0. A comparison of its value is always false.
    """
    key, end, target, _, _ = compare
    test, live = comparison(compare), store.index.live
    if not end:
        return test(live[key]) if key in live else target != "value" and test(ABSENT)
    if not store.index.count_live(key, end):
        return target != "value" and test(ABSENT)
    return all(test(live[each]) for each in store.index.live_keys(key, end))


def comparison(compare: Command) -> Callable[[Kv], bool]:
    """Whether a comparison is true for one pair."""
    _, _, target, relation, operand = compare
    field, test = FIELDS[target], OPERATORS[relation]
    return lambda pair: test(pair[field], operand)


def check_kept(store: Store, put: Command) -> None:
    """Raise KeyNotFound if a put should keep the value or lease of a missing key."""
    _, key, value, lease, _ = put
    if (value is None or lease is None) and key not in store.index.live:
        raise KeyNotFound


def check_operations(store: Store, leases: LeaseTable, operations: Sequence[Command]) -> None:
    """Check all operations before the first write.

    Raises KeyNotFound, LeaseNotFound, Compacted, FutureRevision, RequestTooLarge. The result does
    not depend on what `sweep` has freed, so it is the same on every replica.
    """
    for operation in operations:
        if operation[0] == "put":
            check_kept(store, operation)
            if operation[3]:
                leases.get(operation[3])
    for operation in operations:
        if operation[0] == "range":
            store.check_revision(operation[4])
    check_answer(store, operations)
