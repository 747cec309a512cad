"""Checks that each member of a database has caught up, and measures the write outage. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from attrs import evolve

from k8slite.lab.checkers.checker import conclude
from k8slite.lab.checkers.histories.circumstances import pod_name
from k8slite.lab.journal import LoadEnded
from k8slite.lab.journal.application_records import MemberRead
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.measures import OUTAGE, REPLICATION_LAG
from k8slite.lab.journal.verdict import Cause, Check, Measurement, Violation, seconds
from k8slite.lab.kits.database.causes import DatabaseCause
from k8slite.lab.kits.database.diagnoses import member_causes, outage_causes
from k8slite.lab.kits.database.failover_causes import no_primary, split_brain, stale_service
from k8slite.lab.kits.database.fixes import diagnose
from k8slite.lab.kits.database.runs import DatabaseRun

STUCK_SECONDS: Final = 10.0
"""A member that has made no progress for this long, or throughout the wait, is not merely slow."""
NOTABLE_LAG_SECONDS: Final = 2.0
MARGIN_SECONDS: Final = 2.0
"""Clients that meet the same outage begin and end it within this time of each other."""

Route = tuple[str, bool]
"""An endpoint, and whether each write opens a new connection to it."""


class _Gap(NamedTuple):
    began: float
    ended: float
    endpoint: str
    anew: bool


def check_members(run: DatabaseRun) -> Check | None:
    """Judge the direct reads at the end. Returns None if the load makes none."""
    name = f"members/{run.load.load}"
    reads = run.reads
    if not reads:
        return _without_reads(run, name) if run.members else None
    violations = []
    doubts = []
    notes = []
    for read in reads:
        if not (read.error or read.missing or read.extra):
            continue
        text = _difference(read)
        # Under a `set` load, a pod may run no member, and one that is not ready serves nobody.
        if not run.members and (read.error or not read.ready):
            notes.append(text)
        elif read.error or read.unchanged >= min(STUCK_SECONDS, read.waited / 2):
            cause = Cause.TIMEOUT if read.error else Cause.DIVERGED
            causes = member_causes(run, read)
            violations.append(Violation(read.t, text, cause=cause, diagnoses=causes))
        else:
            doubts.append(f"{text}, and was still catching up; raise the load's `settleTimeout`")
    compared = [Measurement("members read", sum(not read.error for read in reads))]
    if lag := run.slowest:
        compared.append(Measurement(REPLICATION_LAG, lag.seconds, "seconds"))
        if lag.outlasted and lag.seconds > NOTABLE_LAG_SECONDS:
            notes.append(f"{pod_name(lag.pod)} was {seconds(lag.seconds)} behind before the fault")
    claim = "each member that was read has the primary's data"
    check = conclude(name, claim, violations, compared, "".join(doubts[:1]), Cause.STILL_ARRIVING)
    return evolve(check, notes=notes, timed=check.cause is Cause.TIMEOUT)


def _without_reads(run: DatabaseRun, name: str) -> Check:
    unread = "the members could not be compared with the primary"
    diagnosis = no_primary(run) or split_brain(run)
    if diagnosis is None:
        return conclude(name, "", doubt=unread, cause=Cause.UNREAD)
    last = run.states[-1]
    text = f"{run.load.app} is left with {'several primaries' if last.leaders else 'no primary'}"
    lasted = run.journal.duration - last.t
    violation = Violation(last.t, text, cause=Cause.TIMEOUT, diagnoses=[diagnosis], lasted=lasted)
    return evolve(conclude(name, "", [violation]), timed=True)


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
    """Measure the longest time without a write, over all endpoints and kinds of connection."""
    ends = [ended.t for ended in run.journal.of(LoadEnded) if ended.load == run.load.load]
    start = run.faults[0].start if run.faults else run.load.t
    stop = max(start, ends[0] if ends else run.journal.duration)
    served = _times_served(run, start, stop)
    gaps = (
        _Gap(began, ended, *route)
        for route, times in served.items()
        for began, ended in pairwise([start, *times, stop])
    )
    gap = max(gaps, key=lambda gap: gap.ended - gap.began, default=_Gap(start, stop, "", False))
    outage = Measurement(OUTAGE, gap.ended - gap.began, "seconds", limit or None)
    others = [
        route
        for route, times in served.items()
        if any(gap.began + MARGIN_SECONDS < t < gap.ended - MARGIN_SECONDS for t in times)
    ]
    text = f"no write was acknowledged for {seconds(outage.value)}"
    if others:
        text += f" on {'new' if gap.anew else 'open'} connections to {gap.endpoint}"
    violations = []
    if not outage.holds:
        causes = _causes_of(run, gap, others) or outage_causes(run, gap.began, gap.ended)
        violations = [Violation(gap.ended, f"{text} (limit {seconds(limit)})", diagnoses=causes)]
    check = conclude(f"{OUTAGE}/{run.load.load}", text, violations, [outage])
    return evolve(check, timed=True, remark=text if others and outage.holds else "")


def _times_served(run: DatabaseRun, start: float, stop: float) -> dict[Route, list[float]]:
    """When writes were acknowledged on each route.

    Clients beside a pod that is cut off do not count, because the application is not among them.
    """
    cuts = [(span, run.victims(span)) for span in run.partitions]
    served: dict[Route, list[float]] = {}
    for call in run.adds:
        if not run.is_direct(call):
            times = served.setdefault(run.route_of(call), [])
            is_cut_off = (s.start < call.end < s.end and run.pod_of(call) in p for s, p in cuts)
            if call.outcome == "ok" and start < call.end < stop and not any(is_cut_off):
                times.append(call.end)
    return served


def _causes_of(run: DatabaseRun, gap: _Gap, served: Sequence[Route]) -> list[Diagnosis]:
    """Explain an outage of one route by the other routes that were served meanwhile."""
    if gap.anew and (gap.endpoint, False) in served:
        text = "the primary went on serving open connections, but new ones were refused"
        return [diagnose(run, DatabaseCause.REFUSED_CONNECTIONS, text)]
    if others := [endpoint for endpoint, _ in served if endpoint != gap.endpoint]:
        text = f"{gap.endpoint} followed the primary later than {others[0]}"
        return [stale_service(run, text, gap.endpoint, others, depends_on_speed=True)]
    return []
