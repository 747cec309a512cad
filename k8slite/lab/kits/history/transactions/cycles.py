"""Finds a short cycle of each kind among the dependencies of transactions. Pure.

Whether a level is broken follows from strongly connected components, in linear time. Only the
search for a shorter example, or for a further kind at a broken level, has a limit.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from typing import Final

from k8slite.lab.kits.history.transactions import levels
from k8slite.lab.kits.history.transactions.dependencies import acknowledged_overwrites
from k8slite.lab.kits.history.transactions.graph import (
    KIND_BITS,
    KIND_MASK,
    LINK,
    PROCESS,
    REALTIME,
    RW,
    RW_LINK,
    WR,
    WW,
    Graph,
    Paths,
    Step,
    cyclic,
    only,
    starts_and_commits,
)
from k8slite.lab.kits.history.transactions.levels import Kind, Level, Order, Strength
from k8slite.lab.kits.history.transactions.lists import Lists
from k8slite.lab.kits.history.transactions.unread import GaveUp, write_conflict

Cycle = list[Step]
Edge = tuple[int, int, int]
"""An edge of the graph: its source, its target and its kind."""

EFFORT_MAX: Final = 300_000
"""How many edges one round of a search may look at, after its first try."""
LENGTHS: Final = (2, 3, math.inf)
"""The longest cycle of each round. Short ones are cheap to find, and easy to understand."""


class Cycles:
    """The cycles of a history's graph, which has the edges of all orders."""

    def __init__(self, lists: Lists, graph: Graph) -> None:
        self.found: dict[Kind, Cycle] = {}
        self.undecided: set[Level] = set()
        self._lists = lists
        realtime = cyclic(graph)
        process = cyclic(only(realtime, (WW, WR, RW, RW_LINK, PROCESS)))
        plain = cyclic(only(process, (WW, WR, RW, RW_LINK)))
        self._search_dependencies(plain)
        graphs = {Order.NONE: plain, Order.PROCESS: process, Order.REALTIME: realtime}
        for level in levels.LEVELS.values():
            if level.order and not self._has_example(level):
                self._search_order(graphs[level.order], level)
        self._search_unread(graphs)

    def breaks(self, level: Level) -> bool:
        """Whether the level forbids an anomaly that has been found, with a cycle or without."""
        return any(map(level.forbids, (*self.found, *self._lists.flaws)))

    def _has_example(self, level: Level) -> bool:
        """Like `breaks`, but ignores long cycles of process order: real time often has shorter."""
        good = (k for k, cycle in self.found.items() if k.order != Order.PROCESS or len(cycle) == 2)
        return any(map(level.forbids, (*good, *self._lists.flaws)))

    def _search_dependencies(self, graph: Graph) -> None:
        flow = cyclic(only(graph, (WW, WR)))
        if cyclic(only(flow, (WW,))):
            writes = cyclic(acknowledged_overwrites(self._lists))
            self._search(writes, _edges(writes, WW), levels.G0)
        self._search(flow, _edges(flow, WR) or _edges(flow, WW), levels.G1C)
        split = cyclic(starts_and_commits(graph))
        missed = _edges(split, RW)
        rest = only(split, (WW, WR, LINK, RW_LINK))
        self._search(rest, missed, levels.G_SINGLE, is_split=True)
        self._search(split, missed, levels.G_NONADJACENT, is_split=True)
        self._search(graph, _edges(graph, RW), levels.G2_ITEM)

    def _search_order(self, graph: Graph, level: Level) -> None:
        """Search for a cycle that breaks a level, given that none does without its order."""
        calls, is_split = self._lists.calls, level.strength is Strength.SNAPSHOT
        if is_split:
            graph = cyclic(starts_and_commits(graph))

        def transaction_of(node: int) -> int:
            # A split graph has two nodes for each transaction: its start and its commit.
            return node // 2 if is_split else node

        def is_in_order(edge: Edge) -> bool:
            source = transaction_of(edge[0])
            target = transaction_of(edge[1])
            if target >= len(calls):
                target = transaction_of(graph[edge[1]][0] >> KIND_BITS)
            later = calls[target]
            return later.outcome != "ok" or later.completed > calls[source].invoked

        # An edge into a transaction that had already ended makes a cycle of two.
        edges = sorted(_edges(graph, WW, WR, RW), key=is_in_order)
        self._search(graph, edges, None, is_split=is_split)

    def _search_unread(self, graphs: dict[Order, Graph]) -> None:
        """Decide the levels with snapshots, which also depend on the order of unread appends."""
        conflict: dict[Kind, Cycle] = {}
        for level in reversed(levels.LEVELS.values()):
            if level.strength is not Strength.SNAPSHOT or self.breaks(level):
                continue
            try:
                cycle = write_conflict(self._lists, graphs[level.order])
            except GaveUp:
                self.undecided.add(level)
                continue
            if cycle is None:
                break
            conflict = {levels.G_SI.needing(level.order): _simple(_joined(cycle))}
        self.found |= conflict

    def _search(
        self, graph: Graph, edges: Sequence[Edge], wanted: Kind | None, *, is_split: bool = False
    ) -> None:
        """Search for a short cycle through one of `edges`, of the `wanted` kind or else of any."""
        for length_max in LENGTHS:
            paths = Paths()
            shortest = math.inf
            for source, target, first in edges:
                path = paths.shortest(graph, target, source, min(length_max, shortest - 1) - 1)
                if path is not None:
                    cycle = [(source, first), *path]
                    cycle = _simple(_joined(cycle)) if is_split else cycle
                    if self._note(cycle) == wanted or wanted is None:
                        shortest = len(cycle)
                        if length_max < math.inf:
                            return
                if paths.effort > EFFORT_MAX:
                    break

    def _note(self, cycle: Cycle) -> Kind:
        kind = _kind_of(cycle)
        if kind == levels.G0 and any(self._lists.calls[n].outcome != "ok" for n, _ in cycle):
            kind = levels.G1C  # Had the `info` been aborted, the read would only have been dirty.
        if kind not in self.found or len(cycle) < len(self.found[kind]):
            self.found[kind] = cycle
        return kind


def _edges(graph: Graph, *kinds: int) -> list[Edge]:
    return [
        (node, edge >> KIND_BITS, edge & KIND_MASK)
        for node in sorted(graph)
        for edge in graph[node]
        if edge & KIND_MASK in kinds
    ]


def _joined(cycle: Iterable[Step]) -> Cycle:
    """Convert a cycle of starts and commits into the cycle of their transactions."""
    return [(node // 2, kind) for node, kind in cycle]


def _simple(cycle: Cycle) -> Cycle:
    """A part of a cycle that has no transaction twice, and still no two `RW` edges in a row."""
    places: dict[int, int] = {}
    for place, (node, _) in enumerate(cycle):
        if node in places:
            inner, outer = cycle[places[node] : place], cycle[: places[node]] + cycle[place:]
            return _simple(outer) if _has_adjacent_rw(inner) else inner
        places[node] = place
    return cycle


def _has_adjacent_rw(cycle: Cycle) -> bool:
    return any(cycle[at - 1][1] == kind == RW for at, (_, kind) in enumerate(cycle))


def _kind_of(cycle: Cycle) -> Kind:
    kinds = [kind for _, kind in cycle]
    if RW not in kinds:
        kind = levels.G1C if WR in kinds else levels.G0
    elif kinds.count(RW) == 1:
        kind = levels.G_SINGLE
    else:
        kind = levels.G2_ITEM if _has_adjacent_rw(cycle) else levels.G_NONADJACENT
    if REALTIME in kinds:
        return kind.needing(Order.REALTIME)
    return kind.needing(Order.PROCESS if PROCESS in kinds else Order.NONE)
