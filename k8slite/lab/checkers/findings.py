"""Turns the findings that were recorded while running, such as a crash, into checks."""

from __future__ import annotations

from collections.abc import Iterator

from k8slite.lab.checkers.checker import Checker
from k8slite.lab.journal import Finding, Journal
from k8slite.lab.journal.verdict import Check, Result, Subject, Violation


class Findings(Checker):
    kind = "findings"
    always = True
    needs_cluster = False
    safety = True

    def check(self, journal: Journal) -> Iterator[Check]:
        subject = Subject.CONTROL_PLANE if journal.run.always else Subject.APPLICATION
        for found in journal.of(Finding):
            violation = Violation(
                found.t, found.text, found.details, (), (), found.repeat, found.timeline
            )
            proof = violation if found.result == "fail" else None
            about = Subject(found.subject or subject)
            yield Check(found.check, Result(found.result), found.text, (), proof, subject=about)
