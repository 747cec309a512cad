"""Limits the size of a response by the total bytes of its key-value pairs (pure).

A range read is truncated at the limit, and the client requests the rest. The result of a command in
the log cannot be truncated, so a command with too large a result is refused before it has any
effect. Single keys are not counted: a request can name only a few, and a value is no larger than a
request.
"""

from __future__ import annotations

from collections.abc import Sequence
from operator import itemgetter
from typing import Final, cast

from raftkv.base.kv.commands import Command, Operation
from raftkv.base.kv.results import KEY, VALUE, Kv, Result, TxnResult
from raftkv.errors import RequestTooLarge
from raftkv.mvcc.commands import unwrapped
from raftkv.mvcc.ranges import pairs_at
from raftkv.mvcc.steps import Steps
from raftkv.mvcc.store import Store

ANSWER_BYTES_MAX: Final = 16 * 1024 * 1024
"""Part of the log's format: replicas with different values would refuse different commands."""
PAIR_BYTES: Final = 64
"""Upper bound for the size of a pair without its key and value."""


def fitting(pairs: Sequence[Kv]) -> int:
    """How many of these pairs fit into one response; at least one, if there are any."""
    left = ANSWER_BYTES_MAX
    size = sum(sum(map(len, map(itemgetter(field), pairs))) for field in (KEY, VALUE))
    if size + PAIR_BYTES * len(pairs) <= left:  # This usual case needs no loop in Python.
        return len(pairs)
    for number, pair in enumerate(pairs):
        left -= len(pair[KEY]) + len(pair[VALUE]) + PAIR_BYTES
        if left < 0:
            return max(number, 1)
    return len(pairs)


def check_answer_in_steps(
    store: Store, operations: Sequence[Operation], newest: int
) -> Steps[None]:
    """Run `check_answer` in steps, as if `newest` were the store's revision."""
    count = size = 0
    for operation in operations:
        if operation[0] == "put":
            continue
        if operation[0] == "delete":
            _, key, end, want_previous = operation
            limit, revision, keys_only, count_only = 0, 0, False, not want_previous
        else:
            _, key, end, limit, revision, keys_only, count_only = operation
        if count_only or not end:
            continue
        for pairs in pairs_at(store, key, end, revision or newest, limit):
            count += len(pairs)
            size += sum(len(pair[KEY]) + (0 if keys_only else len(pair[VALUE])) for pair in pairs)
            if count > 1 and size + count * PAIR_BYTES > ANSWER_BYTES_MAX:
                raise RequestTooLarge(
                    f"etcdserver: the answer would be larger than {ANSWER_BYTES_MAX} bytes; "
                    "nothing was done: read the range outside of the transaction, or in parts"
                )
            yield


def has_pairs(command: Command, result: Result) -> bool:
    """Whether the result of a command contains pairs, and so may be large."""
    if not result[-1] or result[0] == "error":  # Pairs are always in the last item.
        return False
    kind = unwrapped(command)[0]
    if kind == "txn":
        _, _, rows = cast("TxnResult", result)
        return any(row[-1] for row in rows)  # A range ends with a revision, so it always counts.
    return kind in ("put", "delete")
