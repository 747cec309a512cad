"""Builds the dependency graph of committed transactions (pure).

Nodes below the number of calls are transactions, and the others are auxiliary.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise

from k8slite.lab.journal import Call
from k8slite.lab.kits.history.transactions.graph import (
    KIND_BITS,
    LINK,
    PROCESS,
    REALTIME,
    RW,
    RW_LINK,
    WR,
    WW,
    Graph,
)
from k8slite.lab.kits.history.transactions.lists import Lists, Versions


def dependencies(lists: Lists) -> Graph:
    """Build the dependency graph implied by the reads and writes."""
    graph: Graph = {node: [] for node in range(len(lists.calls))}
    for versions in lists.keys.values():
        writers = [versions.writers[element] for element in versions.order]
        unread = lists.unread(versions)
        for first, second in _overwrites(writers, unread):
            graph[first].append(second << KIND_BITS | WW)
        up_to_date = _add_reads(graph, versions, writers)
        if unread and up_to_date:
            _add_missed(graph, up_to_date, unread)
    return graph


def acknowledged_overwrites(lists: Lists) -> Graph:
    """The `WW` edges that hold even if every `info` was aborted, and its elements read dirtily."""
    graph: Graph = {node: [] for node, call in enumerate(lists.calls) if call.outcome == "ok"}
    for versions in lists.keys.values():
        writers = [w for element in versions.order if (w := versions.writers[element]) in graph]
        unread = [writer for writer in lists.unread(versions) if writer in graph]
        for first, second in _overwrites(writers, unread):
            graph[first].append(second << KIND_BITS | WW)
    return graph


def _overwrites(writers: Sequence[int], unread: Sequence[int]) -> Iterator[tuple[int, int]]:
    pairs = [*pairwise(writers), *((last, later) for last in writers[-1:] for later in unread)]
    return (pair for pair in pairs if pair[0] != pair[1])


def _add_reads(graph: Graph, versions: Versions, writers: Sequence[int]) -> list[int]:
    """Add the edges of a list's reads. Returns the readers of its longest version."""
    up_to_date = []
    for reader, seen in versions.reads:
        if seen:
            writer = versions.writers[seen[-1]]
            if writer == reader:
                continue  # The edges of its own append say more.
            graph[writer].append(reader << KIND_BITS | WR)
        if versions.diverges and seen != versions.order[: len(seen)]:
            continue
        if len(seen) == len(writers):
            up_to_date.append(reader)
        elif writers[len(seen)] != reader:
            graph[reader].append(writers[len(seen)] << KIND_BITS | RW)
    return up_to_date


def _add_missed(graph: Graph, readers: Sequence[int], writers: Sequence[int]) -> None:
    """Put each reader before each other writer, with a number of edges that is only linear."""
    hub = len(graph)
    graph[hub] = [writer << KIND_BITS | RW_LINK for writer in writers]
    writing = set(writers)
    updaters = []
    for reader in dict.fromkeys(readers):
        if reader in writing:
            updaters.append(reader)
        else:
            graph[reader].append(hub << KIND_BITS | RW)
    # The hub would lead these back to themselves. Two of them already make a cycle.
    for first in updaters[:1]:
        graph[first] += [writer << KIND_BITS | RW for writer in writers if writer != first]
        for other in updaters[1:]:
            graph[other].append(first << KIND_BITS | RW)


def add_orders(graph: Graph, calls: Sequence[Call], committed: Sequence[bool]) -> None:
    """Add the order of each process and of real time.

    An `info` may commit at any later time, so such edges lead to it but not from it. Real time is
    a chain of auxiliary nodes, one for each run of completions.
    """
    acknowledged = [node for node, call in enumerate(calls) if call.outcome == "ok"]
    waiting = sorted(acknowledged, key=lambda node: -calls[node].completed)
    latest: dict[str, int] = {}
    moment: list[int] = []
    for node, call in enumerate(calls):
        if not committed[node]:
            continue
        if waiting and calls[waiting[-1]].completed < call.invoked:
            following = len(graph)
            moment.append(following << KIND_BITS | LINK)
            moment = graph[following] = []
            while waiting and calls[waiting[-1]].completed < call.invoked:
                graph[waiting.pop()].append(following << KIND_BITS | REALTIME)
        moment.append(node << KIND_BITS | LINK)
        previous = latest.get(call.process)
        if previous is not None and calls[previous].completed < call.invoked:
            graph[previous].append(node << KIND_BITS | PROCESS)
        if call.outcome == "ok":
            latest[call.process] = node
