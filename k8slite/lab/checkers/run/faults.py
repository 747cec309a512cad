"""Checks that each fault has evidence that it took effect, and notes those that ended early."""

from __future__ import annotations

from typing import Final

from attrs import evolve

from k8slite.cluster.health.reasons import listed
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.journal import Journal, Step
from k8slite.lab.journal.causes import injector_failures
from k8slite.lab.journal.fault_records import FaultReleased
from k8slite.lab.journal.verdict import Cause, Check, Measurement, Result, Subject

NOTES_MAX: Final = 3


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
        check = self.conclude("each fault took effect", (), [shown], doubt, cause=Cause.UNTESTED)
        return evolve(check, notes=_early_ends(journal))


def _early_ends(journal: Journal) -> list[str]:
    """Describe the faults that ended, for some hosts or for all, although nobody healed them."""
    notes = []
    for span in journal.faults:
        own = [each for each in journal.of(FaultReleased) if each.id == span.fault.id]
        if not own:
            continue
        hosts = listed(sorted({host for release in own for host in release.hosts}))
        scope = "" if any(release.is_last for release in own) else " for some hosts"
        notes.append(
            f"`{span.fault.text}` ended early{scope}, at {own[-1].t:.2f}s: "
            f"{_command_at(journal, own[-1].t)} removed or restarted {hosts}"
        )
    if len(notes) > NOTES_MAX:
        notes[NOTES_MAX - 1 :] = [f"{len(notes) - NOTES_MAX + 1} more faults ended early"]
    return notes


def _command_at(journal: Journal, t: float) -> str:
    tasks = (span for span in journal.faults if span.fault.is_maintenance)
    texts = [span.fault.text for span in tasks if span.start <= t <= span.end]
    texts += [
        step.text for step in journal.of(Step) if step.kind == "run" and step.t <= t <= step.end
    ]
    return f"`{texts[0]}`" if len(texts) == 1 else "a command or another fault"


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
