"""Caches the evaluation of nodes for pods of one shape (pure).

What depends only on the pod's shape and a node is evaluated once, and again only after changes of
the node. So equal pods share the work. Nodes are identified by their index in the snapshot.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Final

from k8slite.scheduler.cache.change_log import ChangeLog
from k8slite.scheduler.cache.node_info import NodeInfo
from k8slite.scheduler.cache.ranking import Ranking
from k8slite.scheduler.results import Rejection

LOOKS_MAX = 128
"""The most changed nodes to evaluate at once. If there are more, they are evaluated on demand."""
UNKNOWN: Final = -1
REFUSED: Final = -2
Verdict = tuple[Rejection, str]
"""The reason for a rejection, and the plugin."""
Look = Callable[[NodeInfo], tuple[Verdict | None, int]]


class Memo:
    """Cached filter results and scores for all nodes.

    `totals` holds for each node the sum of its absolute scores, or UNKNOWN, or REFUSED (with the
    reason in `refusals`). `ranking` holds all other nodes, sorted by score.
    """

    __slots__ = ("nodes", "position", "ranking", "refusals", "totals", "unknown")

    def __init__(self) -> None:
        self.nodes: Sequence[NodeInfo] = ()
        self.totals: list[int] = []
        self.refusals: dict[int, Verdict] = {}
        self.ranking = Ranking(0)
        self.unknown = 0
        """The number of nodes not yet evaluated."""
        self.position = -1

    def refresh(
        self, nodes: Sequence[NodeInfo], log: ChangeLog, index: Mapping[str, int], look: Look
    ) -> None:
        """Update the cache for changed nodes.

        `nodes` must be the same list object while the set of nodes is unchanged. `index` is the
        position of each node in it.
        """
        behind = self.position - log.first
        if nodes is not self.nodes or behind < 0:
            self.nodes, self.totals, self.refusals = nodes, [UNKNOWN] * len(nodes), {}
            self.ranking, self.unknown = Ranking(len(nodes)), len(nodes)
        else:
            names = dict.fromkeys(log.names[behind:])
            changed = [index[own] for own in names if own in index]
            for i in changed:
                self._forget(i)
            if len(changed) <= LOOKS_MAX:
                for i in changed:
                    self.learn(i, look)
        self.position = log.first + len(log.names)

    def learn(self, i: int, look: Look) -> int:
        """Evaluate a node for the first time. Returns its total, or REFUSED."""
        verdict, total = look(self.nodes[i])
        if verdict is None:
            self.ranking.add(i, total)
        else:
            self.refusals[i] = verdict
            total = REFUSED
        self.totals[i] = total
        self.unknown -= 1
        return total

    def _forget(self, i: int) -> None:
        total = self.totals[i]
        if total == UNKNOWN:
            return
        if total == REFUSED:
            del self.refusals[i]
        else:
            self.ranking.remove(i, total)
        self.totals[i] = UNKNOWN
        self.unknown += 1
