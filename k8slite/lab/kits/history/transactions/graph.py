"""Finds strongly connected components and shortest paths in graphs with typed edges (pure).

An edge is one number, `target << KIND_BITS | kind`, because a history has millions of them.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final

Graph = dict[int, list[int]]
"""The edges that leave each node. Every target is a node."""
Step = tuple[int, int]
"""A node, and the kind of the edge by which a path leaves it."""

KIND_BITS: Final = 3
KIND_MASK: Final = 7
WW, WR, RW, PROCESS, REALTIME, SUPPOSED_WW, LINK, RW_LINK = range(8)
"""Links leave auxiliary nodes, which stand for many edges at once. They continue the edge that
has led there, and add nothing to the length of a path."""


def only(graph: Graph, kinds: Collection[int]) -> Graph:
    """The graph without the edges of other kinds."""
    return {node: [e for e in edges if e & KIND_MASK in kinds] for node, edges in graph.items()}


def cyclic(graph: Graph) -> Graph:
    """The nodes and edges that lie on a cycle."""
    found: Graph = {}
    for component in components(graph):
        found |= within(graph, component)
    return found


def within(graph: Graph, nodes: Collection[int]) -> Graph:
    """Return the subgraph induced by `nodes`."""
    inside = set(nodes)
    return {node: [e for e in graph[node] if e >> KIND_BITS in inside] for node in nodes}


def components(graph: Graph) -> Iterator[list[int]]:
    """The strongly connected components of several nodes, by Tarjan's algorithm."""
    finished = len(graph)
    low: dict[int, int] = {}
    stack: list[int] = []
    for root in graph:
        if root in low:
            continue
        # A node's place on the stack serves as its number.
        low[root] = 0
        stack.append(root)
        path = [(root, 0, iter(graph[root]))]
        while path:
            node, place, edges = path[-1]
            for edge in edges:
                target = edge >> KIND_BITS
                reached = low.get(target)
                if reached is None:
                    low[target] = len(stack)
                    path.append((target, len(stack), iter(graph[target])))
                    stack.append(target)
                    break
                if reached < low[node]:
                    low[node] = reached
            else:
                path.pop()
                if low[node] < place:
                    parent = path[-1][0]
                    low[parent] = min(low[parent], low[node])
                    continue
                component = stack[place:]
                del stack[place:]
                for member in component:
                    low[member] = finished
                if len(component) > 1:
                    yield component


def starts_and_commits(graph: Graph) -> Graph:
    """The graph in which the transaction n has a start, 2n, and a commit, 2n + 1.

    With snapshots, a transaction that misses another's write starts before the other commits.
    Every other edge leads from a commit to a start. So the cycles that remain are those without
    two `RW` edges in a row, which are the ones that snapshot isolation forbids.
    """
    split: Graph = {}
    for node, edges in graph.items():
        from_start = [(2 * node + 1) << KIND_BITS | LINK]
        from_commit: list[int] = []
        for edge in edges:
            kind = edge & KIND_MASK
            moved = (2 * (edge >> KIND_BITS) + (kind in (RW, RW_LINK))) << KIND_BITS | kind
            (from_start if kind == RW else from_commit).append(moved)
        split[2 * node], split[2 * node + 1] = from_start, from_commit
    return split


class Paths:
    """Finds shortest paths, and counts the edges that it has looked at."""

    def __init__(self) -> None:
        self.effort = 0

    def shortest(self, graph: Graph, start: int, goal: int, length_max: float) -> list[Step] | None:
        """The steps from `start` to `goal` without links, or None if no path is so short."""
        came: dict[int, Step] = {start: (start, LINK)}
        layer, length = [start], 0
        while layer:
            self._extend(graph, layer, layer, came, goal)
            if goal in came or length >= length_max:
                break
            following: list[int] = []
            self._extend(graph, layer, following, came, goal)
            layer, length = following, length + 1
        if goal not in came:
            return None
        steps = []
        while goal != start:
            goal, kind = came[goal]
            if kind < LINK:
                steps.append((goal, kind))
        return steps[::-1]

    def _extend(
        self, graph: Graph, layer: list[int], into: list[int], came: dict[int, Step], goal: int
    ) -> None:
        """Add the successors of `layer` to `into`: by links if both are one list, else by edges."""
        links = into is layer
        for node in layer:
            if goal in came:
                return
            edges = graph[node]
            self.effort += 1 + len(edges)
            for edge in edges:
                if (edge & KIND_MASK >= LINK) is links and edge >> KIND_BITS not in came:
                    came[edge >> KIND_BITS] = node, edge & KIND_MASK
                    into.append(edge >> KIND_BITS)
