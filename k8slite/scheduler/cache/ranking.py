"""Sorts nodes by their score for pods of one shape (pure).

The order is updated when single nodes change, so the best one is found without looking at others.
Nodes are identified by their index in the snapshot.
"""

from __future__ import annotations

import random
from bisect import bisect_left, insort
from collections.abc import Iterator


class Ranking:
    """Nodes by total score. Each occurs at most once."""

    __slots__ = ("_equals", "_totals", "_where")

    def __init__(self, size: int) -> None:
        """Create an empty ranking for `size` nodes, indexed from 0."""
        self._equals: dict[int, list[int]] = {}
        """Nodes by total, in no order."""
        self._totals: list[int] = []
        """All totals that occur, ascending."""
        self._where = [0] * size
        """The position of each node in its list in `_equals`."""

    def add(self, node: int, total: int) -> None:
        equals = self._equals.get(total)
        if equals is None:
            equals = self._equals[total] = []
            insort(self._totals, total)
        self._where[node] = len(equals)
        equals.append(node)

    def remove(self, node: int, total: int) -> None:
        """Remove a node that has this total."""
        equals = self._equals[total]
        hole = self._where[node]
        last = equals.pop()
        if last != node:
            equals[hole] = last
            self._where[last] = hole
        if not equals:
            del self._equals[total]
            del self._totals[bisect_left(self._totals, total)]

    def best_first(self, rng: random.Random) -> Iterator[int]:
        """Yield all nodes, best first.

        Among equal ones it starts at a random position. The ranking must not change during the
        iteration.
        """
        for total in reversed(self._totals):
            equals = self._equals[total]
            start = rng.randrange(len(equals)) if len(equals) > 1 else 0
            for at in range(start, start + len(equals)):
                yield equals[at - len(equals)]
