"""Decides whether faults took the store's quorum away for long enough to miss a limit. Pure.

Only the faults count, and not the members' statuses, because a starved member looks dead too.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from contextlib import suppress
from itertools import pairwise

from k8slite.grammar.fields import DURATION
from k8slite.lab.checkers.limits.write_gap import WriteGap
from k8slite.lab.checkers.loads import load_subject
from k8slite.lab.checkers.windows import Interval, merged
from k8slite.lab.journal import FaultSpan, Journal, Member
from k8slite.lab.journal.traits import Trait
from k8slite.lab.journal.verdict import Check, Measurement, Subject, Violation


def fails_without_quorum(check: Check, violation: Violation, journal: Journal) -> bool:
    """Whether the times without a quorum would fail the check on a machine of any speed."""
    if check.subject is not Subject.CONTROL_PLANE:
        return False
    kind = check.name.partition("/")[0]
    outages = journal.derived(_outages)
    return any(
        _is_missed(kind, measured, violation, outages, journal)
        for measured in check.measurements
        if not measured.holds
    )


def _is_missed(
    kind: str,
    measured: Measurement,
    violation: Violation,
    outages: Sequence[Interval],
    journal: Journal,
) -> bool:
    limit = measured.limit or 0.0
    ops = violation.requests

    def overlap(start: float, stop: float) -> float:
        return max((min(stop, end) - max(start, begin) for begin, end in outages), default=0.0)

    if kind == "writeGap":
        return any(
            overlap(*part) > limit
            for entry in WriteGap.entries(journal)
            for load in entry.loads(journal)
            if entry.longest == limit and load_subject(journal, load) is Subject.CONTROL_PLANE
            for part in entry.parts(journal, load)
        )
    if kind == "failover":
        return overlap(violation.t - limit, violation.t - limit + measured.value) > limit
    if kind == "errors" and ops:
        doomed = sum(any(begin <= op.t and op.end <= end for begin, end in outages) for op in ops)
        return measured.value * doomed / len(ops) > limit
    if kind == "latency" and ops:
        quantile = 1.0 if measured.name == "max" else float(f"0.{measured.name[1:]}")
        doomed = sum(overlap(op.t, op.end) > limit for op in ops)
        return doomed > (1 - quantile) * len(journal.ops[ops[0].load])
    return False


def _outages(journal: Journal) -> list[Interval]:
    """The times at which no running member could reach a majority."""
    spans = [(span, _planned(span)) for span in journal.faults]
    found = []
    for start, stop in pairwise(sorted({t for _, part in spans for t in part})):
        active = [span for span, part in spans if part.start <= start < part.stop]
        is_voter = {seen.member: seen.voter for seen in journal.of(Member) if seen.t <= start}
        voters = [member for member in is_voter if is_voter[member]]
        if voters and not _has_quorum(voters, active):
            found.append(Interval(start, stop))
    return merged(found)


def _planned(span: FaultSpan) -> Interval:
    """When a fault was in force, without the time by which a starved runner healed it too late."""
    start, stop = span.in_force or (span.start, span.end)
    with suppress(KeyError, TypeError, ValueError):  # it has no fixed duration
        stop = min(stop, start + DURATION.read(span.fault.step[span.fault.kind]["for"]))
    return Interval(start, stop)


def _has_quorum(voters: Collection[str], spans: Sequence[FaultSpan]) -> bool:
    stopped = {name for span in spans if span.has(Trait.STOPS) for name in span.fault.targets}
    partitions = (span.fault for span in spans if span.has(Trait.CUTS_LINKS))
    cut = {frozenset(link) for fault in partitions for link in fault.links}
    running = set(voters) - stopped
    return any(
        2 * sum(frozenset((leader, peer)) not in cut for peer in running) > len(voters)
        for leader in running
    )
