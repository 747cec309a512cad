"""Measures the operations of a run against the user's limits. Pure."""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator, Sequence
from itertools import pairwise
from operator import itemgetter
from typing import Any, Final, NamedTuple

from k8slite.lab.checkers.expectations import (
    Errors,
    FailoverTime,
    Latency,
    Outage,
    Recovery,
    WriteGap,
)
from k8slite.lab.checkers.outcomes import conclude
from k8slite.lab.checkers.windows import Interval, due_in, intervals, merged, window_text
from k8slite.lab.journal import Health, Journal, LoadEnded, LoadStarted, Op
from k8slite.lab.journal.verdict import Check, Failover, Measurement, Violation, seconds

__all__ = ["LEASES", "LIMITS", "Scope", "check_failover", "excused", "loads_named"]

SAMPLES_MIN: Final = 10
LEASES: Final = {
    "scheduler": "kube-system/kube-scheduler",
    "controller-manager": "kube-system/kube-controller-manager",
}


class Scope(NamedTuple):
    """What one limit is measured on: a load, in the parts of its window outside of outages."""

    journal: Journal
    load: str
    parts: Sequence[Interval]

    @property
    def ops(self) -> Sequence[Op]:
        """All operations of the load."""
        return self.journal.ops.get(self.load, ())


def loads_named(journal: Journal, word: str) -> list[str]:
    """The loads with this name, or else of this kind; all for the empty word."""
    kinds = dict.fromkeys(journal.ops, "")
    kinds.update((each.load, each.kind) for each in journal.of(LoadStarted))
    return [word] if word in kinds else [n for n, kind in kinds.items() if word in ("", kind)]


def excused(journal: Journal, outage: Outage) -> list[Interval]:
    """The times in which an outage is expected."""
    parts = intervals(journal, outage.window)
    return merged(Interval(part.start, part.stop + outage.grace) for part in parts)


def _gaps(scope: Scope, counts: Callable[[Op], bool]) -> Iterator[Interval]:
    """The times between successes, cut to the window and to the time in which the load ran."""
    ops = scope.ops
    ends = sorted(op.end for op in ops if counts(op))
    stopped = [each.t for each in scope.journal.of(LoadEnded) if each.load == scope.load]
    last = stopped[0] if stopped else ops[-1].t
    for part in scope.parts:
        start, stop = max(part.start, ops[0].t), min(part.stop, last)
        if start < stop:
            inside = ends[bisect_right(ends, start) : bisect_left(ends, stop)]
            yield from map(Interval._make, pairwise([start, *inside, stop]))


def _write_gap(limit: WriteGap, scope: Scope) -> Check:
    where = f"{scope.load}{window_text(limit.window)}"
    writes = [op for op in scope.ops if op.is_write]
    gaps = list(_gaps(scope, lambda op: op.acknowledged)) if writes else []
    if not gaps:
        return conclude("", "", doubt=f"no write of {where} was due")
    longest = max(gap.stop - gap.start for gap in gaps)
    found, doubt = [], ""
    for gap in gaps:
        if gap.stop - gap.start <= limit.longest:
            continue
        without = f"no write of {scope.load} was acknowledged for {seconds(gap.stop - gap.start)}"
        if _waited(writes, gap) > limit.longest:
            found.append(Violation(gap.start + limit.longest, f"{without}, from {gap.start:.2f}s"))
            break
        doubt = f"{without}, but too few were due to show a gap; raise the rate"
    measured = [Measurement("longest gap", longest, "seconds", limit.longest)]
    return conclude("", f"writes of {where} went on", found, measured, doubt)


def _waited(writes: Sequence[Op], gap: Interval) -> float:
    """For how long of a gap a write was wanted. Rejected writes show that the store worked."""
    first = bisect_left(writes, gap.start, key=itemgetter(0))
    earlier = writes[max(0, first - 1) : first]
    if any(op.end > gap.start for op in earlier):
        first -= 1
    wanted = due_in(writes[first:], [Interval(-math.inf, gap.stop)])
    since = next((op.t for op in wanted if not op.rejected or op.end >= gap.stop), gap.stop)
    return gap.stop - max(since, gap.start)


def _too_few(ops: Sequence[Op], where: str) -> str:
    if len(ops) >= SAMPLES_MIN:
        return ""
    return f"too little load: {len(ops)} requests of {where}, and {SAMPLES_MIN} are needed"


def _op_text(op: Op) -> str:
    outcome = f"{op.outcome}: {op.error}" if op.error else op.outcome
    return f"due at {op.t:.3f}s, ended after {seconds(op.end - op.t)}: {outcome}"


def _latency(limit: Latency, scope: Scope) -> Check:
    where, ops = f"{scope.load}{window_text(limit.window)}", due_in(scope.ops, scope.parts)
    times = sorted(op.end - op.t for op in ops)
    measured, found = [], []
    for name, quantile, most in limit.quantiles if ops else ():
        value = times[max(0, math.ceil(quantile * len(times) - 1e-9) - 1)]
        measured.append(Measurement(name, value, "seconds", most))
        if value > most:
            slow = [op for op in ops if op.end - op.t > most]
            text = f"{len(slow):,} of {len(ops):,} requests of {where} took over {seconds(most)}"
            found.append(Violation(slow[0].t + most, text, [_op_text(op) for op in slow[:3]]))
    if ops and all(op.outcome != "ok" for op in ops):
        text = f"no request of {where} succeeded"
        found.append(Violation(ops[0].end, text, [_op_text(ops[0])]))
    return conclude(
        "", f"requests of {where} were fast enough", found, measured, _too_few(ops, where)
    )


def _errors(limit: Errors, scope: Scope) -> Check:
    where, ops = f"{scope.load}{window_text(limit.window)}", due_in(scope.ops, scope.parts)
    failed = [op for op in ops if op.outcome != "ok"]
    measured = [Measurement("errors", len(failed) / len(ops), "share", limit.share)] if ops else []
    text, found = f"{len(failed):,} of {len(ops):,} requests of {where} failed", []
    if measured and not measured[0].holds:
        found.append(Violation(failed[0].end, text, [_op_text(op) for op in failed[:3]]))
    return conclude("", text, found, measured, _too_few(ops, where))


def _outage(outage: Outage, scope: Scope) -> Check:
    where, ops = f"{scope.load}{window_text(outage.window)}", due_in(scope.ops, scope.parts)
    if not ops:
        return conclude("", "", doubt=f"no request of {where} was due")
    writes = any(op.is_write for op in ops)
    gaps = _gaps(scope, lambda op: op.acknowledged if writes else op.outcome == "ok")
    measured = [
        Measurement("longest gap", max((g.stop - g.start for g in gaps), default=0.0), "seconds"),
        Measurement("errors", sum(op.outcome != "ok" for op in ops) / len(ops), "share"),
    ]
    return conclude("", f"an outage of {where} is expected", (), measured)


def _recovery(limit: Recovery, scope: Scope) -> Check:
    """Measure from each moment at which no fault is left, until the next fault at the latest."""
    journal, found, times = scope.journal, [], []
    busy = merged(Interval(f.start, max(f.end, f.start + 1e-9)) for f in journal.faults if f.healed)
    for part, following in pairwise([*busy, Interval(math.inf, math.inf)]):
        if not any(each.start <= part.stop <= each.stop + 1e-6 for each in scope.parts):
            continue
        calm = Interval(part.stop, following.start)
        well, working = _healthy_from(journal, calm), _working_from(scope.ops, calm)
        until = min(max(well, working), calm.stop, journal.duration)
        if max(well, working) < math.inf or until - calm.start > limit.longest:
            times.append(until - calm.start)
        if until - calm.start > limit.longest:
            what = "the cluster was unhealthy" if well > working else f"{scope.load} had errors"
            text = f"{what} for {seconds(until - calm.start)} after healing at {calm.start:.2f}s"
            found.append(Violation(calm.start + limit.longest, text))
    if not times:
        return conclude("", "", doubt="no recovery from a fault was seen to its end")
    measured = [Measurement("longest recovery", max(times), "seconds", limit.longest)]
    return conclude("", f"the cluster and {scope.load} recovered in time", found, measured)


def _healthy_from(journal: Journal, calm: Interval) -> float:
    """When the cluster was healthy again; infinity if not before the next fault."""
    seen = journal.of(Health)
    first = max(0, bisect_right(seen, calm.start, key=itemgetter(0)) - 1)
    well = (each.t for each in seen[first:] if not each.problems and each.t < calm.stop)
    return max(calm.start, next(well, math.inf))


def _working_from(ops: Sequence[Op], calm: Interval) -> float:
    """When the first of ten requests in a row succeeded, or of all that were left."""
    streak: list[Op] = []
    failed = False
    for op in due_in(ops, [calm]):
        if op.outcome != "ok":
            streak, failed = [], True
            continue
        streak.append(op)
        if len(streak) == SAMPLES_MIN:
            break
    if not streak:
        return math.inf
    # Without a failure, the wait until the first request was due is not the system's.
    return streak[0].end if failed else calm.start + streak[0].end - streak[0].t


def check_failover(limit: FailoverTime, journal: Journal, all_: Sequence[Failover]) -> Check:
    role, parts = LEASES.get(limit.of, limit.of), intervals(journal, limit.window)
    seen = [f for f in all_ if f.role == role and any(a <= f.start < b for a, b in parts)]
    if not seen:
        return conclude("", "", doubt=f"{limit.of} had no failover{window_text(limit.window)}")
    found = [
        Violation(f.start + limit.longest, f"{f.new} took over from {f.old} in {seconds(f.total)}")
        for f in seen
        if f.total > limit.longest
    ]
    longest = Measurement("longest failover", max(f.total for f in seen), "seconds", limit.longest)
    return conclude("", f"each new leader of {limit.of} took over in time", found, [longest])


LIMITS: Final[dict[type, Callable[[Any, Scope], Check]]] = {
    WriteGap: _write_gap,
    Latency: _latency,
    Errors: _errors,
    Recovery: _recovery,
    Outage: _outage,
}
"""How each kind of limit is judged for one load. The caller names the check."""
