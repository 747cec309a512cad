"""Reads a range at a fixed revision, in steps. Pure.

The caller checks that the revision is readable. If commands are applied between the steps, the
caller must also `Store.retain` it.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice

from raftkv.base.kv import thresholds
from raftkv.base.kv.commands import End, Range
from raftkv.base.kv.results import KEY, Kv
from raftkv.mvcc.commands import FROM_KEY, RangeResult
from raftkv.mvcc.paging import KnownCount
from raftkv.mvcc.steps import Steps
from raftkv.mvcc.store import Store

FIRST_STEP_KEYS = 16


def pairs_at(
    store: Store, key: bytes, end: End, revision: int, limit: int = 0
) -> Iterator[list[Kv]]:
    """Yield up to `limit` pairs (0: all) in key order, as one list per step.

    A list is empty if none of the keys examined in that step existed at the revision.
    """
    index, found = store.index, 0
    size = limit or FIRST_STEP_KEYS  # Steps start small, because many callers stop early.
    while True:
        size = min(size, thresholds.current.step_keys)
        if revision == store.working_revision:
            keys = list(islice(index.live_keys(key, end), size))
            pairs = [index.live[each] for each in keys]
        else:
            keys = list(islice(index.all_keys(key, end), size))
            pairs = [pair for each in keys if (pair := index.at(each, revision)) is not None]
        yield pairs[: limit - found] if limit else pairs
        found += len(pairs)
        if not end or len(keys) < size or 0 < limit <= found:
            return
        key, size = keys[-1] + b"\0", 2 * size


def read_range(
    store: Store, operation: Range, newest: int, *, counts: bool = True
) -> Steps[RangeResult]:
    """Read a range as if `newest` were the store's revision.

    Without `counts`, the result's count is only high enough to tell whether more pairs follow.
    """
    _, key, end, limit, revision, keys_only, count_only = operation
    revision = revision or newest
    if not end:
        pair = store.index.at(key, revision)
        found = [] if pair is None or count_only else [pair]
        found = _without_values(found) if keys_only else found
        return RangeResult(found, int(pair is not None), False, newest)
    if count_only:
        return RangeResult([], (yield from _count(store, key, end, revision)), False, newest)
    kvs: list[Kv] = []
    for pairs in pairs_at(store, key, end, revision, limit and limit + 1):
        kvs += _without_values(pairs) if keys_only else pairs
        yield
    count = len(kvs)
    if 0 < limit < count:
        del kvs[limit:]
        if counts:  # Counting from the last key leaves a cached count where the next page starts.
            count = limit - 1 + (yield from _count(store, kvs[-1][KEY], end, revision))
    return RangeResult(kvs, count, len(kvs) < count, newest)


def _without_values(pairs: list[Kv]) -> list[Kv]:
    return [
        (key, b"", created, mod, version, lease) for key, _, created, mod, version, lease in pairs
    ]


def _count(store: Store, key: bytes, end: bytes, revision: int) -> Steps[int]:
    """Count the keys of a range at a revision, and cache the count."""
    if revision == store.working_revision:
        count = store.index.count_live(key, end)
    else:
        count = yield from _count_past(store, key, end, revision)
    if revision <= store.revision:
        store.counts.add(KnownCount(revision, key, end, count))
    return count


def _count_past(store: Store, key: bytes, end: bytes, revision: int) -> Steps[int]:
    """Count in the cheapest way: undo later changes, adjust a cached count, or visit every key."""
    whole = gap = store.index.count_all(key, end)
    known = store.counts.nearest(revision, key, end)
    if known is not None and known.key == key:
        return known.keys
    if known is not None and key != FROM_KEY:
        gap = store.index.count_all(known.key, key)
    few = min(whole, gap, thresholds.current.short_read_keys)
    if revision >= store.compact_revision and store.changes_since(revision, few) <= few:
        return store.range(key, end, revision=revision, count_only=True).count
    if known is not None and gap < whole:
        return known.keys - (yield from _count_each(store, known.key, key, revision))
    return (yield from _count_each(store, key, end, revision))


def _count_each(store: Store, key: bytes, end: bytes, revision: int) -> Steps[int]:
    count = 0
    for pairs in pairs_at(store, key, end, revision):
        count += len(pairs)
        yield
    return count
