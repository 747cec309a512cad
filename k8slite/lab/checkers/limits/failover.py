"""The entry `failover` of `expect`."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from attrs import frozen

from k8slite.lab.base.fields import (
    POSITIVE_DURATION,
    TEXT,
    Invalid,
    option,
    unknown,
)
from k8slite.lab.checkers.windows import (
    Expectation,
    intervals,
    window_text,
)
from k8slite.lab.journal import (
    Journal,
)
from k8slite.lab.journal.failovers import failovers
from k8slite.lab.journal.verdict import Check, Measurement, Subject, Violation, seconds

LEASES: Final = {
    "scheduler": "kube-system/kube-scheduler",
    "controller-manager": "kube-system/kube-controller-manager",
}


@frozen(kw_only=True)
class FailoverTime(Expectation):
    """Limits the time from the loss of a leader until its successor works."""

    kind = "failover"
    short = "max"
    subject = Subject.CONTROL_PLANE
    timed = True
    longest: float = option(POSITIVE_DURATION, "the longest time of a failover", key="max")
    of: str = option(TEXT, "raft, scheduler, controller-manager or a Lease, NAMESPACE/NAME", "raft")

    def check(self, journal: Journal) -> Check:
        all_ = journal.derived(failovers)
        role, parts = LEASES.get(self.of, self.of), intervals(journal, self.window)
        seen = [f for f in all_ if f.role == role and any(a <= f.start < b for a, b in parts)]
        if not seen:
            return self.conclude("", doubt=f"{self.of} had no failover{window_text(self.window)}")
        found = [
            Violation(
                f.start + self.longest, f"{f.new} took over from {f.old} in {seconds(f.total)}"
            )
            for f in seen
            if f.total > self.longest
        ]
        longest = Measurement(
            "longest failover", max(f.total for f in seen), "seconds", self.longest
        )
        return self.conclude(f"each new leader of {self.of} took over in time", found, [longest])

    def check_references(self, loads: Collection[str], faults: Collection[str]) -> None:
        roles = ("raft", *LEASES)
        if "/" not in self.of and self.of not in roles:
            raise Invalid(unknown("leader", self.of, roles), "of")
        super().check_references(loads, faults)
