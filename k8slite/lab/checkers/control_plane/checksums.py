"""Checks that the members of the store hold the same data at the same revision."""

from __future__ import annotations

from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.control_plane.programs import foreign_programs
from k8slite.lab.journal import Checksum, Journal, Member, Readiness
from k8slite.lab.journal.forced_quorums import epoch_at
from k8slite.lab.journal.verdict import Check, Measurement, Subject, Violation


class Checksums(Checker):
    kind = "checksums"
    subject = Subject.CONTROL_PLANE
    always = True
    safety = True

    def check(self, journal: Journal) -> Check:
        sums = journal.of(Checksum)
        if foreign_programs(journal) and not sums:
            return self.skip("not run: the data of etcd's members was not compared")
        members = {each.member for each in sums} | {each.member for each in journal.of(Member)}
        if len(members) < 2:
            return self.skip(
                "the store has one member" if members else "the cluster does not use raftkv"
            )
        found: list[Violation] = []
        by_revision: dict[tuple[int, int], Checksum] = {}
        by_index: dict[tuple[int, int], Checksum] = {}
        compared: dict[int, None] = {}
        for each in sums:
            epoch = epoch_at(journal, each.t)
            same = (
                by_revision.setdefault((epoch, each.revision), each),
                by_index.setdefault((epoch, each.applied), each) if each.applied else each,
            )
            if same[0].member != each.member:
                compared[each.revision] = None
            for other in same:
                if (other.revision, other.digest) != (each.revision, each.digest):
                    text = f"{other.member} and {each.member} hold different data"
                    found.append(Violation(each.t, text, (_sum_text(other), _sum_text(each))))
                    break
        recovery = journal.phase("recovery")
        after = [each for each in sums if recovery is not None and each.t >= recovery]
        late = {each.member for each in after if each.revision in compared}
        doubt = "" if late else "no checksums of the same revision were seen after the recovery"
        running = {each.member: each.role != "down" for each in journal.of(Member)}
        gone = {e.name for e in journal.of(Readiness) if e.state == "gone"}
        if late and (unseen := [m for m in running if running[m] and m not in late | gone]):
            doubt = f"the checksum of {unseen[0]} was not compared after the recovery"
        measured = [
            Measurement("compared", len(compared)),
            Measurement("different", len(found), limit=0),
        ]
        return self.conclude("the members have equal checksums", found, measured, doubt)


def _sum_text(each: Checksum) -> str:
    index = f"index {each.applied}, " if each.applied else ""
    where = f"{index}revision {each.revision}"
    return f"{each.t:.3f}s: {each.member} has checksum {each.digest:08x} at {where}"
