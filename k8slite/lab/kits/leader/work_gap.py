"""Limits how long no leader does an application's work (`workGap` in `expect`)."""

from __future__ import annotations

from attrs import frozen

from k8slite.grammar.fields import NAME, POSITIVE_DURATION, option
from k8slite.lab.checkers.windows import Expectation, intervals, window_text
from k8slite.lab.journal import Journal, measures
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.leadership.work import Work, work_of
from k8slite.lab.journal.leadership.work_gaps import Gap, gaps_of
from k8slite.lab.journal.verdict import Cause, Check, Measurement, Violation, seconds
from k8slite.lab.kits.leader.causes import ElectionCause
from k8slite.lab.kits.leader.diagnoses import diagnosis, why_no_leader


@frozen(kw_only=True)
class WorkGap(Expectation):
    """Limits the time between two pieces of a leader's work, which includes any election."""

    kind = "workGap"
    timed = True
    longest: float = option(POSITIVE_DURATION, "the longest time without work", key="max")
    of: str = option(NAME, "the application")

    def check(self, journal: Journal) -> Check:
        work = journal.derived(work_of).get(self.of)
        parts = intervals(journal, self.window)
        gaps = [
            gap
            for gap in (gaps_of(work) if work else ())
            if any(gap.start < part.stop and gap.end > part.start for part in parts)
        ]
        where = f"{self.of}{window_text(self.window)}"
        if work is None or not gaps:
            doubt = f"no steady work of {where} was seen: keep its leader busy, as --work does"
            return self.conclude("", doubt=doubt, cause=Cause.UNTESTED)
        gap = max(gaps, key=lambda gap: gap.seconds)
        found = []
        if gap.seconds > self.longest:
            text = f"no leader of {self.of} worked for {seconds(gap.seconds)}"
            found.append(Violation(gap.start + self.longest, text, diagnoses=_causes(gap, work)))
        measured = [Measurement(measures.NO_WORK, gap.seconds, "seconds", self.longest)]
        return self.conclude(f"the work of {where} resumed in time", found, measured)


def _causes(gap: Gap, work: Work) -> list[Diagnosis]:
    """Blame the election or the new leader, whichever has taken more of the time."""
    term = work.term_at(gap.end)
    if term is None or term.start <= gap.start:
        return []
    if gap.end - term.start > term.start - gap.start:
        return [diagnosis(ElectionCause.SLOW_WARM_UP, term.pod)]
    return why_no_leader(work.journal, work.app, gap.start, term.start)
