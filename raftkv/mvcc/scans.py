"""Estimates how many keys a read examines, to decide whether it must run in steps. Pure.

A read of the current state examines only the keys that it returns. A read at an earlier revision
also examines the deleted keys of its range, and the changes since that revision.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import accumulate

from raftkv.base.kv import thresholds
from raftkv.base.kv.commands import OP_END, Range, Txn
from raftkv.mvcc.commands import RangeResult
from raftkv.mvcc.ranges import read_range
from raftkv.mvcc.steps import Steps
from raftkv.mvcc.store import Store
from raftkv.mvcc.txn import comparison


def _extra_keys(store: Store, key: bytes, end: bytes | None, revision: int, enough: int) -> int:
    """Count the keys and events that a range scans beyond its result.

    The count is not exact once it exceeds `enough`.
    """
    if not end or not revision or revision >= store.working_revision:
        return 0
    known = store.index.count_all(key, end)
    if known <= enough or revision < store.compact_revision:
        return known
    return min(known, store.index.count_dead(key, end) + store.changes_since(revision, enough))


def is_long(store: Store, key: bytes, end: bytes | None, revision: int) -> bool:
    """Whether a range should be read in steps."""
    enough = thresholds.current.short_read_keys
    return _extra_keys(store, key, end, revision or store.revision, enough) > enough


def has_ranges(txn: Txn) -> bool:
    """Whether a txn may touch a range of keys. Most name single keys, and need no estimate."""
    _, compares, success, failure = txn
    for _, end, _, _, _ in compares:
        if end:
            return True
    for operation in (*success, *failure):
        if operation[0] == "txn" or (operation[0] != "put" and operation[OP_END]):
            return True
    return False


def is_long_txn(store: Store, txn: Txn) -> bool:
    """Whether the comparisons and reads of a txn should run in steps."""
    enough = thresholds.current.short_read_keys
    return any(total > enough for total in accumulate(_efforts(store, txn, enough)))


def scan(
    store: Store, key: bytes, end: bytes, revision: int, limit: int, *, counts: bool
) -> Steps[RangeResult]:
    """Up to `limit` pairs at an earlier revision. Commands may be applied between the steps.

    Without `counts`, it stops at the first pair beyond the limit. Raises Compacted.
    """
    store.check_revision(revision)
    operation: Range = ("range", key, end, limit, revision, False, not limit)
    with store.retain(revision):
        found = yield from read_range(store, operation, store.revision, counts=counts)
    return found._replace(more=len(found.kvs) < found.count)


def _efforts(store: Store, txn: Txn, enough: int) -> Iterator[int]:
    index = store.index
    _, compares, success, failure = txn
    for compare in compares:
        key, end, _, _, _ = compare
        first = end and next(index.live_keys(key, end), None)
        if first and comparison(compare)(index.live[first]):  # Otherwise it ends at that key.
            yield index.count_live(key, end)
    for operation in (*success, *failure):
        if operation[0] == "txn":
            yield from _efforts(store, operation, enough)
        elif operation[0] == "range":
            _, key, end, limit, revision, _, count_only = operation
            if end:
                yield _extra_keys(store, key, end, revision, enough)
                yield 0 if count_only else min(index.count_live(key, end), limit or enough + 1)
