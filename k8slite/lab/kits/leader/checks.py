"""Checks that an application has one leader again after healing."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from attrs import evolve

from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.crashes import crash_in_app
from k8slite.lab.checkers.limits.limit import Outage
from k8slite.lab.checkers.windows import merged
from k8slite.lab.journal import AppState, Journal, measures
from k8slite.lab.journal.leadership.leaders import (
    is_elected_by_lease,
    states_of,
    successions,
    time_with,
    vacancies,
)
from k8slite.lab.journal.leadership.work import work_of
from k8slite.lab.journal.verdict import Cause, Check, Measurement, Result, Violation, seconds
from k8slite.lab.kits.leader.causes import unreleased_lease, why_no_leader
from k8slite.lab.kits.leader.limits import blind_times, polling_resolution


class ApplicationLeader(Checker):
    """Checks that each application that elects a leader has exactly one after healing.

    Two leaders before the end are only reported, because many applications allow that by design.
    `twoLeaders` in `expect` limits them.
    """

    kind = "appLeader"
    always = True
    timed = True

    @staticmethod
    def name_for(app: str) -> str:
        """Return the name of an application's check."""
        return f"leader/{app}"

    def check(self, journal: Journal) -> Iterator[Check]:
        for app, states in states_of(journal).items():
            first = next((n for n, state in enumerate(states) if state.leaders), None)
            if first is not None:
                together = time_with(states, journal.duration, several=True)
                check = self._check(journal, states[first:], together)
                if together and len(states[-1].leaders) < 2:
                    caveat = f"{app} had two leaders at once for {seconds(together)}"
                    check = evolve(check, caveat=caveat)
                elif check.result is Result.PASS:
                    check = evolve(check, caveat=next(_slow_handovers(journal, app), ""))
                yield evolve(check, name=self.name_for(app))

    def _check(self, journal: Journal, states: Sequence[AppState], together: float) -> Check:
        last = states[-1]
        healed = journal.phase("recovery")
        if last.unknown and len(last.leaders) < 2:  # an answer may be late as the run ends
            last = next((state for state in reversed(states) if state.settled), last)
        measured = [
            Measurement("changes", len(list(successions(states)))),
            Measurement(measures.OVERLAP, together, "seconds"),
            Measurement(
                measures.NO_LEADER, time_with(states, journal.duration, several=False), "seconds"
            ),
        ]
        if is_elected_by_lease(journal, last.app):
            del measured[1]
        measured += polling_resolution(journal, last.app)
        if blind := sum(stop - start for start, stop in merged(blind_times(journal, states))):
            measured.append(Measurement("unobserved", blind, "seconds"))
        names = " and ".join(pod.partition("/")[2] for pod in last.leaders)
        if len(last.leaders) == 1:
            silent = " and ".join(last.unknown)
            doubt = silent and f"{names} leads, but {silent} did not say whether it leads too"
            claim = f"{names} is the leader of {last.app} at the end"
            return self.conclude(claim, (), measured, doubt)
        if not last.leaders and any(outage.is_permanent for outage in Outage.entries(journal)):
            return self.skip("the scenario expects an outage until the end")
        if healed is None or not journal.completed or (last.unknown and not last.leaders):
            return self.conclude(
                "", (), measured, f"{last.app} was never seen with exactly one leader"
            )
        how = (
            f"{names} are leaders of {last.app} at the same time"
            if names
            else f"{last.app} has no leader"
        )
        text = f"{how}, {seconds(journal.duration - healed)} after healing"
        cause = None
        if not names and (crash := crash_in_app(journal, last.app)):
            text, cause = f"{text}; {crash.text}", Cause.BROKEN
        causes = []
        if not names and cause is None:
            _, start, end = list(vacancies(states, journal.duration))[-1]
            causes = why_no_leader(journal, last.app, start, end)
        lasted = journal.duration - last.t
        violation = Violation(last.t, text, cause=cause, diagnoses=causes, lasted=lasted)
        return self.conclude("", [violation], measured)


def _slow_handovers(journal: Journal, app: str) -> Iterator[str]:
    if work := journal.derived(work_of).get(app):
        for _, start, end in vacancies(work.states, journal.duration):
            yield from (cause.text for cause in unreleased_lease(work, start, end))
