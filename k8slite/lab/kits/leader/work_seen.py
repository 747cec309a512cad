"""Requires that a leader's work was visible (`workSeen` in `expect`). Pure."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final

from attrs import frozen

from k8slite.grammar.fields import NAME, Invalid, option, unknown
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.journal import Journal
from k8slite.lab.journal.leadership.work import Act, Work, work_of
from k8slite.lab.journal.verdict import Cause, Check, Subject

ONGOING_SECONDS: Final = 5.0
"""Work that spans less of a term may be only what each new leader does once."""
REMEDY: Final = (
    "keep it busy with --work COMMAND, or name the log lines of its work with --work-log PATTERN "
    "(in a scenario, a `command` load or the leader rule's `logs`)"
)


@frozen(kw_only=True)
class WorkSeen(Checker):
    """Makes a run inconclusive if a leader that works at the wrong time would go unnoticed."""

    kind = "workSeen"
    subject = Subject.RUN
    of: str = option(NAME, "the application")
    after: str = option(NAME, "the name of a fault after which a leader must work too", "")

    def check_references(self, loads: Collection[str], faults: Collection[str]) -> None:
        if self.after and self.after not in faults:
            raise Invalid(unknown("fault", self.after, faults), "after")

    def check(self, journal: Journal) -> Check:
        work = journal.derived(work_of).get(self.of)
        begin = journal.phase("steps") or 0.0
        acts = [act for act in work.acts if act.t >= begin] if work else []
        ends = [e.end for e in journal.faults if self.after in (e.fault.name or None, e.fault.kind)]
        problem = ""
        if work is None or not acts:
            problem = "no work of the leader was seen"
        elif not (work.is_busy or _is_ongoing(acts, work)):
            problem = "the leader's work was too rare to show when it stops"
        elif ends and acts[-1].t < max(ends):
            problem = f"no work of the leader was seen after the fault {self.after}"
        doubt = problem and f"{problem}: {REMEDY}"
        return self.conclude("the leader's work was visible", doubt=doubt, cause=Cause.UNTESTED)


def _is_ongoing(acts: Sequence[Act], work: Work) -> bool:
    """Whether some pod went on working after the first moments of its term."""
    first: dict[tuple[str, float], float] = {}
    for act in acts:
        starts = (term.start for term in work.terms_of(act.pod) if term.start <= act.t)
        if act.t - first.setdefault((act.pod, max(starts, default=0.0)), act.t) >= ONGOING_SECONDS:
            return True
    return False
