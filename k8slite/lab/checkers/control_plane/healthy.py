"""Checks that the cluster is healthy again after healing."""

from __future__ import annotations

from typing import Final

from k8slite.lab.checkers.changes import register_loads
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.journal import Health, Journal
from k8slite.lab.journal.causes import cause_of
from k8slite.lab.journal.cluster_records import ApiOutage
from k8slite.lab.journal.verdict import Check, Measurement, Subject, Violation, seconds

WRITES_MIN: Final = 10
"""How many writes must fail in a row to show that a cluster which looks healthy is not."""
RELAPSE_SECONDS: Final = 5.0
"""A problem that begins this close to the end of a run is ignored: it may be one late answer."""


class Healthy(Checker):
    kind = "healthy"
    subject = Subject.CONTROL_PLANE
    always = True
    timed = True

    def check(self, journal: Journal) -> Check:
        claim = "the cluster is healthy again after healing"
        recovery = journal.phase("recovery")
        seen = [each for each in journal.of(Health) if recovery is not None and each.t >= recovery]
        well = next((each for each in seen if not each.problems), None)
        if recovery is None or not seen or (well is None and not journal.completed):
            return self.conclude(claim, doubt="the run ended before the cluster could recover")
        if well is None:
            waited = seconds(journal.duration - recovery)
            text = f"the cluster is not healthy {waited} after healing: {seen[-1].problems[0]}"
            violation = Violation(seen[-1].t, text, seen[-1].problems, cause=cause_of(seen[-1]))
            return self.conclude(claim, [violation])
        found = []
        relapse = seen[max(n for n, each in enumerate(seen) if not each.problems) + 1 :]
        if relapse and journal.duration - relapse[0].t > RELAPSE_SECONDS:
            text = f"the cluster became healthy, but did not stay so: {relapse[-1].problems[0]}"
            cause = cause_of(relapse[-1])
            found.append(Violation(relapse[0].t, text, relapse[-1].problems, cause=cause))
        for load in register_loads(journal) if journal.completed else ():
            writes = [op for op in journal.ops.get(load, ()) if op.t >= recovery and op.is_write]
            if len(writes) >= WRITES_MIN and not any(op.acknowledged for op in writes):
                text = f"none of the {len(writes)} writes of {load} succeeded after healing"
                found.append(Violation(writes[0].end, text, (writes[-1].error,)))
        for outage in journal.of(ApiOutage) if journal.completed else ():
            start = max(outage.t, recovery)
            if outage.is_ongoing and outage.end - start > RELAPSE_SECONDS:
                text = f"the API accepted no write in the last {seconds(outage.end - start)}"
                found.append(Violation(start, text))
        return self.conclude(claim, found, [Measurement("after", well.t - recovery, "seconds")])
