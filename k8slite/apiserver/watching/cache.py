"""The cache of one resource: objects as bytes, recent events, and watchers.

Owns entries in key order, a bounded history of events, and the groups.
Only the watch cache's task changes the entries, in the order of revisions.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator

import trio
from sortedcontainers import SortedDict

from k8slite.apiserver.store.base import Sealed
from k8slite.apiserver.watching.dispatcher import Dispatcher
from k8slite.apiserver.watching.entry import Entry, unreadable
from k8slite.apiserver.watching.events import ADDED, DELETED, MODIFIED, Event, Written
from k8slite.apiserver.watching.index import Index
from k8slite.apiserver.watching.watcher_groups import WatcherGroups

HISTORY_BYTES_MAX = 64 * 1024 * 1024
ENCODED_EVENTS = 200
"""How many of the latest events keep their encodings."""
OLDER_LISTS_MAX = 2


def _end(prefix: str) -> str | None:
    """Return the first key after a namespace's keys ("0" follows "/"), or None if unbounded."""
    return prefix[:-1] + "0" if prefix else None


class KindCache:
    """The watch cache of one resource. Its event history is complete after revision `floor`."""

    def __init__(
        self,
        group: str,
        plural: str,
        history_events: int,
        dispatcher: Dispatcher,
        written: Written,
        floor: int = 0,
    ) -> None:
        self.group = group
        self.plural = plural
        self.floor = floor
        self.revision = floor
        """The revision of the last change, or of the list that filled the cache."""
        self.entries: SortedDict[str, Entry] = SortedDict()
        self.sealed: dict[str, str] = {}
        """Objects that could not be decrypted, and why."""
        self.groups = WatcherGroups(dispatcher)
        self.older_lists = trio.Semaphore(OLDER_LISTS_MAX)
        """Turns for lists that are read from the store, as each holds a copy of the objects."""
        self._history: deque[Event] = deque()
        self._history_bytes = 0
        self._history_events = history_events
        self._written = written
        self._indexes: dict[str, Index[str, str]] = {}

    # --- reading --------------------------------------------------------------------------------

    def get(self, namespace: str, name: str) -> Entry | None:
        """Return the current state of an object.

        Raises ApiError 500 if it could not be decrypted.
        """
        key = f"{namespace}/{name}" if namespace else name
        found: Entry | None = self.entries.get(key)
        if found is None and key in self.sealed:
            raise unreadable(self.sealed[key])
        return found

    def select(self, prefix: str, start: str = "") -> Iterator[Entry]:
        """Return the entries in key order with this key prefix, from `start` on."""
        if not self.entries:
            return iter(())
        if not prefix and not start:
            return iter(self.entries.values())
        entries = self.entries
        keys = entries.irange(max(prefix, start), _end(prefix), inclusive=(True, False))
        return map(entries.__getitem__, keys)

    def count(self, prefix: str, start: str) -> int:
        """Return the number of entries that `select` returns."""
        entries = self.entries
        end = _end(prefix)
        after = len(entries) if end is None else entries.bisect_left(end)
        return max(0, after - entries.bisect_left(max(prefix, start)))

    def having(self, path: str, value: str) -> list[Entry]:
        """Return the entries in key order with this value in a field, by an index.

        Not for custom resources, whose fields can change with their schema.
        """
        if path not in self._indexes:
            self._indexes[path] = Index(self, lambda entry: {entry.field(path): entry.key})
        return [self.entries[key] for key in self._indexes[path].get(value)]

    def history(self, revision: int) -> Iterator[Event] | None:
        """Return the events after `revision`, oldest first, or None if some are no longer in the
        history.
        """
        if revision < self.floor:
            return None
        found: list[Event] = []
        for event in reversed(self._history):
            if event.revision <= revision:
                break
            found.append(event)
        return reversed(found)

    # --- changes --------------------------------------------------------------------------------

    def load(self, key: str, revision: int, value: bytes) -> None:
        """Add an object from the initial list, without an event."""
        if isinstance(value, Sealed):
            self.sealed[key] = value.why
        else:
            self.entries[key] = Entry.of(key, revision, value)

    def _seal(self, key: str, revision: int, why: str) -> None:
        """Record an undecryptable object and close all watches, which cannot report it."""
        self.entries.pop(key, None)
        self.sealed[key] = why
        self._forget(revision)

    def check(self, prefix: str) -> None:
        """Check that all objects with this prefix could be decrypted. Raises ApiError 500."""
        for key, why in self.sealed.items():
            if key.startswith(prefix):
                raise unreadable(why)

    def apply(self, key: str, revision: int, value: bytes | None) -> None:
        """Apply a change from the store and send the event to watchers."""
        assert revision >= self.revision, (revision, self.revision)
        if isinstance(value, Sealed):
            self._seal(key, revision, value.why)
            return
        if self.sealed:
            self.sealed.pop(key, None)
        previous: Entry | None = self.entries.get(key)
        if previous is not None:
            previous.shrink()
        if value is None:
            if previous is None:
                return
            del self.entries[key]
            entry = previous.at(revision)
            type_ = DELETED
        else:
            entry = Entry.of(key, revision, value)
            self.entries[key] = entry
            type_ = ADDED if previous is None else MODIFIED
        self._written.size += len(entry.body)
        event = Event(type_, entry, previous, self._written.size)
        self.revision = revision
        self._remember(event)
        self.groups.offer(event)

    def _remember(self, event: Event) -> None:
        history = self._history
        history.append(event)
        self._history_bytes += len(event.entry.stored or event.entry.body)
        if len(history) > ENCODED_EVENTS:
            history[-ENCODED_EVENTS - 1].encoded = None  # it is encoded again if needed
        while len(history) > self._history_events or self._history_bytes > HISTORY_BYTES_MAX:
            self._drop_oldest()

    def _drop_oldest(self) -> None:
        oldest = self._history.popleft().entry
        self._history_bytes -= len(oldest.stored or oldest.body)
        self.floor = oldest.revision

    def forget_until(self, revision: int) -> None:
        """Drop the events up to a revision."""
        while self._history and self._history[0].revision <= revision:
            self._drop_oldest()

    @property
    def unused(self) -> bool:
        """Whether it has no objects or watchers."""
        return not (self.entries or self.sealed or self.groups.members())

    def _forget(self, revision: int) -> None:
        """Drop the history and close all watches, whose clients list again."""
        self._history.clear()
        self._history_bytes = 0
        self.floor = self.revision = revision
        self.groups.close()

    def reset(self, floor: int) -> None:
        """Clear the cache. Watches are closed, and clients list again."""
        self.entries.clear()
        self.sealed.clear()
        self._forget(floor)
