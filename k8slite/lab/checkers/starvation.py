"""Makes a failed timing check inconclusive if CPU starvation explains the failure. Pure.

A run is starved while its processes wait much longer for a CPU than they run. A time that
was measured then says more about the machine than about the system. But starvation only delays:
what is far too late, or never comes back, still fails.
"""

from __future__ import annotations

import math
import re
from typing import Final, NamedTuple

from k8slite.lab.checkers.loads import load_subject
from k8slite.lab.checkers.lost_quorum import fails_without_quorum
from k8slite.lab.checkers.processor_times import starved_samples
from k8slite.lab.journal import Health, Journal, Step
from k8slite.lab.journal.causes import cause_of
from k8slite.lab.journal.fault_records import NeverServed
from k8slite.lab.journal.verdict import (
    Cause,
    Check,
    Measurement,
    Result,
    Subject,
    Violation,
    seconds,
)

WORK_SECONDS: Final = 1.0
"""The least limit that the slowdown multiplies, since queues grow while processes are starved."""
SHARE_MIN: Final = 0.1
"""The share of a time span that must be starved before starvation explains a failure."""
BEFORE_SECONDS: Final = 10.0
"""How far before a timeout starvation is looked for as its cause."""
PATIENCE_SECONDS: Final = 30.0
"""A cluster that has not done something in this time is broken, and not just slow."""


class Starvation(NamedTuple):
    """The starved samples of a time span, added up."""

    seconds: float
    share: float
    """The share of the time span in which the run was starved."""
    ran: float
    waited: float

    @property
    def slowdown(self) -> float:
        """The factor by which waiting for a CPU made work take longer."""
        return 1 + self.waited / max(self.ran, 0.001)

    def __str__(self) -> str:
        return (
            f"the machine was too busy: for {seconds(self.seconds)}, processes waited "
            f"{self.slowdown - 1:.0f} times as long for a CPU as they ran"
        )


def unless_starved(check: Check, journal: Journal) -> Check:
    """The check, made inconclusive if it may have failed for lack of a CPU."""
    if check.result is Result.INCONCLUSIVE and check.name in ("baseline", "load"):
        is_mistake = check.cause is Cause.BAD_CLIENT  # it is one on any machine
        if journal.phase("steps") is None:
            is_mistake |= any(cause_of(step) is Cause.BROKEN for step in journal.of(Step))
        cause = None if is_mistake else _notable(journal, 0.0, journal.duration)
    elif check.result is Result.FAIL and check.violation is not None:
        is_explained = _fails_at_any_speed(check, check.violation)
        cause = None if is_explained else _cause(check, check.violation, journal)
        if cause is not None and fails_without_quorum(check, check.violation, journal):
            cause = None
    else:
        cause = None
    if cause is None:
        return check
    return check.doubted(str(cause), Cause.STARVED)


def was_starved(journal: Journal) -> bool:
    """Whether the run lacked CPUs for more than a moment."""
    return _notable(journal, 0.0, journal.duration) is not None


def _fails_at_any_speed(check: Check, violation: Violation) -> bool:
    """Whether a cause that has nothing to do with speed is enough to fail the check."""
    counts: dict[str, int] = {}
    for diagnosis in violation.diagnoses:
        if not diagnosis.depends_on_speed:
            counts[diagnosis.cause] = counts.get(diagnosis.cause, 0) + diagnosis.requests
    if not counts:
        return False
    share = max(counts.values()) / len(violation.requests) if violation.requests else 1.0
    missed = (each for each in check.measurements if not each.holds and each.unit != "count")
    # Whatever has caused an outage, a busy machine makes it longer.
    return all(each.unit == "share" and share * each.value > (each.limit or 0) for each in missed)


def _cause(check: Check, violation: Violation, journal: Journal) -> Starvation | None:
    """The starvation that explains a violation."""
    t = violation.t
    wait = _timed_out_wait(journal, t) if check.cause is Cause.TIMEOUT else None
    if not (check.timed or wait) or check.cause is Cause.BROKEN:
        return None
    if check.subject is Subject.APPLICATION and _has_dead_load(journal):
        return None
    if missed := [each for each in check.measurements if not each.holds and each.unit != "count"]:
        causes = [_cause_of_excess(each, t, journal) for each in missed]
        return causes[0] if all(causes) else None
    # Nothing was measured: something has not happened by the end of a wait.
    recovery = journal.phase("recovery")
    was_long = _had_time(journal, wait.t, t) if wait else recovery is not None and t >= recovery
    was_long |= any(each.end - each.t >= PATIENCE_SECONDS for each in journal.of(NeverServed))
    was_healthy = _was_healthy(journal, t if wait else journal.duration)
    if was_long and was_healthy and check.subject is not Subject.CONTROL_PLANE:
        return None
    if _had_time(journal, t, t + violation.lasted):
        return None
    return _notable(journal, t - BEFORE_SECONDS, t + violation.lasted)


def _had_time(journal: Journal, start: float, stop: float) -> bool:
    """Whether a span had long enough with a free CPU."""
    return stop - start - _starvation(journal, start, stop).seconds >= PATIENCE_SECONDS


def _cause_of_excess(missed: Measurement, t: float, journal: Journal) -> Starvation | None:
    """The starvation that explains by how much a limit was missed, first at `t`."""
    value, limit = missed.value, missed.limit or 0.0
    if missed.unit == "share":  # at most the requests of the starved time can have suffered
        found = _starvation(journal, t - BEFORE_SECONDS, journal.duration)
        lasted = journal.duration - (journal.phase("steps") or 0.0)
        return found if found.seconds >= abs(value - limit) * lasted else None
    spans = [_starvation(journal, t - limit, t - limit + value)]
    if re.fullmatch(r"p\d+", missed.name):  # a percentile allows some slow requests before
        spans += filter(None, [_notable(journal, t, journal.duration)])
    for each in spans:
        if value <= min(limit + each.waited, max(limit, WORK_SECONDS) * each.slowdown):
            return each
    return None


def _starvation(journal: Journal, start: float, stop: float) -> Starvation:
    samples = [s for s in journal.derived(starved_samples) if s.t < stop and s.end > start]
    # The samples of the cluster and the runner have the same times, which count once.
    covered = sum({s.t: min(s.end, stop) - max(s.t, start) for s in samples}.values())
    ran = sum(s.ran for s in samples)
    waited = sum(s.waited for s in samples)
    return Starvation(covered, covered / max(stop - start, 1e-9), ran, waited)


def _notable(journal: Journal, start: float, stop: float) -> Starvation | None:
    """The starvation in a span, unless it was only a moment."""
    found = _starvation(journal, start, stop)
    return found if found.share > SHARE_MIN else None


def _timed_out_wait(journal: Journal, t: float) -> Step | None:
    steps = journal.of(Step)
    return next((s for s in steps if s.end == t and cause_of(s) is Cause.TIMEOUT), None)


def _was_healthy(journal: Journal, t: float) -> bool:
    seen = [each for each in journal.of(Health) if each.t <= t]
    return bool(seen) and not seen[-1].problems


def _has_dead_load(journal: Journal) -> bool:
    """Whether a load on the application only failed since the cluster was healthy again."""
    recovery = journal.phase("recovery") or math.inf
    well = (each.t for each in journal.of(Health) if each.t >= recovery and not each.problems)
    since = next(well, math.inf)
    return any(
        (late := [op for op in ops if op.t >= since]) and all(op.outcome != "ok" for op in late)
        for load, ops in journal.ops.items()
        if load_subject(journal, load) is Subject.APPLICATION
    )
