"""Matches events to watchers, and tracks the position of each watcher.

A watcher is a range of keys and a cursor into the store's event log; events are not copied for it.
There are two kinds:

- *synced*: it has received everything up to the current revision. `notify` finds the synced
  watchers of an event by hash lookups: exact keys, then prefixes (one lookup per length in use).
  Each other range finds its events by binary search. Watchers of the same range form a group and
  get the same list object, so a caller can encode it once for all of them.
- *behind*: it has to read history first, after its start or after `fall_behind`. `history` returns
  the next piece; at the end the watcher is synced.

Slow watchers: if the outgoing queue of a watcher is full, the caller uses `fall_behind`. The
watcher then costs only a cursor, and all of them share one event log. If compaction overtakes the
cursor, `history` raises Compacted, and the server must end the watch with this error. So a watcher
gets every event in order, with all events of a revision together, or is told that it has missed
some.

Pure. Only the task that applies the log may use it.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Final

from sortedcontainers import SortedList

from raftkv.base.kv import thresholds
from raftkv.base.kv.results import KEY, KIND, PAIR, Event, revision_of
from raftkv.errors import Compacted
from raftkv.mvcc.commands import FROM_KEY, is_prefix
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.steps import LargeRevision, Steps
from raftkv.mvcc.store import Store, in_range

HISTORY_REVISIONS: Final = thresholds.Thresholds().history_revisions
SEARCH_KEYS: Final = 16
"""Searching a large revision for one range costs about as much as handling this many keys."""


class Watch:
    """One watcher. `next_revision`: where `history` continues; unused while synced."""

    __slots__ = ("end", "id", "key", "next_revision", "no_delete", "no_put", "prev_kv", "synced")

    def __init__(
        self,
        watch_id: int,
        key: bytes,
        end: bytes | None,
        next_revision: int,
        prev_kv: bool,
        no_put: bool,
        no_delete: bool,
    ) -> None:
        self.id = watch_id
        self.key = key
        self.end = end
        self.next_revision = next_revision
        self.prev_kv = prev_kv
        self.no_put = no_put
        self.no_delete = no_delete
        self.synced = False

    def wants(self, event: Event) -> bool:
        if self.no_put and event[KIND] == "put":
            return False
        if self.no_delete and event[KIND] == "delete":
            return False
        return in_range(event[PAIR][KEY], self.key, self.end)


GroupKey = tuple[bytes, bytes | None, bool, bool]


class _Group:
    """The synced watchers of one range and filter, in order of arrival."""

    __slots__ = ("sample", "watches")

    def __init__(self, sample: Watch) -> None:
        self.sample = sample
        self.watches: dict[int, Watch] = {}


class WatchHub:
    """All watchers of one replica, over its machine."""

    def __init__(self, machine: Machine) -> None:
        self._store: Store = machine.store
        self.revision = machine.revision
        """The revision up to which synced watchers have been notified."""
        self._watches: dict[int, Watch] = {}
        self._groups: dict[GroupKey, _Group] = {}
        self._exact: dict[bytes, list[_Group]] = {}
        self._prefixes: dict[bytes, list[_Group]] = {}
        self._prefix_lengths: list[int] = []
        self._prefix_counts: Counter[int] = Counter()  # groups, by the length of their prefix
        self._ranges: dict[_Group, None] = {}
        self._future: dict[int, int] = {}  # watch id -> start revision
        self._starts: SortedList[tuple[int, int]] = SortedList()  # the same, as (start, watch id)

    def __len__(self) -> int:
        return len(self._watches)

    # --- adding and removing --------------------------------------------------------------------

    def add(
        self,
        watch_id: int,
        key: bytes,
        end: bytes | None = None,
        start_revision: int = 0,
        *,
        prev_kv: bool = False,
        no_put: bool = False,
        no_delete: bool = False,
    ) -> Watch:
        """Add a watcher of all events from `start_revision` on; 0: from the next revision.

        The start may be in the future. Raises Compacted if the start is compacted. If the watch is
        neither `synced` nor in the future, call `history` until it is synced.
        """
        assert watch_id not in self._watches
        start = start_revision or self.revision + 1
        if start < self._store.compact_revision:
            raise Compacted(compact_revision=self._store.compact_revision)
        watch = Watch(watch_id, key or b"\0", end or None, start, prev_kv, no_put, no_delete)
        self._watches[watch_id] = watch
        self._place(watch)
        return watch

    def remove(self, watch_id: int) -> None:
        """Remove a watcher, if it exists."""
        watch = self._watches.pop(watch_id, None)
        if watch is None:
            return
        if watch_id in self._future:
            self._starts.remove((self._future.pop(watch_id), watch_id))
        if watch.synced:
            self._leave_group(watch)

    def fall_behind(self, watch_id: int, next_revision: int) -> None:
        """Mark a watcher as behind, since it could not take the events from `next_revision` on."""
        watch = self._watches[watch_id]
        assert next_revision <= self.revision + 1
        if watch.synced:
            self._leave_group(watch)
            watch.synced = False
        watch.next_revision = next_revision

    def replace_machine(self, machine: Machine) -> Iterable[Watch]:
        """Switch to an installed snapshot. Every watcher keeps its position in the history.

        Returns the watchers that are behind now and need `history`. The snapshot must not be older
        than the revision that watchers have seen.
        """
        assert machine.revision >= self.revision
        told = self.revision
        for watch in self._watches.values():
            if watch.synced:
                self._leave_group(watch)
                watch.synced = False
                watch.next_revision = told + 1
        self._store = machine.store
        self.revision = machine.revision
        self._future.clear()
        self._starts.clear()
        behind = []
        for watch in self._watches.values():
            self._place(watch)
            if watch.next_revision <= self.revision:
                behind.append(watch)
        return behind

    # --- events ---------------------------------------------------------------------------------

    def notify(self, events: Sequence[Event]) -> dict[int, Sequence[Event]]:
        """Match new events of one or more complete revisions: watch id -> its events.

        Call it once for all events returned by `apply`, in order. Lists and events are shared
        between watchers and must not be changed.
        """
        if not events:
            return {}
        last = revision_of(events[-1])
        assert revision_of(events[0]) == self.revision + 1
        started = self._advance_to(last)
        told = self._match(events)
        for watch_id, start in started:
            matched = told.pop(watch_id, ())
            if early := bisect_left(matched, start, key=revision_of):
                matched = matched[early:]
            if matched:
                told[watch_id] = matched
        return told

    def notify_in_steps(self, events: LargeRevision) -> Steps[dict[int, Sequence[Event]]]:
        """Run `notify` in steps, for one large revision.

        The result is for the watchers that were synced at the first step, even if they have been
        removed since. No command may be applied between the steps.
        """
        assert revision_of(events[0]) == self.revision + 1
        groups = [(group.sample, list(group.watches)) for group in self._groups.values()]
        self._advance_to(self.revision + 1)
        found: dict[int, Sequence[Event]] = {}
        work = 0
        for sample, watch_ids in groups:
            if matched := _select(sample, events):
                found.update(dict.fromkeys(watch_ids, matched))
            if (work := work + SEARCH_KEYS + len(matched)) >= thresholds.current.step_keys:
                work = 0
                yield
        return found

    def _advance_to(self, revision: int) -> list[tuple[int, int]]:
        """Sync the watchers whose start has come. Return the id and the start of each."""
        self.revision = revision
        started = []
        while self._future and self._starts[0] < (revision + 2,):
            start, watch_id = self._starts.pop(0)
            del self._future[watch_id]
            self._join_group(self._watches[watch_id])
            started.append((watch_id, start))
        return started

    def _match(self, events: Sequence[Event]) -> dict[int, Sequence[Event]]:
        if not self._groups:
            return {}
        found: dict[_Group, list[Event]] = {}
        for event in events:
            key = event[PAIR][KEY]
            for group in self._groups_of(key):
                sample = group.sample
                if (event[KIND] == "put" and sample.no_put) or (
                    event[KIND] == "delete" and sample.no_delete
                ):
                    continue
                matched = found.get(group)
                if matched is None:
                    found[group] = [event]
                else:
                    matched.append(event)
        if self._ranges:
            self._match_ranges(events, found)
        return {watch_id: matched for group, matched in found.items() for watch_id in group.watches}

    def _groups_of(self, key: bytes) -> list[_Group]:
        groups = list(self._exact.get(key, ()))
        prefixes = self._prefixes
        for length in self._prefix_lengths:
            if length > len(key):
                break
            found = prefixes.get(key[:length])
            if found is not None:
                groups += found
        return groups

    def _match_ranges(self, events: Sequence[Event], found: dict[_Group, list[Event]]) -> None:
        """Add the events of each range that is no prefix, without trying every pair of them."""
        keys = [pair[KEY] for _, pair, _ in events]
        places = sorted(range(len(keys)), key=keys.__getitem__)
        keys.sort()
        for group in self._ranges:
            sample = group.sample
            first = bisect_left(keys, sample.key)
            if first == len(keys):
                continue
            assert sample.end is not None
            stop = len(keys) if sample.end == FROM_KEY else bisect_left(keys, sample.end, first)
            if first < stop:
                inside = (events[place] for place in sorted(places[first:stop]))
                if matched := list(filter(sample.wants, inside)):
                    found[group] = matched

    def history(
        self, watch_id: int, revisions: int = HISTORY_REVISIONS
    ) -> tuple[list[Event], bool]:
        """The next events of a watcher that is behind, and whether it is synced now.

        Examines at most `revisions` revisions, so the list may be empty before the end is reached.
        Raises Compacted if compaction has overtaken the watcher. It has then lost events and must
        be removed, after its client was told.
        """
        watch = self._watches[watch_id]
        assert not watch.synced
        start = watch.next_revision
        stop = min(start + revisions, self.revision + 1)
        found: list[Event] = []
        examined = 0
        for events in self._store.events(start, stop):
            if events and examined and examined + len(events) > thresholds.current.history_events:
                stop = revision_of(events[0])
                break
            examined += len(events)
            if isinstance(events, LargeRevision):
                found += self._of_large(watch, events)
            else:
                found += filter(watch.wants, events)
        watch.next_revision = max(stop, start)
        if watch.next_revision > self.revision:
            self._place(watch)
        return found, watch.synced

    def _of_large(self, watch: Watch, events: LargeRevision) -> list[Event]:
        """Return a watcher's events in a large revision, whether or not it has been swept."""
        found = _select(watch, events)
        if revision_of(events[0]) == self._store.compact_revision:
            return [(kind, pair, None) for kind, pair, _ in found]
        return found

    def progress(self, watch_ids: Iterable[int]) -> int | None:
        """The revision up to which all these watchers have been notified.

        None if one of them is behind or starts at a future revision. The caller must send it after
        the events that are already queued.
        """
        for watch_id in watch_ids:
            if not self._watches[watch_id].synced:
                return None
        return self.revision

    # --- groups ---------------------------------------------------------------------------------

    def _place(self, watch: Watch) -> None:
        if watch.next_revision == self.revision + 1:
            self._join_group(watch)
        elif watch.next_revision > self.revision and watch.id not in self._future:
            self._future[watch.id] = watch.next_revision
            self._starts.add((watch.next_revision, watch.id))

    def _join_group(self, watch: Watch) -> None:
        watch.synced = True
        group_key = (watch.key, watch.end, watch.no_put, watch.no_delete)
        group = self._groups.get(group_key)
        if group is None:
            group = self._groups[group_key] = _Group(watch)
            if watch.end is None:
                self._exact.setdefault(watch.key, []).append(group)
            elif (prefix := _prefix_of(watch)) is not None:
                self._add_prefix(prefix, group)
            else:
                self._ranges[group] = None
        group.watches[watch.id] = watch

    def _leave_group(self, watch: Watch) -> None:
        group_key = (watch.key, watch.end, watch.no_put, watch.no_delete)
        group = self._groups[group_key]
        del group.watches[watch.id]
        if group.watches:
            return
        del self._groups[group_key]
        if watch.end is None:
            _drop(self._exact, watch.key, group)
        elif (prefix := _prefix_of(watch)) is not None:
            self._drop_prefix(prefix, group)
        else:
            del self._ranges[group]

    def _add_prefix(self, prefix: bytes, group: _Group) -> None:
        self._prefixes.setdefault(prefix, []).append(group)
        if len(prefix) not in self._prefix_counts:
            insort(self._prefix_lengths, len(prefix))
        self._prefix_counts[len(prefix)] += 1

    def _drop_prefix(self, prefix: bytes, group: _Group) -> None:
        _drop(self._prefixes, prefix, group)
        self._prefix_counts[len(prefix)] -= 1
        if not self._prefix_counts[len(prefix)]:
            del self._prefix_counts[len(prefix)]
            del self._prefix_lengths[bisect_left(self._prefix_lengths, len(prefix))]


def _prefix_of(watch: Watch) -> bytes | None:
    """The prefix that a watcher's range stands for, if there is one."""
    if is_prefix(watch.key, watch.end):
        return watch.key
    return b"" if watch.key == FROM_KEY == watch.end else None


def _select(watch: Watch, events: LargeRevision) -> list[Event]:
    """Find a watcher's events by binary search, without examining the others."""
    found: list[Event] = []
    for run in events.places(watch.key, watch.end):
        if watch.wants(events[run.start]):
            found += events[run.start : run.stop]
    return found


def _drop(index: dict[bytes, list[_Group]], key: bytes, group: _Group) -> None:
    index[key].remove(group)
    if not index[key]:
        del index[key]
