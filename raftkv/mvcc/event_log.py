"""A list of the events of each revision, in which the usual revision needs no objects. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, overload

from raftkv.base.kv.results import Event, Kv


class EventLog:
    """Keeps a revision with one put as its two pairs, which the key index holds anyway.

    The tuples of its event and of its revision would take as much memory as a pair's own.
    """

    __slots__ = ("_pairs", "_rest")

    def __init__(self) -> None:
        self._pairs: list[Kv | None] = []
        self._rest: list[Any] = []  # the previous pair; without a pair, all events

    def __len__(self) -> int:
        return len(self._pairs)

    def append_put(self, pair: Kv, previous: Kv | None) -> None:
        self._pairs.append(pair)
        self._rest.append(previous)

    def append(self, events: Sequence[Event]) -> None:
        if len(events) == 1 and events[0][0] == "put":
            self.append_put(events[0][1], events[0][2])
        else:
            self._pairs.append(None)
            self._rest.append(events)

    @overload
    def __getitem__(self, at: int) -> Sequence[Event]: ...
    @overload
    def __getitem__(self, at: slice) -> list[Sequence[Event]]: ...
    def __getitem__(self, at: int | slice) -> Sequence[Event] | list[Sequence[Event]]:
        if isinstance(at, slice):
            both = zip(self._pairs[at], self._rest[at], strict=True)
            return [rest if pair is None else (("put", pair, rest),) for pair, rest in both]
        pair = self._pairs[at]
        rest = self._rest[at]
        events: Sequence[Event] = rest if pair is None else (("put", pair, rest),)
        return events

    def __setitem__(self, at: int, events: Sequence[Event]) -> None:
        self._pairs[at] = None
        self._rest[at] = events

    def __delitem__(self, at: slice) -> None:
        del self._pairs[at]
        del self._rest[at]
