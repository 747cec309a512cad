"""Searches for an order of unobserved appends that satisfies snapshot isolation (pure).

Of two transactions that append to one key, one must commit before the other starts. Reads show
which, except for the appends after the longest one. Serializability holds with any order that the
graph allows, but snapshot isolation may hold with none.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Sequence
from itertools import combinations, pairwise
from typing import Final

from k8slite.lab.kits.history.transactions.graph import (
    KIND_BITS,
    SUPPOSED_WW,
    Graph,
    Paths,
    Step,
    components,
    cyclic,
    starts_and_commits,
    within,
)
from k8slite.lab.kits.history.transactions.lists import Lists

EFFORT_MAX: Final = 5_000_000
PAIRS_MAX: Final = 500
"""The most pairs of unread appends that are ordered in one component. Each recurses once."""

Pair = tuple[int, int]


class GaveUp(Exception):
    """Raised when there are too many possible orders to try."""


def write_conflict(lists: Lists, graph: Graph) -> list[Step] | None:
    """A cycle of starts and commits if every order has one, or else None. Raises GaveUp.

    `graph` is the cyclic part of the dependencies, and has no cycle that snapshots forbid.
    """
    parts = list(components(graph))
    part_of = {node: number for number, part in enumerate(parts) for node in part}
    rivals: dict[int, list[list[int]]] = defaultdict(list)
    for versions in lists.keys.values() if parts else ():
        same: dict[int, list[int]] = defaultdict(list)
        for writer in lists.unread(versions):
            if writer in part_of:
                same[part_of[writer]].append(writer)
        for number, writers in same.items():
            if len(writers) > 1:
                writers.sort(key=lambda writer: lists.calls[writer].completed or math.inf)
                rivals[number].append(writers)
    paths = Paths()
    for number, groups in rivals.items():
        split = starts_and_commits(within(graph, parts[number]))
        # The order of the completions is nearly always one that works.
        if not cyclic(_with(split, [pair for group in groups for pair in pairwise(group)])):
            continue
        if sum(math.comb(len(group), 2) for group in groups) > PAIRS_MAX:
            raise GaveUp
        pairs = [pair for group in groups for pair in combinations(group, 2)]
        if cycle := _conflict(split, pairs, paths):
            return cycle
    return None


def _with(split: Graph, pairs: Sequence[Pair]) -> Graph:
    """A copy in which the first of each pair commits before the second starts."""
    copy = dict(split)
    for first, second in pairs:
        copy[2 * first + 1] = [*copy[2 * first + 1], 2 * second << KIND_BITS | SUPPOSED_WW]
    return copy


def _conflict(split: Graph, pairs: Sequence[Pair], paths: Paths) -> list[Step] | None:
    """A cycle if every order of the pairs makes one, or else None. Raises GaveUp."""
    if not pairs:
        return None
    chosen, orders = 0, [pairs[0], pairs[0][::-1]]
    for place, (one, other) in enumerate(pairs):
        paths.effort += len(split)
        if paths.effort > EFFORT_MAX:
            raise GaveUp
        forward = paths.shortest(split, 2 * other, 2 * one + 1, math.inf)
        backward = paths.shortest(split, 2 * one, 2 * other + 1, math.inf)
        if forward is not None and backward is not None:
            return [(2 * one + 1, SUPPOSED_WW), *forward]
        if forward is not None or backward is not None:
            chosen, orders = place, [(one, other) if forward is None else (other, one)]
            break
    rest, cycle = [*pairs[:chosen], *pairs[chosen + 1 :]], None
    for order in orders:
        if (cycle := _conflict(_with(split, [order]), rest, paths)) is None:
            break
    return cycle
