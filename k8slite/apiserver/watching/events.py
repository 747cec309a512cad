"""Events of the watch cache, and which of them a watcher sees. Pure."""

from __future__ import annotations

from collections.abc import Hashable, Iterable
from typing import Final, NamedTuple, Protocol

from k8slite.apiserver.watching.entry import Entry

ADDED: Final = "ADDED"
MODIFIED: Final = "MODIFIED"
DELETED: Final = "DELETED"


class Written:
    """Counts the bytes of all events, of all kinds."""

    __slots__ = ("size",)

    def __init__(self) -> None:
        self.size = 0


class Event:
    """One change.

    `previous` is the object before it, for watchers whose selector no longer matches.

    `encoded` caches the event's encodings by form, unless it is None. `at` gives the total bytes of
    events up to this one.
    """

    __slots__ = ("at", "encoded", "entry", "previous", "revision", "type")

    def __init__(self, type_: str, entry: Entry, previous: Entry | None, at: int = 0) -> None:
        self.at = at
        self.type = type_
        self.entry = entry
        self.previous = previous
        self.revision = entry.revision
        self.encoded: dict[tuple[object, str], bytes] | None = {}


Pair = tuple[str, Event]
"""The type that a watcher sees, and the event."""


class Attribute(NamedTuple):
    """The path of a selectable field, or the key of a label."""

    name: str
    is_label: bool = False

    def of(self, entry: Entry) -> str | None:
        return entry.labels().get(self.name) if self.is_label else entry.field(self.name)


class Filter(Hashable, Protocol):
    """The selectors of a request."""

    def matches(self, entry: Entry) -> bool: ...

    def required(self) -> Iterable[tuple[Attribute, str]]:
        """Return the values that every matching object has."""
        ...


def seen_as(chosen: Filter | None, event: Event) -> str | None:
    """Return the event's type for a watcher with this filter, or None if it does not
    see the event.
    """
    if chosen is None:
        return event.type
    previous = event.previous
    was = previous is not None and chosen.matches(previous)
    if event.type is not DELETED and chosen.matches(event.entry):
        return MODIFIED if was else ADDED
    return DELETED if was else None


class Interest(NamedTuple):
    """The events that a watcher asked for. Watchers with equal interests get the same bytes.

    `scope` is one of an entry's `scopes`. `form` is whatever determines the encoding.
    """

    scope: str = ""
    filter: Filter | None = None
    form: Hashable = None

    def select(self, events: Iterable[Event]) -> list[Pair]:
        """Return the events that the watcher sees."""
        return [
            (seen, event)
            for event in events
            if self.scope in event.entry.scopes and (seen := seen_as(self.filter, event))
        ]
