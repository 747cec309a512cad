"""Checks the recovery time after healing against a limit (`recovery` in `expect`)."""

from __future__ import annotations

import math
from bisect import bisect_right
from collections.abc import Sequence
from itertools import groupby, pairwise
from operator import itemgetter
from typing import Final

from attrs import frozen

from k8slite.grammar.fields import POSITIVE_DURATION, option
from k8slite.lab.checkers.limits.limit import Limit
from k8slite.lab.checkers.loads import SAMPLES_MIN, Scope
from k8slite.lab.checkers.windows import Interval, due_in, intervals, merged
from k8slite.lab.journal import Health, Journal, Op, Step
from k8slite.lab.journal.verdict import Check, Measurement, Violation, seconds

STREAK_SECONDS: Final = 1.0
"""How long requests must keep succeeding: at a high rate, ten in a row can be chance."""


@frozen(kw_only=True)
class Recovery(Limit):
    """Limits the time from the end of a fault until the cluster is healthy and requests succeed."""

    kind = "recovery"
    short = "max"
    longest: float = option(POSITIVE_DURATION, "the maximum recovery time", key="max")

    def parts(self, journal: Journal, load: str) -> list[Interval]:
        """The whole window, since the time to recover from an expected outage counts too."""
        return intervals(journal, self.window)

    def measure(self, scope: Scope) -> Check:
        # Measure from each moment at which no fault is left, until the next fault at the latest.
        journal, found, times = scope.journal, [], []
        busy = merged(
            Interval(f.start, max(f.end, f.start + 1e-9)) for f in journal.faults if f.healed
        )
        for part, following in pairwise([*busy, Interval(math.inf, math.inf)]):
            if not any(each.start <= part.stop <= each.stop + 1e-6 for each in scope.parts):
                continue
            calm = Interval(part.stop, following.start)
            well = _healthy_from(journal, calm)
            working = _working_from(scope.ops, calm)
            if (relapse := _last_relapse(scope, calm)) > working:
                working = _working_from(scope.ops, Interval(relapse, calm.stop))
            until = min(max(well, working), calm.stop, journal.duration)
            took = until - calm.start
            ended = max(well, working) < math.inf
            if ended or took > self.longest:
                times.append((took, ended))
            if took > self.longest:
                what = "the cluster was unhealthy" if well > working else f"{scope.load} had errors"
                text = f"{what} for {seconds(took)} after healing at {calm.start:.2f}s"
                if not ended:
                    text += ", and was not seen to recover"
                late = due_in(scope.ops, [Interval(calm.start + self.longest, until)])
                failed = [op for op in late if op.outcome != "ok"]
                found.append(Violation(calm.start + self.longest, text, requests=failed))
        if not times:
            return self.conclude("", doubt="no complete recovery from a fault was observed")
        took, ended = max(times)
        measured = [Measurement("longest recovery", took, "seconds", self.longest, ended=ended)]
        return self.conclude(f"the cluster and {scope.load} recovered in time", found, measured)


def _healthy_from(journal: Journal, calm: Interval) -> float:
    """Find when the cluster became healthy again, or infinity if not before the next fault."""
    seen = journal.of(Health)
    first = max(0, bisect_right(seen, calm.start, key=itemgetter(0)) - 1)
    well = (each.t for each in seen[first:] if not each.problems and each.t < calm.stop)
    return max(calm.start, next(well, math.inf))


def _last_relapse(scope: Scope, calm: Interval) -> float:
    """Find when the last outage began that no later fault or step explains, or else -infinity."""
    steps = (e.t for e in scope.journal.of(Step) if e.kind in ("run", "apply", "delete"))
    stop = min([calm.stop, *(t for t in steps if t > calm.start)])
    began = -math.inf
    ops = (op for op in due_in(scope.ops, [calm]) if op.end < stop)
    for is_ok, same in groupby(ops, key=lambda op: op.outcome == "ok"):
        times = [op.t for op in same]
        if not is_ok and len(times) >= SAMPLES_MIN and times[-1] - times[0] >= STREAK_SECONDS:
            began = times[0]
    return began


def _working_from(ops: Sequence[Op], calm: Interval) -> float:
    """Find the start of the success streak that marks recovery, or infinity if there is none."""
    streak: list[Op] = []
    failed = False
    for op in due_in(ops, [calm]):
        if op.outcome != "ok":
            streak, failed = [], True
            continue
        streak.append(op)
        if len(streak) >= SAMPLES_MIN and op.t - streak[0].t >= STREAK_SECONDS:
            break
    if not streak:
        return math.inf
    # Without a failure, the wait until the first request was due is not the system's.
    return streak[0].end if failed else calm.start + streak[0].end - streak[0].t
