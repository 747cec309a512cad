"""Secondary indexes for the watch cache, such as pods by node or bindings by subject.

An index catches up from the cache's event history whenever it is read, so it is never stale. The
cost of a change does not depend on the number of objects, and an unread index costs nothing.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterator, Mapping
from typing import Generic, Protocol, TypeVar

from k8slite.apiserver.watching.entry import Entry
from k8slite.apiserver.watching.events import Event

Term = TypeVar("Term", bound=Hashable)
Value = TypeVar("Value")


class _Cache(Protocol):
    @property
    def revision(self) -> int: ...

    @property
    def entries(self) -> Mapping[str, Entry]: ...

    def history(self, revision: int) -> Iterator[Event] | None: ...


class Index(Generic[Term, Value]):
    """A secondary index on a cache. `describe` maps an object to its index terms and values."""

    def __init__(self, cache: _Cache, describe: Callable[[Entry], Mapping[Term, Value]]) -> None:
        self._cache = cache
        self._describe = describe
        self._revision = -1
        self._found: dict[Term, dict[str, Value]] = {}
        self._terms: dict[str, tuple[Term, ...]] = {}

    def __contains__(self, term: Term) -> bool:
        self._catch_up()
        return term in self._found

    def get(self, term: Term) -> list[Value]:
        """Return the values of all objects with this term, in the order of their keys."""
        self._catch_up()
        found = self._found.get(term, {})
        return [found[key] for key in sorted(found)]

    def _catch_up(self) -> None:
        cache = self._cache
        if self._revision == cache.revision:
            return
        events = cache.history(self._revision)
        if events is None:
            changed = [*self._terms, *cache.entries]
        else:
            changed = [event.entry.key for event in events]
        for key in dict.fromkeys(changed):
            self._remove(key)
            if key in cache.entries:
                self._add(cache.entries[key])
        self._revision = cache.revision

    def _add(self, entry: Entry) -> None:
        described = self._describe(entry)
        self._terms[entry.key] = tuple(described)
        for term, value in described.items():
            self._found.setdefault(term, {})[entry.key] = value

    def _remove(self, key: str) -> None:
        for term in self._terms.pop(key, ()):
            del self._found[term][key]
            if not self._found[term]:
                del self._found[term]
