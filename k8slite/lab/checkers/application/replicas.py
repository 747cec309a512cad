"""Decides whether each ready pod of a Service serves again after healing. Pure.

The runner asks this when to stop, and the `serving` check asks it for the verdict.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Sequence
from itertools import groupby
from typing import Final, NamedTuple

from k8slite.lab.journal import Op

STREAK_MAX: Final = 10
STREAK_SECONDS: Final = 3.0
REQUESTS_PER_POD: Final = 20
"""After so many requests for each ready pod, a pod without any is taken to be out of reach."""
REQUESTS_ENOUGH: Final = 200
"""After so many requests in all, one success is enough for a pod that has not failed any."""
RELAPSE_FACTOR: Final = 3
RELAPSE_STREAK_MAX: Final = 50


class Replica(NamedTuple):
    """A ready pod with its requests after healing. Where pods are unknown, "" stands for all."""

    pod: str
    ops: Sequence[Op]

    @property
    def streaks(self) -> list[int]:
        """The lengths of its runs of successes. The last is the current one, and may be zero."""
        runs = groupby(op.outcome == "ok" for op in self.ops)
        lengths = [len(list(run)) for is_ok, run in runs if is_ok]
        return lengths if self.ops and self.ops[-1].outcome == "ok" else [*lengths, 0]

    def serves(self, streak: int) -> bool:
        """Whether its last `streak` requests have succeeded, or more of them after a relapse.

        A pod with one broken worker among several gets a short streak by chance.
        """
        *earlier, current = self.streaks
        by_chance = min(RELAPSE_FACTOR * max(earlier, default=0), RELAPSE_STREAK_MAX)
        return current >= max(streak, by_chance)


def replicas_of(ops: Sequence[Op], ready: Collection[str]) -> list[Replica]:
    """Divide the requests after healing among the `ready` pods."""
    by_pod: dict[str | None, list[Op]] = {}
    for op in ops:
        by_pod.setdefault(op.pod, []).append(op)
    if not ready or not any(by_pod):
        return [Replica("", ops)]
    return [Replica(pod, by_pod.get(pod, ())) for pod in ready]


def all_serve(ops: Sequence[Op], ready: Collection[str], streak: int) -> bool:
    """Whether further requests would show nothing new."""
    has_tried_all = len(ops) >= REQUESTS_PER_POD * len(ready)
    for replica in replicas_of(ops, ready):
        is_flawless = all(op.outcome == "ok" for op in replica.ops)
        is_tried = has_tried_all or (replica.ops and len(ops) >= REQUESTS_ENOUGH)
        if not (replica.serves(streak) or (is_flawless and is_tried)):
            return False
    return True


def broken_replicas(ops: Sequence[Op], ready: Collection[str]) -> list[Replica]:
    """The pods that were still failing when the wait for them ended."""
    return [replica for replica in replicas_of(ops, ready) if replica.ops and not replica.serves(1)]


def streak_of(rate: float) -> int:
    """How many requests of a load must succeed in a row to show that it works."""
    return max(1, min(STREAK_MAX, int(rate * STREAK_SECONDS)))


def has_recovered(ops: Sequence[Op], rate: float, recorded_until: float = math.inf) -> bool:
    """Whether enough requests succeeded in a row, and the last ones did not all fail.

    The runner asks this when to stop, and the check asks it for the verdict. `ops` are those after
    healing, in order. From `recorded_until` on, a failure among them may still lack its record.
    """
    needed = streak_of(rate)
    streak = 0
    for op in ops:
        if op.t >= recorded_until:
            break
        streak = streak + 1 if op.outcome == "ok" else 0
        if streak == needed:
            return any(each.outcome == "ok" for each in ops[-needed:])
    return False
