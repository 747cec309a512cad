"""Checks that no acknowledged write of the loads on the API and the store is lost."""

from __future__ import annotations

from collections.abc import Iterator

from attrs import evolve

from k8slite.lab.checkers.changes import (
    SPARED,
    Changes,
    Seen,
    all_changes,
    describe,
    spared_control_plane,
    time_of,
)
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.control_plane.lost_writes import (
    LostWrites,
    cost_of_forcing,
    discarded_writes,
    loss_violation,
)
from k8slite.lab.checkers.control_plane.programs import foreign_programs
from k8slite.lab.journal import Journal, Op, measures
from k8slite.lab.journal.cluster_records import QuorumForced
from k8slite.lab.journal.verdict import Check, Measurement, Subject, Violation


class Writes(Checker):
    kind = "writes"
    subject = Subject.CONTROL_PLANE
    always = True
    safety = True

    def check(self, journal: Journal) -> Check:
        if spared_control_plane(journal):
            return self.skip(SPARED)
        loads = journal.derived(all_changes)
        discarded = discarded_writes(journal)
        acknowledged = sum(
            op.acknowledged for load in loads for op in journal.ops.get(load.load, ())
        )
        lost = {op: (t, proof) for load in loads for op, t, proof in _lost(load)}
        doubt = ""
        if not acknowledged:
            doubt = "no write was acknowledged"
        elif any(load.final is None for load in loads):
            doubt = "the keys were not read after the recovery"
        elif not any(op.acknowledged and op.revision for load in loads for op in load.ops):
            doubt = "the responses have no revisions, so lost writes cannot be detected"
        found = [
            Violation(t, f"an acknowledged write of {op.key} is lost", (describe(op), proof))
            for op, (t, proof) in lost.items()
        ]
        claim = "no write that k8slite acknowledged was lost"
        measured = [
            Measurement(measures.ACKNOWLEDGED, acknowledged),
            Measurement(measures.LOST, len(lost), limit=0),
        ]
        if journal.of(QuorumForced):
            claim = "no write was lost that the new quorum began with"
            measured.append(Measurement("lost by forcing a quorum", len(discarded)))
        if discarded and not found and not any(LostWrites.entries(journal)):
            found.append(loss_violation(journal, ": to allow that, expect `lostWrites`"))
        where = "on " + (foreign_programs(journal) or "k8slite's own store")
        check = self.conclude(claim, found, measured, doubt, where)
        return check if found else evolve(check, caveat=cost_of_forcing(journal))


def _lost(load: Changes) -> Iterator[tuple[Op, float, str]]:
    """The acknowledged writes that are not in the store's history, each with a time and proof."""
    for fork in load.forks:
        earlier, later = sorted(fork, key=time_of)
        for op, other in ((earlier, later), (later, earlier)):
            if isinstance(op, Op) and op.acknowledged:
                yield op, time_of(later), describe(other)
                break
    final = load.final
    state = {item[0]: Seen(final.end, *item) for item in final.items} if final else {}
    for op in load.ops:
        if not op.acknowledged or not op.revision:
            continue
        if op.kind == "cas" and op.expected:
            before = load.newest(op.key, op.revision - 1)
            if isinstance(before, Op) and before.acknowledged and before.revision > op.expected:
                yield before, before.end, describe(op)
        if final is None or op.end >= final.t:
            continue
        seen = state.get(op.key)
        if seen is not None and seen.revision < op.revision:
            yield op, op.end, describe(seen)
        absent = seen is None and op.value is not None
        if absent and load.deletion_after(op.key, op.revision, final.end) is None:
            yield op, op.end, f"{final.end:.3f}s: a listing lacks {op.key}"
