"""Reads that examine many keys: they are made in steps, or refused. Pure.

A read of the current state examines only the keys that it returns. One at an earlier revision also
examines the deleted keys of its range, and the changes since. A transaction is answered at once,
so there is a limit to what it may examine.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Final

from raftkv.errors import RequestTooLarge
from raftkv.mvcc import steps
from raftkv.mvcc.commands import FROM_KEY, Command, Kv, RangeResult
from raftkv.mvcc.steps import Steps
from raftkv.mvcc.store import Store
from raftkv.mvcc.txn import comparison

__all__ = ["check_effort", "is_long", "scan"]

SHORT_STEPS: Final = 10
"""A read of up to so many steps is made at once."""
TXN_KEYS_MAX: Final = 100_000


def _extra_keys(store: Store, key: bytes, end: bytes | None, revision: int, enough: int) -> int:
    """How many keys and events a range examines besides its result; any above `enough` if more."""
    if not end or not store.compact_revision <= revision < store.revision or not revision:
        return 0
    live, dead = store.index.count_live(key, end), store.index.count_dead(key, end)
    return min(live + dead, dead + store.changes_since(revision, enough))


def is_long(store: Store, key: bytes, end: bytes | None, revision: int) -> bool:
    """Whether a range should be read by `scan`."""
    enough = SHORT_STEPS * steps.STEP
    return _extra_keys(store, key, end, revision, enough) > enough


def scan(
    store: Store, key: bytes, end: bytes, revision: int, limit: int, *, counts: bool
) -> Steps[RangeResult]:
    """Up to `limit` pairs at an earlier revision. Commands may be applied between the steps.

    Without `counts`, it stops at the first pair beyond the limit. Raises Compacted.
    """
    store.check_revision(revision)
    kvs: list[Kv] = []
    count, index = 0, store.index
    with store.hold():
        while keys := list(islice(index.all_keys(key, end), steps.STEP)):
            pairs = [pair for each in keys if (pair := index.at(each, revision)) is not None]
            kvs += pairs[: limit - len(kvs)]
            count += len(pairs)
            if count > limit and not counts:
                break
            key = keys[-1] + FROM_KEY
            yield
    return RangeResult(kvs, count, len(kvs) < count, store.revision)


def check_effort(store: Store, txn: Command) -> None:
    """Raise RequestTooLarge if a valid txn could examine too many keys."""
    if sum(_efforts(store, txn)) > TXN_KEYS_MAX:
        raise RequestTooLarge(
            f"{RequestTooLarge.text}: a transaction may compare and read at most "
            f"{TXN_KEYS_MAX:,} keys; nothing was done: read the range outside of it, or in parts"
        )


def _efforts(store: Store, txn: Command) -> Iterator[int]:
    index = store.index
    for compare in txn[1]:
        first = compare[1] and next(index.live_keys(compare[0], compare[1]), None)
        if first and comparison(compare)(index.live[first]):  # Otherwise it ends at that key.
            yield index.count_live(compare[0], compare[1])
    for operation in (*txn[2], *txn[3]):
        if operation[0] == "txn":
            yield from _efforts(store, operation)
        elif operation[0] == "range" and operation[2]:
            _, key, end, limit, revision, _, count_only = operation
            yield _extra_keys(store, key, end, revision, TXN_KEYS_MAX)
            if not count_only:
                yield min(index.count_live(key, end), limit or TXN_KEYS_MAX + 1)
