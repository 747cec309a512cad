"""Judges the recorded probes of a condition."""

from __future__ import annotations

from abc import abstractmethod

from attrs import frozen

from k8slite.lab.base.fields import (
    BOOLEAN,
    DURATION,
    POSITIVE_DURATION,
    option,
)
from k8slite.lab.checkers.limits.limit import unexcused
from k8slite.lab.checkers.windows import (
    WINDOW,
    WINDOW_HELP,
    Expectation,
    Interval,
    Window,
    intervals,
    window_text,
)
from k8slite.lab.journal import (
    Journal,
    Probe,
)
from k8slite.lab.journal.verdict import Check, Measurement, Violation


@frozen(kw_only=True)
class Condition(Expectation):
    """An entry that is looked at again and again.

    It must hold at every look in its window. In the window `after` it must come to hold.
    """

    window: Window = option(WINDOW, WINDOW_HELP, "after")
    sometimes: bool = option(BOOLEAN, "whether one good look in the window is enough", False)
    every: float = option(POSITIVE_DURATION, "the time between two looks", 0.5)
    timeout: float = option(POSITIVE_DURATION, "the longest time of one look", 10.0)
    within: float = option(DURATION, "in the window after: how long to wait until it holds", 30.0)

    @property
    @abstractmethod
    def description(self) -> str:
        """What is looked at, for messages."""

    def check(self, journal: Journal) -> Check:
        parts, window = intervals(journal, self.window), self.window
        if window in ("before", "always") and parts:
            parts = [Interval(0.0, parts[0].stop)]  # the first look precedes the steps
        if window != "after":
            parts = unexcused(journal, parts)
        probes = [each for each in journal.of(Probe) if each.expectation == self.position]
        looks = [each for each in probes if any(a <= each.t < b for a, b in parts)]
        what = f"{self.description}{window_text(window)}"
        if not looks:
            return self.conclude("", doubt=f"there was no look at {what}")
        bad = [each for each in looks if not each.ok]
        if self.sometimes:
            measured = [Measurement("good looks", len(looks) - len(bad), limit=1, at_least=True)]
            wrong = bad[-1:] if len(bad) == len(looks) else []
        elif window == "after":
            measured = [Measurement("looks", len(looks))]
            wrong = [] if looks[-1].ok else bad[-1:]
        else:
            measured = [Measurement("looks", len(looks)), Measurement("bad", len(bad), limit=0)]
            wrong = bad[:1]
        if not wrong:
            return self.conclude(
                f"{what}: {next(p.seen for p in reversed(looks) if p.ok)}", (), measured
            )
        first, *details = wrong[0].seen.splitlines() or [""]
        could_change = self.sometimes or window == "after"
        if could_change and not journal.completed:
            return self.conclude("", (), measured, f"the run ended early: {what}: {first}")
        if not could_change and journal.faults and wrong[0].t < journal.faults[0].start:
            return self.conclude("", (), measured, f"wrong before the first fault: {what}: {first}")
        return self.conclude("", [Violation(wrong[0].t, f"{what}: {first}", details)], measured)
