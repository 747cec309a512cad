"""Detects when objects have stopped changing, ignoring timestamps and counters. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from itertools import pairwise
from typing import Final

from k8slite.lab.checkers.object_history import Change, Ref
from k8slite.lab.kits.operator.views import plain_fields

TICKS_MIN: Final = 3
"""A field that has had more new values than this in one step may be a counter."""


class Activity:
    """The changes during one step. Times are seconds on any clock."""

    def __init__(self, begun: float) -> None:
        self.begun = begun
        self.last = begun
        """When something last changed, apart from times and counters."""
        self._values: dict[tuple[Ref, str], list[str | None]] = defaultdict(list)
        self._moments: list[tuple[float, set[tuple[Ref, str]]]] = []

    def add(self, changes: Iterable[Change], now: float) -> None:
        for change in changes:
            if change.old is None or change.new is None:
                self.last = now
                self._moments.append((now, {(change.ref, "")}))
                continue
            old = plain_fields(change.old)
            new = plain_fields(change.new)
            paths = {path for path in old.keys() | new.keys() if old.get(path) != new.get(path)}
            for path in paths:
                values = self._values[change.ref, path]
                if len(values) < TICKS_MIN or new.get(path) in values:
                    self.last = now
                values.append(new.get(path))
            if paths:
                self._moments.append((now, {(change.ref, path) for path in paths}))

    def ticking(self) -> set[tuple[Ref, str]]:
        """The fields that have gone on changing since all else came to rest."""
        return {field for at, fields in self._moments if at > self.last for field in fields}

    def longest_pause(self) -> float:
        """The longest time that the step has waited for its next change, without the counters."""
        ticking = self.ticking()
        times = [self.begun, *(at for at, fields in self._moments if fields - ticking)]
        return max((b - a for a, b in pairwise(times)), default=0.0)
