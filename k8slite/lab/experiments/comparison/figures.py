"""Extracts the metrics that a comparison shows from a single run (pure).

They are measured by the checkers of `expect`, so a limit can be chosen from them.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import Final, Literal, NamedTuple

from k8slite.lab.checkers.control_plane.writes import Writes
from k8slite.lab.checkers.limits.errors import Errors
from k8slite.lab.checkers.limits.latency import Latency
from k8slite.lab.checkers.limits.write_gap import WriteGap
from k8slite.lab.checkers.loads import Scope, load_subject
from k8slite.lab.checkers.windows import due_in, intervals
from k8slite.lab.journal import Journal, LoadStarted, measures
from k8slite.lab.journal.verdict import Check, Result, Subject, Verdict, seconds


class Metric(NamedTuple):
    words: str
    unit: Literal["seconds", "share", "count"]
    meaning: str


METRICS: Final = {
    "lostWrites": Metric("lost writes", "count", "acknowledged, and missing at the end"),
    "failover": Metric("failover", "seconds", "the longest completed leader failover"),
    "availability": Metric("availability", "share", "requests that succeeded, however late"),
    "withinOneSecond": Metric("success in 1s", "share", "requests that succeeded within a second"),
    "longestGap": Metric(
        "longest gap",
        "seconds",
        "the longest time without a successful write (or read, if no load writes)",
    ),
    "p50": Metric(
        "latency p50", "seconds", "median latency, measured from when each request was scheduled"
    ),
    "p99": Metric("latency p99", "seconds", "99% of the requests were faster"),
}


class Figure(NamedTuple):
    """A metric that is compared across runs, such as Raft failover time."""

    metric: str
    of: str
    """A load, a leader's role, or `store`."""
    group: str
    """The load beside whose figures it is shown."""
    subject: Subject

    @property
    def title(self) -> str:
        return f"{METRICS[self.metric].words} of {self.of.removeprefix('kube-system/')}"

    def show(self, value: float) -> str:
        unit = METRICS[self.metric].unit
        if unit == "share":  # rounded down, since 100% says that nothing failed
            return f"{math.floor(round(value * 1000, 6)) / 10:g}%"
        return seconds(value) if unit == "seconds" else f"{value:,.0f}"


def figures_of(journal: Journal, verdict: Verdict) -> dict[Figure, float | None]:
    """Extract a run's metrics. An expected metric that could not be measured is None."""
    if not journal.complete:
        return {}  # a part of a run is not comparable with whole ones
    loads = journal.of(LoadStarted)
    ours = [e.load for e in loads if load_subject(journal, e.load) is Subject.CONTROL_PLANE]
    cluster = (min(ours, default="control plane"), Subject.CONTROL_PLANE)
    found: dict[Figure, float | None] = {}
    for check in verdict.checks:
        if check.name == Writes.kind:
            found[Figure("lostWrites", "store", *cluster)] = _lost(check)
        elif {measures.ACKNOWLEDGED, measures.LOST} <= {each.name for each in check.measurements}:
            found[Figure("lostWrites", check.name, check.name, check.subject)] = _lost(check)
    parts = intervals(journal, "always")
    for failover in (f for f in verdict.failovers if f.is_within(parts)):
        role = failover.role
        place = (next((e.load for e in loads if e.app == role), role), Subject.APPLICATION)
        is_ours = role == "raft" or role.startswith("kube-system/")
        figure = Figure("failover", role, *(cluster if is_ours else place))
        slowest = found.get(figure, 0.0)
        found[figure] = (
            max(failover.total, slowest) if failover.ended and slowest is not None else None
        )
    for load in (each.load for each in loads):
        for metric, value in _of_requests(Scope(journal, load, parts)):
            found[Figure(metric, load, load, load_subject(journal, load))] = value
    return found


def _measured(check: Check) -> dict[str, float]:
    """Collect a check's completed measurements by name."""
    return {
        each.name: each.value
        for each in check.measurements
        if each.ended and not math.isnan(each.value)
    }


def _lost(check: Check) -> float | None:
    """Count the lost writes, or return None if the count is unknown.

    A count of 0 is trusted only if the check passed, since it may otherwise have missed losses.
    """
    lost = _measured(check).get(measures.LOST)
    return lost if lost or check.result is Result.PASS else None


def _of_requests(scope: Scope) -> Iterator[tuple[str, float | None]]:
    errors = _measured(Errors(share=1.0).measure(scope)).get(measures.ERRORS)
    yield "availability", None if errors is None else 1 - errors
    ops = due_in(scope.ops, scope.parts)  # clients that retry turn a short outage into latency
    prompt = sum(op.outcome == "ok" and op.end - op.t <= 1.0 for op in ops)
    yield "withinOneSecond", prompt / len(ops) if ops else None
    yield (
        "longestGap",
        _measured(WriteGap(longest=math.inf).measure(scope)).get(measures.LONGEST_GAP),
    )
    latency = Latency(p50=math.inf, p99=math.inf).measure(scope)
    for name in ("p50", "p99"):
        yield name, _measured(latency).get(name) if latency.result is Result.PASS else None
