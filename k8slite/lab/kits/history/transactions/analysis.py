"""Finds the anomalies in a history of transactions, and the levels that it satisfies. Pure."""

from __future__ import annotations

import math
from collections.abc import Sequence

from k8slite.lab.journal import Call
from k8slite.lab.kits.history.transactions.cycles import Cycles
from k8slite.lab.kits.history.transactions.dependencies import add_orders, dependencies
from k8slite.lab.kits.history.transactions.explanation import Explained, explain_cycle, explain_flaw
from k8slite.lab.kits.history.transactions.graph import KIND_BITS
from k8slite.lab.kits.history.transactions.levels import KINDS, LEVELS, Kind, Level
from k8slite.lab.kits.history.transactions.lists import Lists


class Analysis:
    """Analyzes calls that are sorted by invocation. See `Lists` for `final_from`."""

    def __init__(self, calls: Sequence[Call], final_from: float = math.inf) -> None:
        self.lists = Lists(calls, final_from)
        graph = dependencies(self.lists)
        targets = {edge >> KIND_BITS for edges in graph.values() for edge in edges}
        self.has_dependencies = bool(targets)
        self.conflicting = sum(bool(graph[node]) for node in targets if node < len(calls))
        """How many transactions have both an incoming and an outgoing dependency."""
        add_orders(graph, calls, self.lists.committed)
        self._cycles = Cycles(self.lists, graph)
        self.kinds = [k for k in KINDS if k in self.lists.flaws or k in self._cycles.found]
        """The kinds of anomalies that were found, the plainest first."""
        unbroken = [level for level in LEVELS.values() if not self._cycles.breaks(level)]
        self.satisfied = [level for level in unbroken if level not in self._cycles.undecided]
        self.undecided = [level for level in unbroken if level in self._cycles.undecided]

    def plainest(self, level: Level) -> Kind | None:
        """The forbidden kind of anomaly whose example has the fewest transactions, or None."""
        cycles = self._cycles.found
        forbidden = filter(level.forbids, self.kinds)
        return min(forbidden, key=lambda k: len(cycles[k]) if k in cycles else 2, default=None)

    def explain(self, kind: Kind) -> Explained:
        """An example of one of `kinds`."""
        if kind in self.lists.flaws:
            return explain_flaw(self.lists, self.lists.flaws[kind])
        return explain_cycle(self.lists, kind, self._cycles.found[kind])
