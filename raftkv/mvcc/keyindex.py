"""The versions of each key: the index under the store.

Owns the pairs. The newest pair of each existing key is in `live`. Replaced pairs and tombstones are
in `old`, ordered by revision, until compaction removes them. There are two sorted lists of keys:
existing ones, and deleted ones that still have a history. So a read of the current state never
encounters a deleted key, and counting the keys in a range takes two binary searches.

A short history is a tuple, which Python's garbage collector does not examine. A million lists would
stop the member for most of a second at each full collection.

Revisions are assigned and requests checked in `store.py`.
"""

from __future__ import annotations

import heapq
from bisect import bisect_right
from collections.abc import Iterator
from operator import itemgetter

from sortedcontainers import SortedList

from raftkv.base.kv import thresholds
from raftkv.base.kv.results import KEY, MOD_REVISION, VALUE, VERSION, Kv
from raftkv.mvcc.commands import FROM_KEY

_mod_revision = itemgetter(MOD_REVISION)


class KeyIndex:
    """All versions of all keys."""

    __slots__ = ("_dead_keys", "_live_keys", "live", "old", "size")

    def __init__(self) -> None:
        self.live: dict[bytes, Kv] = {}
        self.old: dict[bytes, list[Kv] | tuple[Kv, ...]] = {}
        self.size = 0
        """Bytes of keys and values, over all versions."""
        self._live_keys: SortedList[bytes] = SortedList()
        self._dead_keys: SortedList[bytes] = SortedList()

    def put(self, pair: Kv, previous: Kv | None) -> None:
        """Make `pair` the newest version of its key. `previous`: the live pair that it replaces."""
        key = pair[KEY]
        self.live[key] = pair
        self.size += len(key) + len(pair[VALUE])
        if previous is not None:
            versions = self.old.get(key, ())
            if isinstance(versions, list):
                versions.append(previous)
            elif len(versions) < thresholds.current.tuple_versions:
                self.old[key] = (*versions, previous)
            else:
                self.old[key] = [*versions, previous]
        else:
            self._live_keys.add(key)
            if key in self.old:
                self._dead_keys.remove(key)

    def delete(self, tombstone: Kv) -> Kv:
        """Replace a live pair by a tombstone. Returns the deleted pair."""
        key = tombstone[0]
        previous = self.live.pop(key)
        versions = self.old.get(key, ())
        if isinstance(versions, list):
            versions += previous, tombstone
        elif len(versions) < thresholds.current.tuple_versions:
            self.old[key] = (*versions, previous, tombstone)
        else:
            self.old[key] = [*versions, previous, tombstone]
        self.size += len(key)
        self._live_keys.remove(key)
        self._dead_keys.add(key)
        return previous

    def at(self, key: bytes, revision: int) -> Kv | None:
        """The pair as of `revision`, or None if the key did not exist then."""
        pair = self.live.get(key)
        if pair is not None and pair[MOD_REVISION] <= revision:
            return pair
        versions = self.old.get(key)
        if versions is None:
            return None
        place = bisect_right(versions, revision, key=_mod_revision)
        if place == 0:
            return None
        pair = versions[place - 1]
        return pair if pair[VERSION] else None

    def live_keys(self, key: bytes, end: bytes | None) -> Iterator[bytes]:
        """The existing keys in a range, in order. Copy them before changing the index."""
        if not end:
            return iter((key,) if key in self.live else ())
        return _slice(self._live_keys, key, end)

    def all_keys(self, key: bytes, end: bytes | None) -> Iterator[bytes]:
        """The keys in a range that exist or have a history, in order."""
        if not end:
            return iter((key,) if key in self.live or key in self.old else ())
        if not self._dead_keys:
            return _slice(self._live_keys, key, end)
        return heapq.merge(_slice(self._live_keys, key, end), _slice(self._dead_keys, key, end))

    def count_live(self, key: bytes, end: bytes | None) -> int:
        if not end:
            return int(key in self.live)
        return _count(self._live_keys, key, end)

    def count_dead(self, key: bytes, end: bytes) -> int:
        """The number of deleted keys in a range that still have a history."""
        return _count(self._dead_keys, key, end)

    def count_all(self, key: bytes, end: bytes) -> int:
        """The number of keys that a read of this range at a past revision must examine."""
        return self.count_live(key, end) + self.count_dead(key, end)

    def prune(self, key: bytes, revision: int) -> None:
        """Delete the versions of `key` that reads at `revision` or later cannot see.

        This keeps the newest version up to `revision`, unless it is a tombstone.
        """
        versions = self.old.get(key)
        if versions is None:
            return
        # Old pairs have left the CPU cache. A binary search would load more of them than this scan,
        # which stops right after those that it deletes.
        keep = 0
        for newer in versions:
            if newer[MOD_REVISION] > revision:
                break
            keep += 1
        else:  # Only the live pair can be newer. A deleted key ends with its tombstone instead.
            newer = self.live.get(key, newer)
        # A read at `revision` sees the version before `newer`, unless that is a tombstone.
        if keep and newer[MOD_REVISION] > revision and versions[keep - 1][VERSION]:
            keep -= 1
        for version in versions[:keep]:
            self.size -= len(key) + len(version[VALUE])
        if keep < len(versions):
            if isinstance(versions, list):
                del versions[:keep]
            else:
                self.old[key] = versions[keep:]
            return
        del self.old[key]
        if key not in self.live:
            self._dead_keys.remove(key)

    def load(self, pairs: list[Kv]) -> None:
        """Add pairs of a snapshot's base, which are sorted by key and follow all earlier ones."""
        assert not self.old
        keys = [pair[KEY] for pair in pairs]
        self.live.update(zip(keys, pairs, strict=True))
        self._live_keys.update(keys)
        self.size += sum(len(pair[KEY]) + len(pair[VALUE]) for pair in pairs)


def _count(keys: SortedList[bytes], key: bytes, end: bytes) -> int:
    last = len(keys) if end == FROM_KEY else keys.bisect_left(end)
    return max(0, last - keys.bisect_left(key))


def _slice(keys: SortedList[bytes], key: bytes, end: bytes) -> Iterator[bytes]:
    if end == FROM_KEY:
        return keys.irange(key)
    if end <= key:
        return iter(())
    return keys.irange(key, end, inclusive=(True, False))
