"""Searches for a linearization of a register history in which values may repeat (pure).

This is Lowe's just-in-time linearization: go through the history once, keep all configurations
that are still possible, and let operations take effect only when a completion forces it. Time and
memory per operation depend on the concurrency, and not on the length of the history.

Four rules, which hold for a plain register only, keep the configurations few:

- A read takes effect as soon as the register has its value.
- When a write takes effect, all other pending writes may have done so just before, unseen. They
  need not take effect any more, but still can.
- Of equal operations, the one that completes first takes effect first.
- A configuration is dropped if another has no more obligations and no fewer operations left.

Operations with an unknown outcome stay pending for ever, and configurations multiply by which of
them they have used. So a pass keeps only `width` such variants. If it drops the others and finds an
order, that order is real. If it merges them, which gives used operations back, and finds none,
there is none. Otherwise the width grows. The first pass is greedy: it also drops all configurations
that have used more than the fewest, which is much faster and enough for most correct histories.
"""

from __future__ import annotations

import heapq
import math
from bisect import insort
from collections.abc import Hashable, Iterable, Iterator, Sequence
from itertools import count
from typing import Final, Literal, NamedTuple

ANY: Final = object()
STEPS_PER_CONFIGURATION: Final = 10
"""What it costs to make a configuration, where comparing two is one step."""


class Access(NamedTuple):
    """An operation that needs the value `before` (`ANY` for a write), and leaves `after`."""

    invoked: int
    completed: float
    """Infinite if the outcome is unknown."""
    before: Hashable
    after: Hashable


class GaveUp(Exception):
    """The search has used up its steps."""


Mode = Literal["greedy", "drop", "merge"]
Configuration = tuple[Hashable, int, int, int]
"""The register's value and three sets of bits: the pending operations that must still take effect
(owed), those that have changed the value (spent), and the unknown ones that have (used)."""


def unexplained(accesses: Sequence[Access], steps: int) -> int | None:
    """The index of an operation by whose completion no order is left, or None if there is an order.

    The register starts as None. Raises GaveUp.
    """
    events = [(access.invoked, index) for index, access in enumerate(accesses)]
    events += [(int(a.completed), i) for i, a in enumerate(accesses) if a.completed < math.inf]
    events.sort()
    width = 1
    modes: tuple[Mode, ...] = ("greedy", "merge", "drop")
    while True:
        for mode in modes:
            search = _Pass(width, mode, steps)
            stuck = search.run(accesses, events)
            if not search.inexact or (stuck is not None) == (mode == "merge"):
                return stuck
            steps = search.steps
        width, modes = width * 4, ("merge", "drop")


class _Pass:
    """One pass through the history."""

    def __init__(self, width: int, mode: Mode, steps: int) -> None:
        self.width, self.mode, self.steps = width, mode, steps
        self.inexact = False
        self.pending: list[tuple[float, int, Hashable, Hashable]] = []
        """Completion, bit, before and after of each pending operation, by completion."""
        self.reads: dict[Hashable, int] = {}
        """The bits of the pending reads of each value."""
        self.writes = self.swaps = 0
        """The bits of the pending writes, and of the pending compare-and-sets."""
        self.unknown: dict[Hashable, dict[Hashable, int]] = {}
        """The bits of the unknown operations, by `after` and `before`."""

    def run(self, accesses: Sequence[Access], events: Iterable[tuple[int, int]]) -> int | None:
        possible: list[Configuration] = [(None, 0, 0, 0)]
        found = {access.before for access in accesses}
        numbers = count()
        for position, index in events:
            access = accesses[index]
            if access.completed == math.inf:
                if access.before != access.after and access.after in found:
                    sources = self.unknown.setdefault(access.after, {})
                    sources[access.before] = sources.get(access.before, 0) | 1 << next(numbers)
            elif position == access.invoked:
                possible = self._invoke(access, possible)
            elif not (possible := self._complete(possible)):
                return index
        return None

    def _invoke(self, access: Access, possible: list[Configuration]) -> list[Configuration]:
        _, completed, before, after = access
        taken = sum(each[1] for each in self.pending)
        bit = ~taken & (taken + 1)
        insort(self.pending, (completed, bit, before, after))
        if before is ANY:
            self.writes |= bit
        elif before != after:
            self.swaps |= bit
        else:
            self.reads[after] = self.reads.get(after, 0) | bit
        return [
            (value, owed if value == before == after else owed | bit, spent, used)
            for value, owed, spent, used in possible
        ]

    def _complete(self, possible: list[Configuration]) -> list[Configuration]:
        """The configurations in which the first pending operation has taken effect."""
        _, bit, before, after = self.pending[0]
        seen: dict[Hashable, list[Configuration]] = {}
        results: dict[Hashable, list[Configuration]] = {}
        order = count()
        cheapest = 0
        # Those that have used the fewest unknown operations come first, so that they are kept.
        heap = sorted((each[3].bit_count(), next(order), each, True, True) for each in possible)
        while heap:
            cost, _, configuration, may_write, old = heapq.heappop(heap)
            if not results:
                cheapest = cost
            elif self.mode == "greedy" and cost > cheapest:
                self.inexact = True
                break
            value, owed, spent, used = configuration
            done = spent & bit if before is ANY else not owed & bit
            if done or (old and not owed & bit):
                self._admit(results, (value, owed, spent & ~bit, used))
            if done or (admitted := self._admit(seen, configuration)) is None:
                continue
            for each in self._successors(admitted, may_write or admitted is not configuration):
                # To overwrite a value that nobody has seen is no better than not to write it.
                useful = bool((owed ^ each[1]) & ~self.writes)
                heapq.heappush(heap, (each[3].bit_count(), next(order), each, useful, False))
        del self.pending[0]
        self.writes &= ~bit
        self.swaps &= ~bit
        if before == after and (others := self.reads.pop(after) & ~bit):
            self.reads[after] = others
        return [each for group in results.values() for each in group]

    def _successors(self, configuration: Configuration, may_write: bool) -> Iterator[Configuration]:
        """The results of one more change that can be of use to a pending operation."""
        value, owed, spent, used = configuration
        wanted = self._wanted(owed)
        tried = set()
        for _, bit, before, after in self.pending:
            if spent & bit or before == after or (before, after) in tried:
                continue
            if before is ANY:
                if not (bit == self.pending[0][1] or (may_write and after in wanted)):
                    continue
            elif before != value:
                continue
            tried.add((before, after))
            settled = (self.writes if before is ANY else bit) | self.reads.get(after, 0)
            yield after, owed & ~settled, spent | bit, used
        for after in wanted if self.unknown else ():
            sources = self.unknown.get(after, {})
            for before in (value, ANY) if may_write else (value,):
                if (left := sources.get(before, 0) & ~used) and (before, after) not in tried:
                    settled = (self.writes if before is ANY else 0) | self.reads.get(after, 0)
                    yield after, owed & ~settled, spent, used | (left & -left)

    def _wanted(self, owed: int) -> dict[Hashable, None]:
        """The values that owed operations must find, or that lead there by an unknown cas."""
        wanted = {each[2]: None for each in self.pending if owed & each[1] and each[2] is not ANY}
        queue = list(wanted) if self.unknown else []
        for after in queue:
            for before in self.unknown.get(after, ()):
                if before is not ANY and before not in wanted:
                    wanted[before] = None
                    queue.append(before)
        self.steps -= len(self.pending) + len(queue)
        return wanted

    def _admit(
        self, groups: dict[Hashable, list[Configuration]], new: Configuration
    ) -> Configuration | None:
        """Add a configuration unless an existing one dominates it, and return the additions."""
        value, owed, spent, used = new
        group = groups.setdefault((value, owed & self.swaps), [])
        self.steps -= STEPS_PER_CONFIGURATION + len(group)
        if self.steps < 0:
            raise GaveUp
        kept, variants = [], []
        for other in group:
            _, its_owed, its_spent, its_used = other
            if not (its_owed & ~owed or its_spent & ~spent):
                if its_used & used == its_used:
                    return None
                variants.append(other)
            if owed & ~its_owed or spent & ~its_spent or its_used & used != used:
                kept.append(other)
        variants = [other for other in variants if other in kept]
        if len(variants) >= self.width:
            self.inexact = True
            if self.mode != "merge":
                return None
            return self._admit_merged(group, new, variants[-1])
        group[:] = [*kept, new]
        return new

    @staticmethod
    def _admit_merged(
        group: list[Configuration], new: Configuration, variant: Configuration
    ) -> Configuration:
        """Replace `variant` by a configuration that is at least as good as it and as `new`."""
        merged = (*variant[:3], variant[3] & new[3])
        group[group.index(variant)] = merged
        return merged
