"""Checks that each member of a database has caught up, and measures the write outage. Pure."""

from __future__ import annotations

from itertools import pairwise
from typing import Final

from attrs import evolve

from k8slite.lab.checkers.checker import conclude
from k8slite.lab.checkers.histories.circumstances import pod_name
from k8slite.lab.checkers.histories.database_causes import member_causes, outage_causes
from k8slite.lab.checkers.histories.database_runs import DatabaseRun
from k8slite.lab.journal import AppState, LoadEnded
from k8slite.lab.journal.application_records import MemberRead
from k8slite.lab.journal.measures import OUTAGE
from k8slite.lab.journal.verdict import Cause, Check, Measurement, Violation, seconds

STUCK_SECONDS: Final = 10.0
"""A member that has made no progress for this long, or throughout the wait, is not merely slow."""
FAILOVER_SECONDS: Final = 10.0
"""No failover is expected during a shorter fault."""


def check_members(run: DatabaseRun) -> Check | None:
    """Judge the direct reads at the end. Returns None if the load makes none."""
    name = f"members/{run.load.load}"
    reads = run.reads
    if not reads:
        unread = "the members could not be compared with the primary"
        return conclude(name, "", doubt=unread, cause=Cause.UNREAD) if run.members else None
    violations = []
    doubts = []
    notes = []
    for read in reads:
        if not (read.error or read.missing or read.extra):
            continue
        text = _difference(read)
        # Without `direct`, a pod may run no member, and one that is not ready serves nobody.
        if not run.members and (read.error or not read.ready):
            notes.append(text)
        elif read.error or read.unchanged >= min(STUCK_SECONDS, read.waited / 2):
            cause = Cause.TIMEOUT if read.error else Cause.DIVERGED
            causes = member_causes(run, read)
            violations.append(Violation(read.t, text, cause=cause, diagnoses=causes))
        else:
            doubts.append(f"{text}, and was still catching up; raise the load's `settleTimeout`")
    compared = [Measurement("members read", sum(not read.error for read in reads))]
    claim = "each member that was read has the primary's data"
    check = conclude(name, claim, violations, compared, "".join(doubts[:1]), Cause.STILL_ARRIVING)
    return evolve(check, notes=notes, timed=check.cause is Cause.TIMEOUT)


def _difference(read: MemberRead) -> str:
    pod = pod_name(read.pod)
    if read.error:
        return f"the replica {pod} could not be read at the end: {read.error}"
    parts = []
    if read.missing:
        parts.append(f"lacks {read.missing:,} of the primary's {read.total:,} writes")
    if read.extra:
        parts.append(f"has {read.extra:,} writes that the primary lacks")
    state = "although it is ready" if read.ready else "and is not ready"
    return f"{pod} {' and '.join(parts)} after a wait of {seconds(read.waited)}, {state}"


def check_outage(run: DatabaseRun, limit: float) -> Check:
    """Measure the longest time without a write through the load's endpoint.

    Clients beside a pod that is cut off do not count, because the application is not among them.
    """
    cuts = [(span, run.victims(span)) for span in run.partitions]
    ends = [ended.t for ended in run.journal.of(LoadEnded) if ended.load == run.load.load]
    start = run.faults[0].start if run.faults else run.load.t
    stop = ends[0] if ends else run.journal.duration
    acknowledged = [
        call.end
        for call in run.adds
        if call.outcome == "ok" and start < call.end < stop and not run.is_direct(call)
        if not any(s.start < call.end < s.end and run.pod_of(call) in pods for s, pods in cuts)
    ]
    gaps = pairwise([start, *acknowledged, max(start, stop)])
    began, ended = max(gaps, key=lambda gap: gap[1] - gap[0])
    outage = Measurement(OUTAGE, ended - began, "seconds", limit or None)
    text = f"no write was acknowledged for {seconds(outage.value)}"
    violations = []
    if not outage.holds:
        causes = outage_causes(run, began, ended)
        violations.append(Violation(ended, f"{text} (limit {seconds(limit)})", diagnoses=causes))
    check = conclude(f"{OUTAGE}/{run.load.load}", text, violations, [outage])
    return evolve(check, timed=True, notes=_without_failover(run))


def _without_failover(run: DatabaseRun) -> list[str]:
    """Note each long fault on the primary during which no other member took over."""
    states = [state for state in run.journal.of(AppState) if state.app == run.load.app]
    notes = []
    for span in run.faults if len(run.members) > 1 else ():
        victims = run.victims(span)
        leaders = {pod for s in states if span.start < s.t < span.end for pod in s.leaders}
        length = span.end - span.start
        is_lasting = not span.fault.is_maintenance and length > FAILOVER_SECONDS
        if is_lasting and victims & set(run.leaders_at(span.start)) and leaders <= victims:
            notes.append(f"no replica took over in the {seconds(length)} of `{span.fault.text}`")
    return notes
