"""Explains a transaction anomaly in plain language (pure)."""

from __future__ import annotations

import json
import math
from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

from k8slite.lab.checkers.histories.history import shown
from k8slite.lab.journal import Call
from k8slite.lab.journal.anomaly import Anomaly, Dependency, Participant
from k8slite.lab.kits.history.transactions import levels
from k8slite.lab.kits.history.transactions.graph import (
    PROCESS,
    REALTIME,
    RW,
    SUPPOSED_WW,
    WR,
    WW,
    Step,
)
from k8slite.lab.kits.history.transactions.levels import Kind, Order
from k8slite.lab.kits.history.transactions.lists import Atom, Flaw, Lists

ELEMENTS_MAX: Final = 6
"""The most elements shown of a list. They are its last ones, since that is where lists differ."""
EDGES: Final = {
    WW: "ww", SUPPOSED_WW: "ww", WR: "wr", RW: "rw", PROCESS: "process", REALTIME: "realtime",
}  # fmt: skip


class Explained(NamedTuple):
    """An anomaly, and the call of each of its transactions."""

    anomaly: Anomaly
    calls: Sequence[Call]


class _Operation(NamedTuple):
    node: int
    place: int
    key: Atom
    value: Any


def explain_cycle(lists: Lists, kind: Kind, cycle: Sequence[Step]) -> Explained:
    """Explain a cycle edge by edge, starting from the earliest transaction."""
    first = cycle.index(min(cycle))
    cycle = [*cycle[first:], *cycle[:first]]
    story = _Story(lists, [node for node, _ in cycle])
    for (source, edge), (target, _) in zip(cycle, [*cycle[1:], cycle[0]], strict=True):
        story.depend(source, target, edge)
    name = kind.name
    if kind.order is not Order.NONE and any(edge == RW for _, edge in cycle):
        name = "stale read"
    elif kind.order is not Order.NONE:
        name = "write out of order"
    elif {edge for _, edge in cycle} == {WW, RW} and len(cycle) == 2 and len(story.keys) == 1:
        name = levels.LOST_UPDATE.name
    others = "the other" if len(cycle) == 2 else "the next, in a circle"
    who = "T1 and T2" if len(cycle) == 2 else f"T1 to T{len(cycle)}"
    return story.told(kind, name, f"{who} would each have to come before {others}")


def explain_flaw(lists: Lists, flaw: Flaw) -> Explained:
    """Explain an anomaly that involves a single key."""
    nodes = {reader for reader, _ in flaw.reads} | (
        {flaw.writer} if flaw.writer is not None else set()
    )
    story = _Story(lists, sorted(nodes))
    if flaw.kind is levels.LOST_UPDATE:
        for source, target in (story.nodes, story.nodes[::-1]):
            story.depend(source, target, RW, flaw.key)
    for reader, seen in flaw.reads:
        reads = [each for each in story.operations(reader, "r") if each.key == flaw.key]
        story.involve(*([each for each in reads if each.value == seen] or reads))
    if flaw.writer is not None:
        story.involve(*(e for e in story.operations(flaw.writer, "append") if e.key == flaw.key))
    return story.told(flaw.kind, flaw.kind.name, _flaw_text(lists, flaw, story))


def _flaw_text(lists: Lists, flaw: Flaw, story: _Story) -> str:
    key = f"key {shown(flaw.key)}"
    element = shown(flaw.element)
    (reader, seen), (other, again) = flaw.reads[0], flaw.reads[-1]
    who = story.name(reader)
    whom = story.name(other)
    writer = "" if flaw.writer is None else story.name(flaw.writer)
    followers = lists.keys[flaw.key].followers
    follower = "" if flaw.element is None else shown(followers.get(flaw.element))
    read = f"{who} read {key} as {_list(seen)}"
    if flaw.kind is levels.INTERNAL:
        if writer:
            return f"{read}, which does not end with its own appends, up to {element}"
        return f"{read} and then as {_list(again)}, which its own appends do not explain"
    if flaw.kind is levels.INCOMPATIBLE:
        at = next(n for n, pair in enumerate(zip(seen, again, strict=False)) if pair[0] != pair[1])
        found = f"{who} found {shown(seen[at])} and {whom} found {shown(again[at])}"
        return f"{found} in place {at + 1} of {key}, though a list only grows at its end"
    appended = f"{writer} appended {element} to {key}"
    if flaw.kind is levels.LOST and len(flaw.reads) > 1:
        appended += f" and {whom} read it"
    return {
        levels.LOST: f"{appended}, but the final read, {who}, lacks it",
        levels.DIVERGED: f"{appended}; of the final reads, {whom} has it and {who} lacks it",
        levels.INVENTED: f"{who} found {element} in {key}, which nobody appended",
        levels.DUPLICATE: f"{who} found {element} more than once in {key}",
        levels.G1A: f"{who} found {element} in {key}, though {writer}, which appended it, failed",
        levels.G1B: f"{read}, after {writer} appended {element} and before it appended {follower}",
        levels.REORDERED: f"{writer} appended {element} to {key} and then {follower}, but {who} "
        f"found {follower} without {element} before it",
        levels.FUTURE_READ: f"{who} found {element} in {key} before it appended that itself",
        levels.LOST_UPDATE: f"{read}, so did {whom}, and both appended to it",
    }[flaw.kind]


class _Story:
    """Collects the sentences about some transactions, and the operations that they mention."""

    def __init__(self, lists: Lists, nodes: Sequence[int]) -> None:
        self.nodes = nodes
        self.keys: set[Atom] = set()
        self._lists = lists
        self._places = {node: place for place, node in enumerate(nodes)}
        self._involved: dict[int, set[int]] = {node: set() for node in nodes}
        self._dependencies: list[Dependency] = []

    def name(self, node: int) -> str:
        return f"T{self._places[node] + 1}"

    def operations(self, node: int, f: str) -> Iterator[_Operation]:
        call = self._lists.calls[node]
        if f == "append" or call.outcome == "ok":
            for place, (its_f, key, value) in enumerate(_operations(call)):
                if its_f == f:
                    yield _Operation(node, place, key, value or [] if f == "r" else value)

    def involve(self, *operations: _Operation) -> None:
        for each in operations:
            self._involved[each.node].add(each.place)
            self.keys.add(each.key)

    def depend(self, source: int, target: int, edge: int, key: Atom | None = None) -> None:
        """Add the sentence of an edge, which is about `key` if that is given."""
        first = self.name(source)
        second = self.name(target)
        operations = None
        if edge == PROCESS:
            text = f"{first} ended before the same client began {second}"
        elif edge == REALTIME:
            text = f"{first} ended before {second} began"
        else:
            pairs = [
                (earlier, later)
                for earlier in self.operations(source, "r" if edge == RW else "append")
                for later in self.operations(target, "r" if edge == WR else "append")
                if earlier.key == later.key and key in (None, later.key)
            ]
            earlier, later = min(pairs, key=lambda pair: self._distance(edge, *pair))
            self.involve(earlier, later)
            operations = earlier.place, later.place
            text = _edge_text(edge, first, earlier, second, later)
        places = self._places[source], self._places[target]
        self._dependencies.append(Dependency(*places, EDGES[edge], text, operations))

    def _distance(self, edge: int, earlier: _Operation, later: _Operation) -> float:
        """How far apart two operations are in their list; infinite unless they make the edge."""
        versions = self._lists.keys[earlier.key]
        order = versions.order

        def place(element: Atom) -> float:
            if element in order:
                return order.index(element)
            return math.inf if versions.diverges else len(order)

        if edge == WR:
            return (
                later.value[::-1].index(earlier.value) if earlier.value in later.value else math.inf
            )
        if edge == RW:
            return (
                math.inf
                if later.value in earlier.value
                else abs(place(later.value) - len(earlier.value))
            )
        if edge == SUPPOSED_WW:
            return 0 if place(earlier.value) == place(later.value) == len(order) else math.inf
        distance = place(later.value) - place(earlier.value)
        return distance if distance > 0 else math.inf

    def told(self, kind: Kind, name: str, conclusion: str) -> Explained:
        calls = [self._lists.calls[node] for node in self.nodes]
        transactions = [
            Participant(
                self.name(node),
                call.process,
                call.outcome,
                call.t,
                call.end,
                [_operation_text(call, *each) for each in _operations(call)],
                sorted(self._involved[node]),
            )
            for node, call in zip(self.nodes, calls, strict=True)
        ]
        return Explained(
            Anomaly(kind.term, name, transactions, self._dependencies, conclusion), calls
        )


def _edge_text(edge: int, first: str, earlier: _Operation, second: str, later: _Operation) -> str:
    key = f"key {shown(earlier.key)}"
    if edge == RW:
        return f"{first} read {key} before {second} appended {shown(later.value)} to it"
    appended = f"{first} appended {shown(earlier.value)} to {key}"
    if edge == WR:
        return f"{appended} before {second} read it"
    text = f"{appended} before {second} appended {shown(later.value)}"
    return text if edge == WW else f"{text}, or else another cycle follows; no read shows which"


def _operations(call: Call) -> Sequence[Any]:
    operations: Sequence[Any] = call.result if call.outcome == "ok" else call.value
    return operations


def _operation_text(call: Call, f: str, key: Atom, value: Any) -> str:
    if f == "append":
        return f"append {shown(value)} to key {shown(key)}"
    return f"read key {shown(key)}" + (f" = {_list(value or [])}" if call.outcome == "ok" else "")


def _list(elements: Sequence[Atom]) -> str:
    text = json.dumps(elements[-ELEMENTS_MAX:], ensure_ascii=False)
    return text if len(elements) <= ELEMENTS_MAX else f"[..., {text[1:]}"
