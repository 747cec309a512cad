"""Keeps a run from passing if its author knows of a gap (`untested` in `expect`). Pure."""

from __future__ import annotations

from collections.abc import Collection

from attrs import frozen

from k8slite.grammar.fields import NAME, TEXT, Invalid, option, unknown
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.journal import Journal
from k8slite.lab.journal.verdict import Cause, Check, Subject


@frozen(kw_only=True)
class Untested(Checker):
    """Makes the run inconclusive. The other checks can still fail it."""

    kind = "untested"
    subject = Subject.RUN
    short = "reason"
    reason: str = option(TEXT, "what the run cannot show, and what to do about it")
    unless: str = option(NAME, "the name of a fault that closes the gap if it is injected", "")

    def check_references(self, loads: Collection[str], faults: Collection[str]) -> None:
        if self.unless and self.unless not in faults:
            raise Invalid(unknown("fault", self.unless, faults), "unless")

    def check(self, journal: Journal) -> Check:
        injected = {word for span in journal.faults for word in (span.fault.name, span.fault.kind)}
        if self.unless and self.unless in injected:
            return self.conclude(f"the fault {self.unless} was injected")
        return self.conclude("", doubt=self.reason or "no reason is given", cause=Cause.UNTESTED)
