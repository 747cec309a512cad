"""Checks that no two holders of a Lease acted at once."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection, Iterator
from typing import Final

from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.control_plane.programs import foreign_programs
from k8slite.lab.journal import Journal, LeaseHeld, LeaseWrite, Readiness
from k8slite.lab.journal.forced_quorums import epoch_at, is_discarded
from k8slite.lab.journal.leadership.work import work_of
from k8slite.lab.journal.traits import Trait
from k8slite.lab.journal.verdict import Check, Measurement, Subject, Violation, seconds

COMPONENT_LEASES: Final = {
    "scheduler": "kube-system/kube-scheduler",
    "controller-manager": "kube-system/kube-controller-manager",
}
EARLY_SECONDS: Final = 1.0
"""By how much a Lease may seem to be taken early: some clients write their times in seconds."""


class Leases(Checker):
    kind = "leases"
    subject = Subject.CONTROL_PLANE
    always = True
    safety = True

    def check(self, journal: Journal) -> Check:
        holders: dict[str, list[LeaseHeld]] = {}
        for held in sorted(journal.of(LeaseHeld), key=lambda held: held.revision):
            if not is_discarded(journal, held.revision):
                holders.setdefault(held.lease, []).append(held)
        # `work/APP` checks the Leases of applications.
        of_apps = {key for work in journal.derived(work_of).values() for key in work.leases}
        found = [
            *_late_writes(journal, holders),
            *early_takeovers(journal, holders.keys() - of_apps),
        ]
        if foreign_programs(journal) and not found:
            return self.skip("not run: kube-apiserver does not report which Lease holder wrote")
        if not holders and _has_no_candidates(journal):
            return self.skip("the cluster has no scheduler or controller manager")
        measured = [
            Measurement("holders", sum(bool(held.holder) for held in journal.of(LeaseHeld))),
            Measurement("overlaps", len(found), limit=0),
        ]
        doubt = "" if holders else "no Lease was seen"
        return self.conclude(
            "no two holders of a control plane Lease acted at once", found, measured, doubt
        )


def _has_no_candidates(journal: Journal) -> bool:
    """Whether the cluster's components were seen, and none of them competes for a Lease."""
    names = {each.name for each in journal.of(Readiness) if each.kind == "component"}
    roles = {name.rpartition("-")[0] for name in names}
    return "apiserver" in roles and roles.isdisjoint(("scheduler", "controller-manager"))


def _late_writes(journal: Journal, holders: dict[str, list[LeaseHeld]]) -> Iterator[Violation]:
    """Writes that were committed after their author's term had ended. Revisions decide."""
    for write in journal.of(LeaseWrite):
        if is_discarded(journal, write.revision):
            continue
        line = holders.get(write.lease, [])
        position = bisect_left(line, write.revision, key=lambda held: held.revision)
        held = line[position - 1] if position else None
        if held is None or held.transitions < write.transitions:
            continue  # the start of the author's term was not seen
        if (held.holder, held.transitions) != (write.holder, write.transitions):
            since = f"{held.holder} had taken it" if held.holder else "it had been released"
            lines = (
                f"{held.t:.3f}s: {held.holder or 'nobody'} holds it from revision {held.revision}",
                f"{write.t:.3f}s: {write.holder} writes revision {write.revision}",
            )
            text = f"{write.holder} wrote as the holder of {write.lease} after {since}"
            yield Violation(write.t, text, lines)


def early_takeovers(journal: Journal, leases: Collection[str]) -> Iterator[Violation]:
    """Find Leases that were taken over before they expired, ignoring any after a clock skew."""
    skewed = [span.start for span in journal.faults if span.has(Trait.SKEWS_CLOCK)]
    epochs: dict[str, int] = {}
    for held in (held for held in journal.of(LeaseHeld) if held.lease in leases):
        epoch = epoch_at(journal, held.t)
        previous = epochs.get(held.lease, epoch)
        epochs[held.lease] = epoch
        if epoch != previous:
            continue  # A forced quorum may have discarded the term that seems to be cut short.
        if held.early > EARLY_SECONDS and not any(start <= held.t for start in skewed):
            text = f"{held.holder} took {held.lease} {seconds(held.early)} before it expired"
            yield Violation(held.t, text)
