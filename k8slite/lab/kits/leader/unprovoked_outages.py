"""Keeps an API outage that no fault caused from being blamed on a Lease's candidates. Pure."""

from __future__ import annotations

from itertools import groupby
from typing import Final

from attrs import evolve

from k8slite.lab.checkers.windows import Interval, merged
from k8slite.lab.journal import FaultSpan, Journal, LoadStarted
from k8slite.lab.journal.cluster_records import ApiOutage
from k8slite.lab.journal.leadership.leaders import leases_of
from k8slite.lab.journal.traits import Trait
from k8slite.lab.journal.verdict import Cause, Check, Result, Subject, seconds

OUTAGE_SECONDS_MIN: Final = 3.0
"""A shorter outage costs a candidate only a retry."""
RECOVERY_SECONDS: Final = 30.0
"""How long the API may stay down after a fault on the control plane has ended."""
BEFORE_SECONDS: Final = 30.0
"""How long after an outage the candidates may still be restarting or waiting for the Lease."""


def unless_api_failed(check: Check, journal: Journal) -> Check:
    """Make a check inconclusive if the cluster's own outage can explain why it failed.

    No outage excuses two leaders. A finding that is in doubt for any reason loses its advice.
    """
    violation = check.violation
    if violation is None or not journal.derived(leases_of):
        return check
    needs_api = check.timed or check.cause in (Cause.BROKEN, Cause.TIMEOUT)
    if check.result is Result.FAIL and needs_api and check.subject is not Subject.CONTROL_PLANE:
        for start, stop in journal.derived(unprovoked_outages):
            if stop > violation.t - BEFORE_SECONDS:
                why = f"the API was down for {seconds(stop - start)}, which no fault had caused"
                check = check.doubted(why, Cause.UNHEALTHY)
                break
    if check.result is Result.INCONCLUSIVE:
        return evolve(check, violation=evolve(violation, diagnoses=()))
    return check


def unprovoked_outages(journal: Journal) -> list[Interval]:
    """Return the times in which the API served none of our own requests, without a fault."""
    faults = [span for span in journal.faults if disturbs_api(span)]
    excused = merged(Interval(span.start, span.end + RECOVERY_SECONDS) for span in faults)
    return [
        outage
        for outage in api_outages(journal)
        if not any(start <= outage.stop <= stop for start, stop in excused)
    ]


def api_outages(journal: Journal) -> list[Interval]:
    loads = (started.load for started in journal.of(LoadStarted) if started.kind == "api")
    ops = sorted((op for load in loads for op in journal.ops.get(load, ())), key=lambda op: op.t)
    runs = (
        list(run) for has_failed, run in groupby(ops, lambda op: op.outcome != "ok") if has_failed
    )
    outages = [Interval(run[0].t, run[-1].t) for run in runs]
    outages += (Interval(outage.t, outage.end) for outage in journal.of(ApiOutage))
    return [outage for outage in outages if outage.stop - outage.start >= OUTAGE_SECONDS_MIN]


def disturbs_api(span: FaultSpan) -> bool:
    is_aimed = any(target.startswith(("apiserver-", "raftkv-")) for target in span.fault.targets)
    return is_aimed or span.has(Trait.DISTURBS_API)
