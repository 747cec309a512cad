"""Keys and values by revision with the semantics of etcd v3, and the event log.

Owns the revision counter, the key index and the event log. `commit` makes all writes since the last
call one revision. The event log has an entry for every revision since the last compaction, so a
watcher needs only a revision as its cursor.

Compaction has two parts. `compact` moves the oldest readable revision, at the same log entry on
every replica. `sweep` frees the memory behind it in bounded steps. The progress of `sweep` is never
visible: not in reads, `hash` or snapshots.

The compacted revision itself can still be read and watched. A watch from it also gets deletes that
happened in it, but without the previous value: a restored replica does not have it, and all
replicas must behave alike.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import islice
from typing import Final
from zlib import crc32

from raftkv.base.kv import thresholds
from raftkv.base.kv.results import (
    CREATE_REVISION,
    KEY,
    MOD_REVISION,
    VERSION,
    Event,
    Kv,
    revision_of,
)
from raftkv.errors import Compacted, FutureRevision
from raftkv.mvcc.commands import FROM_KEY, RangeResult
from raftkv.mvcc.event_log import EventLog
from raftkv.mvcc.keyindex import KeyIndex
from raftkv.mvcc.paging import CountCache, Pins
from raftkv.mvcc.steps import LargeRevision, Steps, finish, slices

REVISION_AT_START: Final = 1
SWEEP_REVISIONS: Final = thresholds.Thresholds().sweep_events
SWEPT: Final[tuple[Event, ...]] = ()


class Store:
    """All keys with their history. Write with `put` and `delete`, then call `commit`."""

    __slots__ = (
        "_holds",
        "_log",
        "_log_first",
        "_pending",
        "_retained",
        "_swept",
        "_swept_events",
        "compact_revision",
        "counts",
        "digest",
        "index",
        "pins",
        "revision",
    )

    def __init__(self) -> None:
        self.revision = REVISION_AT_START
        self.compact_revision = 0
        self.index = KeyIndex()
        self.digest = 0
        """Checksum over all events since the first revision; equal on all replicas."""
        self._log = EventLog()
        self._log_first = REVISION_AT_START + 1
        self._swept = 0
        self._swept_events = 0  # of a large revision after `_swept`
        self._pending: list[Event] = []
        self._holds = 0
        self._retained: list[int] = []
        self.pins = Pins()
        self.counts = CountCache()

    # --- writing --------------------------------------------------------------------------------

    def put(self, key: bytes, value: bytes, lease: int) -> Kv | None:
        """Write a key in the next revision. Returns the previous pair."""
        revision = self.revision + 1
        before = self.index.live.get(key)
        if before is None:
            pair: Kv = (key, value, revision, revision, 1, lease)
        else:  # all versions share the bytes of the key
            pair = (
                before[KEY],
                value,
                before[CREATE_REVISION],
                revision,
                before[VERSION] + 1,
                lease,
            )
        self.index.put(pair, before)
        self._pending.append(("put", pair, before))
        return before

    def put_alone(self, key: bytes, value: bytes, before: Kv | None) -> list[Event]:
        """Put a key without a lease and commit it. `before` is the key's live pair.

        Most commands are such puts, and every member executes them, so this path is optimized.
        """
        revision = self.revision = self.revision + 1
        if before is None:
            pair: Kv = (key, value, revision, revision, 1, 0)
        else:
            pair = (before[KEY], value, before[CREATE_REVISION], revision, before[VERSION] + 1, 0)
        self.index.put(pair, before)
        self._log.append_put(pair, before)
        self.digest = crc32(value, crc32(key, self.digest))
        return [("put", pair, before)]

    def put_together(self, puts: dict[bytes, tuple[bytes, Kv | None]]) -> list[Event]:
        """Do `put_alone` for a few keys, each with its value and live pair, in one revision."""
        revision = self.revision + 1
        digest = self.digest
        events = self._pending
        add = self.index.put
        for key, (value, before) in puts.items():
            if before is None:
                pair: Kv = (key, value, revision, revision, 1, 0)
            else:
                shared_key, _, created, _, version, _ = before
                pair = (shared_key, value, created, revision, version + 1, 0)
            add(pair, before)
            events.append(("put", pair, before))
            digest = crc32(value, crc32(key, digest))
        self._add_revision(tuple(events), digest)
        return events

    def put_each(self, puts: Iterable[tuple[bytes, bytes]]) -> list[Event]:
        """Do `put_alone` for each key and value. None of the keys may have a lease."""
        live, put_alone = self.index.live, self.put_alone
        return [put_alone(key, value, live.get(key))[0] for key, value in puts]

    def delete(self, key: bytes, end: bytes | None, limit: int | None = None) -> list[Kv]:
        """Delete in the next revision, at most `limit` keys. Returns the pairs, ordered by key."""
        revision = self.revision + 1
        index = self.index
        deleted = []
        for each in list(islice(index.live_keys(key, end), limit)):
            tombstone: Kv = (each, b"", 0, revision, 0, 0)
            before = index.delete(tombstone)
            self._pending.append(("delete", tombstone, before))
            deleted.append(before)
        return deleted

    def commit(self) -> list[Event]:
        """Make the writes since the last commit one revision. Without writes, do nothing."""
        events = self._pending
        if len(events) > thresholds.current.step_keys:
            return finish(self.commit_in_steps())
        if events:
            self._add_revision(tuple(events), _digest(events, self.digest))
        return events

    def commit_in_steps(self) -> Steps[list[Event]]:
        """Commit in steps. The revision becomes visible with the last step."""
        if len(self._pending) <= thresholds.current.step_keys:
            return self.commit()
        events = LargeRevision()
        digest = self.digest
        for part in slices(self._pending):
            events += part
            digest = _digest(part, digest)
            yield
        yield from events.find_runs()
        self._add_revision(events, digest)
        return events

    def _add_revision(self, events: Sequence[Event], digest: int) -> None:
        self._pending = []
        self.revision += 1
        assert revision_of(events[0]) == self.revision
        self._log.append(events)
        self.digest = digest

    # --- reading --------------------------------------------------------------------------------

    @property
    def working_revision(self) -> int:
        """The revision of the live pairs, which is the next one while writes await `commit`."""
        return self.revision + bool(self._pending)

    def check_revision(self, revision: int) -> None:
        """Raise Compacted or FutureRevision if `revision` is not readable. 0 is the current one."""
        if revision > self.revision:
            raise FutureRevision
        if revision and revision < self.compact_revision:
            raise Compacted(compact_revision=self.compact_revision)

    def range(
        self,
        key: bytes,
        end: bytes | None,
        *,
        limit: int = 0,
        revision: int = 0,
        keys_only: bool = False,
        count_only: bool = False,
    ) -> RangeResult:
        """The pairs of a range, ordered by key. Raises Compacted, FutureRevision."""
        self.check_revision(revision)
        if revision and revision < self.working_revision:
            kvs, count = self._range_past(key, end, limit, revision, count_only)
        else:
            kvs, count = self._range_now(key, end, limit, count_only)
        if keys_only:
            kvs = [(k, b"", c, m, v, le) for k, _, c, m, v, le in kvs]
        more = not count_only and len(kvs) < count
        return RangeResult(kvs, count, more, self.working_revision)

    def _range_now(
        self, key: bytes, end: bytes | None, limit: int, count_only: bool
    ) -> tuple[list[Kv], int]:
        index = self.index
        if not end:
            pair = index.live.get(key)
            if pair is None:
                return [], 0
            return [] if count_only else [pair], 1
        count = index.count_live(key, end)
        if count_only or not count:
            return [], count
        live = index.live
        keys: Iterable[bytes] = index.live_keys(key, end)
        if limit:
            keys = islice(keys, limit)
        return [live[each] for each in keys], count

    def _range_past(
        self, key: bytes, end: bytes | None, limit: int, revision: int, count_only: bool
    ) -> tuple[list[Kv], int]:
        index = self.index
        kvs: list[Kv] = []
        if not count_only:
            for each in index.all_keys(key, end):
                pair = index.at(each, revision)
                if pair is not None:
                    kvs.append(pair)
                    if limit and len(kvs) == limit:
                        break
            if not limit or len(kvs) < limit:
                return kvs, len(kvs)
        return kvs, self._count_past(key, end, revision)

    def _count_past(self, key: bytes, end: bytes | None, revision: int) -> int:
        """How many keys of the range existed at `revision`.

        Starts from the current count and reverts the changes since, which are few for the pages of
        a paginated list. If there are more changes than keys in the range, it counts the keys.
        """
        index = self.index
        live = index.count_live(key, end)
        known = index.count_all(key, end) if end else 1
        if self.changes_since(revision, known) > known:
            keys = index.all_keys(key, end)
            return sum(index.at(each, revision) is not None for each in keys)
        changed: dict[bytes, None] = {}
        for events in self.events(revision + 1, self.revision + 1):
            for _, pair, _ in events:
                changed[pair[KEY]] = None
        for _, pair, _ in self._pending:
            changed[pair[KEY]] = None
        for each in changed:
            if in_range(each, key, end):
                live += (index.at(each, revision) is not None) - (each in index.live)
        return live

    # --- history --------------------------------------------------------------------------------

    def changes_since(self, revision: int, enough: int) -> int:
        """The number of events after a readable revision; any number above `enough` if more."""
        if self.revision - revision > enough:
            return self.revision - revision
        return len(self._pending) + sum(map(len, self.events(revision + 1, self.revision + 1)))

    def events(self, start: int, stop: int) -> Sequence[Sequence[Event]]:
        """The events of the revisions from `start` up to, not including, `stop`.

        Revision 1 and those skipped by `bump` have no events. If the compacted revision is a
        LargeRevision, it may still have previous values. Raises Compacted.
        """
        if start < self.compact_revision:
            raise Compacted(compact_revision=self.compact_revision)
        first = self._log_first
        return self._log[max(start - first, 0) : max(stop - first, 0)]

    def compact(self, revision: int) -> None:
        """Make `revision` the oldest readable one. Raises Compacted, FutureRevision."""
        if revision <= self.compact_revision:
            raise Compacted(compact_revision=self.compact_revision)
        if revision > self.revision:
            raise FutureRevision
        if isinstance(self._at(self.compact_revision), LargeRevision):
            self._swept = min(self._swept, self.compact_revision - 1)  # It is yet to be emptied.
        self.compact_revision = revision
        events = self._at(revision)
        if events and not isinstance(events, LargeRevision):
            self._log[revision - self._log_first] = tuple(
                (kind, kv, None) for kind, kv, _ in events
            )

    def _at(self, revision: int) -> Sequence[Event]:
        return self._log[revision - self._log_first] if revision >= self._log_first else SWEPT

    def sweep(self, revisions: int = SWEEP_REVISIONS) -> bool:
        """Free memory of some compacted revisions. Returns whether there is more to free."""
        if self._holds:
            return False
        compacted = self.compact_revision
        bound = min(compacted, self.pins.oldest(compacted), *self._retained)
        log, first, prune = self._log, self._log_first, self.index.prune
        revision = max(self._swept + 1, first)
        left = revisions
        while revision <= bound and left > 0:
            events = log[revision - first]
            if isinstance(events, LargeRevision):
                if not self._sweep_large(events, left, bound, is_kept=revision == compacted):
                    break
                left = 0
            else:
                for _, pair, _ in events:
                    prune(pair[KEY], bound)
                left -= len(events) or 1
            if revision < compacted:
                log[revision - first] = SWEPT
            revision += 1
        self._swept = max(self._swept, min(revision - 1, bound))
        gone = min(self._swept, bound - 1) - first + 1
        if gone > 0 and (2 * gone >= len(log) or self._swept >= bound):
            del log[:gone]
            self._log_first += gone
        return self._swept < bound

    def _sweep_large(self, events: LargeRevision, count: int, bound: int, *, is_kept: bool) -> bool:
        """Sweep some events of a large revision. Returns whether all are done.

        Those of the compacted revision itself stay, without their previous values.
        """
        if is_kept:
            start = self._swept_events
            part = events[start : start + count]
            events[start : start + count] = [(kind, pair, None) for kind, pair, _ in part]
            is_done = start + count >= len(events)
            self._swept_events = 0 if is_done else start + count
        else:
            part = events[-count:]
            del events[-count:]
            is_done, self._swept_events = not events, 0
        for _, pair, _ in part:
            self.index.prune(pair[KEY], bound)
        return is_done

    @property
    def swept(self) -> bool:
        return self._swept >= self.compact_revision

    def bump(self, amount: int) -> None:
        """Increase the revision and compact all history, after restoring a backup.

        See `Machine.bump_revision`.
        """
        assert not self._pending
        assert not self._holds
        self.revision += amount
        self.compact_revision = self.revision
        for key in list(self.index.old):
            self.index.prune(key, self.revision)
        self._log = EventLog()
        self._log_first = self.revision + 1
        self._swept, self._swept_events = self.revision, 0

    # --- as a whole -----------------------------------------------------------------------------

    @contextmanager
    def hold(self) -> Iterator[Held]:
        """Keep every version that is readable now, despite later writes and compactions."""
        self._holds += 1
        try:
            yield Held(self)
        finally:
            self._holds -= 1

    @contextmanager
    def retain(self, revision: int) -> Iterator[None]:
        """Keep the pairs of a revision and all later ones. Unlike `hold`, let older ones go."""
        self._retained.append(revision)
        try:
            yield
        finally:
            self._retained.remove(revision)

    @classmethod
    def load(
        cls,
        revision: int,
        compact_revision: int,
        digest: int,
        base: list[Kv],
        log: Sequence[Sequence[Kv]],
    ) -> Store:
        """Restore a store from the base and the log of a `Held`."""
        return finish(cls.loading(revision, compact_revision, digest, base, log))

    @classmethod
    def loading(
        cls,
        revision: int,
        compact_revision: int,
        digest: int,
        base: Iterable[Kv],
        log: Iterable[Iterable[Kv]],
    ) -> Steps[Store]:
        """Restore a store in steps. It exhausts `base` before it reads `log`."""
        store = cls()
        store.revision, store.digest = revision, digest
        store.compact_revision = store._swept = compact_revision
        rest = iter(base)
        while part := list(islice(rest, thresholds.current.step_keys)):
            store.index.load(part)
            yield
        count = 0
        for pairs in log:
            events: list[Event] = []
            for pair in pairs:
                events.append(store._replay(pair))
                if not (count := count + 1) % thresholds.current.step_keys:
                    yield
            if len(events) > thresholds.current.step_keys:
                store._log.append(large := LargeRevision(events))
                yield from large.find_runs()
            else:
                store._log.append(tuple(events))
        store._log_first = revision - len(store._log) + 1
        assert all(pair[MOD_REVISION] == revision for _, pair, _ in store._at(revision)[:1])
        return store

    def _replay(self, pair: Kv) -> Event:
        """Add a pair of a snapshot's log to the index."""
        key, value, created, revision, version, lease = pair
        if not version:
            is_readable = revision > self.compact_revision
            return "delete", pair, self.index.delete(pair) if is_readable else None
        if created == revision:  # One number then serves for both.
            pair = (key, value, revision, revision, version, lease)
        before = self.index.live.get(key)
        self.index.put(pair, before)
        return "put", pair, before


def _digest(events: Iterable[Event], digest: int) -> int:
    for kind, (key, value, _, _, version, lease), _ in events:
        digest = crc32(value, crc32(key, digest))
        if lease or kind == "delete":
            digest = crc32(b"%d,%d" % (version, lease), digest)
    return digest


class Held:
    """The state of a store at the time of `Store.hold`, as a base and a log.

    The base has the pairs as they were just before the compacted revision. The log has the events
    of each revision from the compacted one on.
    """

    def __init__(self, store: Store) -> None:
        self._store = store
        self.revision = store.revision
        self.compact_revision = store.compact_revision

    def base(self, keys: int) -> Iterator[list[Kv]]:
        """The pairs of the base ordered by key, in pieces that examine `keys` keys each."""
        bound = self.compact_revision
        index = self._store.index
        start = b""
        while bound:
            piece = list(islice(index.all_keys(start, FROM_KEY), keys))
            if not piece:
                return
            pairs = (index.at(key, bound) for key in piece)
            yield [pair for pair in pairs if pair is not None and pair[MOD_REVISION] < bound]
            start = piece[-1] + b"\0"

    def log(self, revisions: int) -> Iterator[Sequence[Sequence[Event]]]:
        """The events, in pieces of `revisions` revisions."""
        store = self._store
        start = max(self.compact_revision, store._log_first)
        for first in range(start, self.revision + 1, revisions):
            place = first - store._log_first
            yield store._log[place : min(place + revisions, self.revision + 1 - store._log_first)]


def in_range(candidate: bytes, key: bytes, end: bytes | None) -> bool:
    """Whether `candidate` is in the range given by `key` and `end`."""
    if not end:
        return candidate == key
    return candidate >= key and (end == FROM_KEY or candidate < end)
