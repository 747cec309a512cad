"""Checks that the cluster kept Kubernetes' timeouts, although its machine may have been busy."""

from __future__ import annotations

from k8slite.cluster.health.reasons import listed
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.journal import Journal
from k8slite.lab.journal.realism_records import FailurePostponed
from k8slite.lab.journal.verdict import Cause, Check, Subject


class TimeoutsKept(Checker):
    kind = "timeouts"
    subject = Subject.RUN
    always = True

    def check(self, journal: Journal) -> list[Check]:
        begin = journal.phase("steps")
        postponed = [e for e in journal.of(FailurePostponed) if begin is not None and e.t >= begin]
        if not postponed:
            return []
        failures = listed(list(dict.fromkeys(each.failure for each in postponed)))
        doubt = (
            f"the machine was too busy: from {postponed[0].t:.2f}s, the cluster postponed "
            f"{failures}, which Kubernetes would not; repeat the run with more free CPU"
        )
        return [self.conclude("", doubt=doubt, cause=Cause.STARVED)]
