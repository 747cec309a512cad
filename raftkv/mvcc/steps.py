"""Splits work on many keys into generator steps, so that other work can run in between (pure)."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Generator, Iterator, Sequence
from itertools import pairwise
from typing import TypeAlias, TypeVar

from raftkv.base.kv import thresholds
from raftkv.base.kv.results import KEY, KIND, PAIR, Event
from raftkv.mvcc.commands import FROM_KEY

T = TypeVar("T")
Steps: TypeAlias = Generator[None, None, T]


def finish(steps: Steps[T]) -> T:
    """Run a step generator to completion, and return its result."""
    try:
        while True:
            next(steps)
    except StopIteration as end:
        result: T = end.value
        return result


def slices(items: Sequence[T]) -> Iterator[Sequence[T]]:
    """Split a sequence into one slice per step."""
    step = thresholds.current.step_keys
    return (items[start : start + step] for start in range(0, len(items), step))


class LargeRevision(list[Event]):
    """The events of a revision that has more than fit into a step.

    Only deletions make so many, in the order of their keys. So they form a few runs of one kind
    and ascending keys, in which the events of a range are found without examining the others.
    """

    __slots__ = ("_starts",)

    def find_runs(self) -> Steps[None]:
        """Index the runs. Call this once, after all events were added."""
        self._starts, step = [0], thresholds.current.step_keys
        for place, (before, event) in enumerate(pairwise(self), 1):
            if before[KIND] != event[KIND] or _key_of(before) > _key_of(event):
                self._starts.append(place)
            if not place % step:
                yield

    def places(self, key: bytes, end: bytes | None) -> Iterator[range]:
        """Where the events of a range are, in order. Those of each result are of one kind."""
        for start, stop in pairwise([*self._starts, len(self)]):
            first = bisect_left(self, key, start, stop, key=_key_of)
            if end != FROM_KEY:
                stop = bisect_left(self, end or key + b"\0", first, stop, key=_key_of)
            if first < stop:
                yield range(first, stop)


def _key_of(event: Event) -> bytes:
    return event[PAIR][KEY]
