"""Checks that the reads and writes of the loads on the API and the store are linearizable."""

from __future__ import annotations

from k8slite.lab.checkers.changes import SPARED, all_changes, spared_control_plane
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.linearizability import anomalies
from k8slite.lab.checkers.store.linearizable import SearchTooLong
from k8slite.lab.journal import Journal
from k8slite.lab.journal.verdict import Check, Measurement, Subject, Violation


class Linearizable(Checker):
    kind = "linearizable"
    subject = Subject.CONTROL_PLANE
    always = True
    safety = True

    def check(self, journal: Journal) -> Check:
        if spared_control_plane(journal):
            return self.skip(SPARED)
        loads = journal.derived(all_changes)
        answered = sum(op.outcome == "ok" for load in loads for op in load.ops)
        doubt = "" if answered else "no read or write was answered"
        found: list[Violation] = []
        for load in loads:
            try:
                found += anomalies(load, complete=journal.complete)
            except SearchTooLong:
                doubt = f"the answers of {load.load} have no revisions, and the search gave up"
        measured = [Measurement("answers", answered), Measurement("anomalies", len(found), limit=0)]
        return self.conclude("the history is linearizable", found, measured, doubt)
