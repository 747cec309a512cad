"""The checks of what components did: leaders, checksums, Leases, and health in the end. Pure."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from typing import Final

from k8slite.lab.checkers.changes import register_loads
from k8slite.lab.checkers.outcomes import conclude
from k8slite.lab.journal import (
    Checksum,
    Health,
    Journal,
    LeaseHeld,
    LeaseWrite,
    Member,
    RoleChanged,
)
from k8slite.lab.journal.verdict import Check, Measurement, Result, Violation, seconds
from k8slite.lab.store_checkers.agreement import Agreement, Disagreement

__all__ = ["check_cluster"]

EARLY_SECONDS: Final = 1.0
"""By how much a Lease may seem to be taken early: some clients write their times in seconds."""
WRITES_MIN: Final = 10
"""So many writes must fail in a row to show that a cluster which looks healthy is not."""
NO_MEMBERS: Final = "the store has no members of its own"


def check_cluster(journal: Journal) -> list[Check]:
    return [_leaders(journal), _checksums(journal), _leases(journal), _healthy(journal)]


def _leaders(journal: Journal) -> Check:
    if not journal.of(Member) and not journal.of(RoleChanged):
        return Check("leaders", Result.SKIPPED, NO_MEMBERS)
    claims = [(c.t, c.term, c.member) for c in journal.of(RoleChanged) if c.role == "leader"]
    claims += [(m.t, m.term, m.member) for m in journal.of(Member) if m.role == "leader"]
    agreement = Agreement()
    found: dict[int, Violation] = {}
    for t, term, member in sorted(claims):
        try:
            agreement.saw_leader(member, term)
        except Disagreement as error:
            found.setdefault(term, Violation(t, str(error)))
    terms = Measurement("terms", len(agreement.leaders))
    measured = [terms, Measurement("with two leaders", len(found), limit=0)]
    doubt = "" if claims else "no leader was seen"
    return conclude("leaders", "each term has one leader at most", found.values(), measured, doubt)


def _checksums(journal: Journal) -> Check:
    sums = journal.of(Checksum)
    members = {each.member for each in sums} | {each.member for each in journal.of(Member)}
    if len(members) < 2:
        return Check(
            "checksums", Result.SKIPPED, "the store has one member" if members else NO_MEMBERS
        )
    found: list[Violation] = []
    by_revision: dict[int, Checksum] = {}
    by_index: dict[int, Checksum] = {}
    compared: dict[int, None] = {}
    for each in sums:
        same = by_revision.setdefault(each.revision, each), by_index.setdefault(each.applied, each)
        if same[0].member != each.member:
            compared[each.revision] = None
        for other in same:
            if (other.revision, other.digest) != (each.revision, each.digest):
                text = f"{other.member} and {each.member} hold different data"
                found.append(Violation(each.t, text, (_sum_text(other), _sum_text(each))))
                break
    recovery = journal.phase("recovery")
    late = recovery is not None and any(s.t >= recovery and s.revision in compared for s in sums)
    doubt = "" if late else "no checksums of the same revision were seen after the recovery"
    measured = [
        Measurement("compared", len(compared)),
        Measurement("different", len(found), limit=0),
    ]
    return conclude("checksums", "the members have equal checksums", found, measured, doubt)


def _sum_text(each: Checksum) -> str:
    where = f"index {each.applied}, revision {each.revision}"
    return f"{each.t:.3f}s: {each.member} has checksum {each.digest:08x} at {where}"


def _leases(journal: Journal) -> Check:
    holders: dict[str, list[LeaseHeld]] = {}
    for held in sorted(journal.of(LeaseHeld), key=lambda held: held.revision):
        holders.setdefault(held.lease, []).append(held)
    found = [*_late_writes(journal, holders), *_early_takeovers(journal)]
    measured = [
        Measurement("holders", sum(bool(held.holder) for held in journal.of(LeaseHeld))),
        Measurement("overlaps", len(found), limit=0),
    ]
    doubt = "" if holders else "no Lease was seen"
    return conclude("leases", "no two holders of a Lease acted at once", found, measured, doubt)


def _late_writes(journal: Journal, holders: dict[str, list[LeaseHeld]]) -> Iterator[Violation]:
    """Writes that were committed after their author's term had ended. Revisions decide."""
    for write in journal.of(LeaseWrite):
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


def _early_takeovers(journal: Journal) -> Iterator[Violation]:
    """Leases that were taken while they were valid. With a wrong clock, their times say nothing."""
    skewed = [span.start for span in journal.faults if span.fault.kind == "skew"]
    for held in journal.of(LeaseHeld):
        if held.early > EARLY_SECONDS and not any(start <= held.t for start in skewed):
            text = f"{held.holder} took {held.lease} {seconds(held.early)} before it expired"
            yield Violation(held.t, text)


def _healthy(journal: Journal) -> Check:
    claim, recovery = "the cluster is healthy again after healing", journal.phase("recovery")
    seen = [each for each in journal.of(Health) if recovery is not None and each.t >= recovery]
    well = next((each for each in seen if not each.problems), None)
    if recovery is None or not seen or (well is None and not journal.completed):
        return conclude("healthy", claim, doubt="the run ended before the cluster could recover")
    if well is None:
        waited = seconds(journal.duration - recovery)
        text = f"the cluster is not healthy {waited} after healing: {seen[-1].problems[0]}"
        return conclude("healthy", claim, [Violation(seen[-1].t, text, seen[-1].problems)])
    found = []
    for load in register_loads(journal) if journal.completed else ():
        writes = [op for op in journal.ops.get(load, ()) if op.t >= recovery and op.is_write]
        if len(writes) >= WRITES_MIN and not any(op.acknowledged for op in writes):
            text = f"none of the {len(writes)} writes of {load} succeeded after healing"
            found.append(Violation(writes[0].end, text, (writes[-1].error,)))
    return conclude("healthy", claim, found, [Measurement("after", well.t - recovery, "seconds")])
