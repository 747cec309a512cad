"""Checks that no two members of the store lead the same term."""

from __future__ import annotations

from collections import defaultdict

from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.store.agreement import Agreement, Disagreement
from k8slite.lab.journal import Journal, Member, RoleChanged
from k8slite.lab.journal.forced_quorums import epoch_at
from k8slite.lab.journal.verdict import Check, Measurement, Subject, Violation


class Leaders(Checker):
    kind = "leaders"
    subject = Subject.CONTROL_PLANE
    always = True
    safety = True

    def check(self, journal: Journal) -> Check:
        if not journal.of(Member) and not journal.of(RoleChanged):
            return self.skip("the cluster does not use raftkv")
        claims = [(c.t, c.term, c.member) for c in journal.of(RoleChanged) if c.role == "leader"]
        claims += [(m.t, m.term, m.member) for m in journal.of(Member) if m.role == "leader"]
        agreements: defaultdict[int, Agreement] = defaultdict(Agreement)
        found: dict[int, Violation] = {}
        for t, term, member in sorted(claims):
            try:
                agreements[epoch_at(journal, t)].saw_leader(member, term)
            except Disagreement as error:
                found.setdefault(term, Violation(t, str(error)))
        terms = Measurement(
            "terms", sum(len(agreement.leaders) for agreement in agreements.values())
        )
        measured = [terms, Measurement("with two leaders", len(found), limit=0)]
        doubt = "" if claims else "no leader was seen"
        return self.conclude("each term has at most one leader", found.values(), measured, doubt)
