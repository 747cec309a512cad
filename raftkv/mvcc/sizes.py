"""Limits the size of responses, in bytes of the pairs in them. Pure.

A range read is truncated at the limit, and the client requests the rest. The result of a command in
the log cannot be truncated, so a command with too large a result is refused before it has any
effect. Single keys are not counted: a request can name only a few, and a value is no larger than a
request.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from raftkv.errors import RequestTooLarge
from raftkv.mvcc.commands import Command, Kv
from raftkv.mvcc.store import Store

__all__ = ["check_answer", "fitting", "has_pairs"]

ANSWER_BYTES_MAX: Final = 16 * 1024 * 1024
PAIR_BYTES: Final = 64
"""Upper bound for the size of a pair without its key and value."""


def fitting(pairs: Sequence[Kv]) -> int:
    """How many of these pairs fit into one response; at least one, if there are any."""
    left = ANSWER_BYTES_MAX
    for number, pair in enumerate(pairs):
        left -= len(pair[0]) + len(pair[1]) + PAIR_BYTES
        if left < 0:
            return max(number, 1)
    return len(pairs)


def check_answer(store: Store, operations: Sequence[Command]) -> None:
    """Raise RequestTooLarge if the ranges returned by these operations are too large."""
    pairs: list[Kv] = []
    too_many = ANSWER_BYTES_MAX // PAIR_BYTES + 2
    for operation in operations:
        if len(pairs) >= too_many:
            break
        _, key, end, *options = operation
        if not end or operation[0] == "put":
            continue
        if operation[0] == "delete":
            if options[0]:
                pairs += store.range(key, end, limit=too_many).kvs
            continue
        limit, revision, keys_only, count_only = options
        if not count_only:
            limit = min(limit or too_many, too_many)
            found = store.range(key, end, limit=limit, revision=revision, keys_only=keys_only)
            pairs += found.kvs
    if len(pairs) > 1 and fitting(pairs) < len(pairs):
        raise RequestTooLarge(
            f"etcdserver: the answer would be larger than {ANSWER_BYTES_MAX} bytes; nothing was "
            "done: read the range outside of the transaction, or in parts"
        )


def has_pairs(command: Command, result: Sequence[Any]) -> bool:
    """Whether the result of a command contains pairs, and so may be large."""
    if result[0] == "error":
        return False
    if command[0] == "once":
        command = command[4]
    if command[0] == "txn":
        return any(len(row) == 4 or bool(row[-1]) for row in result[2])
    return command[0] in ("put", "delete") and bool(result[-1])
