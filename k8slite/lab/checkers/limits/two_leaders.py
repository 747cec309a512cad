"""Limits how long an application has several leaders (`twoLeaders` in `expect`)."""

from __future__ import annotations

from attrs import frozen

from k8slite.grammar.fields import DURATION, NAME, option
from k8slite.lab.checkers.windows import Expectation, intervals, window_text
from k8slite.lab.journal import Journal
from k8slite.lab.journal.leaders import is_elected_by_lease, states_of
from k8slite.lab.journal.verdict import Cause, Check, Measurement, Violation, seconds

ONE_HOLDER = "a Lease never shows two holders: find the leader with exec, http or label"


@frozen(kw_only=True)
class TwoLeaders(Expectation):
    """Limits the total time in which two or more pods claim to be the leader."""

    kind = "twoLeaders"
    longest: float = option(DURATION, "the maximum total overlap", key="max")
    of: str = option(NAME, "the application")

    @property
    def sees_data(self) -> bool:
        return False

    def check(self, journal: Journal) -> Check:
        states = states_of(journal).get(self.of, [])
        parts = intervals(journal, self.window)
        where = f"{self.of}{window_text(self.window)}"
        if is_elected_by_lease(journal, self.of):
            return self.conclude("", doubt=ONE_HOLDER)
        if not any(a < journal.duration for a, _ in parts) or not any(e.leaders for e in states):
            return self.conclude("", doubt=f"no leader of {where} was seen")
        ends = [*(each.t for each in states[1:]), journal.duration]
        overlaps = [
            (max(state.t, start), min(end, stop), state.leaders)
            for state, end in zip(states, ends, strict=True)
            for start, stop in parts
            if len(state.leaders) > 1 and state.t < stop and end > start
        ]
        total = sum(stop - start for start, stop, _ in overlaps)
        found = []
        if total > self.longest:
            details = [f"{a:.2f}s to {b:.2f}s: {' and '.join(pods)}" for a, b, pods in overlaps[:5]]
            text = f"{self.of} had two leaders for {seconds(total)}{window_text(self.window)}"
            found.append(Violation(overlaps[0][0], text, details, cause=Cause.TWO_HOLDERS))
        measured = [Measurement("two at once", total, "seconds", self.longest)]
        return self.conclude(f"the leaders of {where} did not overlap for long", found, measured)
