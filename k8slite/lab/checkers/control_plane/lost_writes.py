"""Counts the acknowledged writes that forcing a new quorum has lost, and limits their number."""

from __future__ import annotations

from typing import Final

import attrs

from k8slite.grammar.fields import Invalid, integer, option
from k8slite.lab.checkers.changes import all_changes, describe
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.journal import Journal, Op
from k8slite.lab.journal.cluster_records import QuorumForced
from k8slite.lab.journal.verdict import Cause, Check, Measurement, Subject, Violation

COUNT: Final = integer(0, 10**9)
SHOWN_MAX: Final = 3


def discarded_writes(journal: Journal) -> list[Op]:
    """The acknowledged writes of the loads that forced quorums have lost, in order."""
    return sorted(op for load in journal.derived(all_changes) for op in load.discarded)


def cost_of_forcing(journal: Journal) -> str:
    """Say where the forced quorums continued from, and what that cost; "" if there were none."""
    forced = journal.of(QuorumForced)
    if not forced:
        return ""
    sources = " and ".join(f"{each.survivor} at revision {each.last_revision}" for each in forced)
    count = len(discarded_writes(journal))
    writes = "write" if count == 1 else "writes"
    return f"forcing a new quorum from {sources} lost {count} acknowledged {writes}"


def loss_violation(journal: Journal, advice: str) -> Violation:
    lines = [describe(op) for op in discarded_writes(journal)[:SHOWN_MAX]]
    return Violation(journal.of(QuorumForced)[0].t, cost_of_forcing(journal) + advice, lines)


@attrs.frozen(kw_only=True)
class LostWrites(Checker):
    """Declares that forcing a new quorum may lose acknowledged writes. Other losses still fail."""

    kind = "lostWrites"
    subject = Subject.CONTROL_PLANE
    safety = True

    least: int = option(COUNT, "with fewer, the run is inconclusive (default: 0)", 0, key="min")
    most: int | None = option(
        COUNT, "with more, the run fails (default: no limit)", None, key="max"
    )

    def __attrs_post_init__(self) -> None:
        if self.most is not None and self.most < self.least:
            raise Invalid("must not be less than min", "max")

    def check(self, journal: Journal) -> Check:
        cost = cost_of_forcing(journal)
        if not cost:
            return self.conclude("", doubt="no new quorum was forced", cause=Cause.UNTESTED)
        count = len(discarded_writes(journal))
        measured = [Measurement("lost", count, limit=self.most)]
        if self.most is not None and count > self.most:
            return self.conclude(
                "", [loss_violation(journal, f", more than {self.most}")], measured
            )
        doubt = f"{cost}, but the drill needs at least {self.least}" if count < self.least else ""
        return self.conclude(cost, (), measured, doubt, cause=Cause.UNTESTED)
