"""Checks that each fault has evidence that it took effect."""

from __future__ import annotations

from attrs import evolve

from k8slite.lab.checkers.checker import Checker
from k8slite.lab.journal import Journal
from k8slite.lab.journal.causes import injector_failures
from k8slite.lab.journal.verdict import Cause, Check, Measurement, Result, Subject


class FaultsTookEffect(Checker):
    kind = "faults"
    subject = Subject.RUN
    always = True

    def check(self, journal: Journal) -> Check:
        faults = journal.faults
        if not faults:
            return self.skip("there were no faults")
        idle = [span for span in faults if not any(each.effective for each in span.evidence)]
        doubt = ""
        if idle:
            why = "".join(f": {each.text}" for each in idle[0].evidence[-1:] if each.text)
            doubt = f"nothing shows that `{idle[0].text}` at {idle[0].start:.2f}s took effect{why}"
        shown = Measurement(
            "with evidence", len(faults) - len(idle), limit=len(faults), at_least=True
        )
        if trouble := _injector_trouble(journal):
            return self.conclude("", (), [shown], trouble, cause=Cause.INJECTOR)
        return self.conclude("each fault took effect", (), [shown], doubt, cause=Cause.UNTESTED)


def unless_injector_failed(check: Check, checker: Checker, journal: Journal) -> Check:
    """The check, made inconclusive if a pod that the injector has left down can explain it."""
    if check.result is not Result.FAIL or not (trouble := _injector_trouble(journal)):
        return check
    needs_healing = check.subject is Subject.RUN or check.cause is Cause.DIVERGED
    if checker.safety and not needs_healing:
        return check
    return evolve(check.doubted(trouble, Cause.INJECTOR), violation=None)


def _injector_trouble(journal: Journal) -> str:
    for failure in injector_failures(journal):
        return f"k8slite itself failed at {failure.t:.2f}s: {failure.text}"
    return ""
