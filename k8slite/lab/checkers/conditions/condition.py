"""Evaluates the recorded probes of a condition."""

from __future__ import annotations

import math
from abc import abstractmethod
from collections.abc import Sequence
from statistics import median
from typing import ClassVar, Final

from attrs import evolve, frozen

from k8slite.grammar.fields import BOOLEAN, DURATION, POSITIVE_DURATION, Invalid, option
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
from k8slite.lab.journal import Journal, Op, Probe
from k8slite.lab.journal.causes import reply_to
from k8slite.lab.journal.replies import Failure, Reply, error_text
from k8slite.lab.journal.verdict import Check, Measurement, Violation, seconds

STALL_SECONDS: Final = 1.0
"""A probe is stalled if it waits for longer than this, and twice as long as the others."""
NO_ANSWER: Final = "no answer"
"""The prefix of the text of a probe that timed out."""


@frozen(kw_only=True)
class Condition(Expectation):
    """The base of the entries of `expect` that the runner probes again and again.

    A condition must hold at every probe in its window, or in the window `after` come to hold.
    """

    usual_seconds: ClassVar[float] = math.inf
    """How long a probe is taken to need, if no other probe of the run tells."""

    window: Window = option(WINDOW, WINDOW_HELP, "after")
    sometimes: bool = option(BOOLEAN, "pass if at least one probe in the window succeeds", False)
    once: bool = option(BOOLEAN, "probe only once, when the application has recovered", False)
    every: float = option(POSITIVE_DURATION, "the time between two probes", 0.5)
    timeout: float = option(POSITIVE_DURATION, "the timeout for each probe", 10.0)
    within: float = option(
        DURATION, "with `window: after`, how long to wait for the condition", 30.0
    )

    def __attrs_post_init__(self) -> None:
        if self.once and (self.window != "after" or self.sometimes):
            raise Invalid(
                "probes once after healing, so it cannot be combined with `window` or `sometimes`",
                "once",
            )

    @property
    @abstractmethod
    def description(self) -> str:
        """A description of the probed condition, for use in messages."""

    def check(self, journal: Journal) -> Check:
        all_ = [each for each in journal.of(Probe) if each.expectation == self.position]
        probes = self._in_window(journal, [each for each in all_ if not each.blind])
        what = f"{self.description}{window_text(self.window)}"
        if not probes:
            why = "".join(f": {each.seen}" for each in all_[-1:] if each.blind)
            return self.conclude("", doubt=f"there was no probe of {what}{why}")
        bad = [each for each in probes if not each.ok]
        measured = [Measurement("looks", len(probes))]
        if self.sometimes:
            good = len(probes) - len(bad)
            measured = [Measurement("good looks", good, limit=1, at_least=True)]
            wrong = [] if good else bad
        elif self.window == "after":
            held = max((each.t for each in probes if each.ok), default=-math.inf)
            wrong = [each for each in bad if each.t > held]
        else:
            measured.append(Measurement("bad", len(bad), limit=0))
            wrong = bad
        if wrong:
            return self._failure(journal, what, wrong, measured)
        doubt, remark = "", ""
        if self._missed_faults(journal, probes):
            doubt = f"{what} held, but there was no probe after a fault had begun"
        if bad:
            remark = self._how_it_held(probes, bad)
        last = next(each.seen for each in reversed(probes) if each.ok)
        check = self.conclude(f"{what}: {last}", (), measured, doubt, remark)
        return evolve(check, caveat=self._blind_spot(journal, all_))

    def _how_it_held(self, probes: Sequence[Probe], bad: Sequence[Probe]) -> str:
        """Describe a pass in which some probes found the condition false."""
        if self.sometimes:
            text = f"held at {len(probes) - len(bad)} of {len(probes)} probes"
        else:
            since = min(probe.t for probe in probes if probe.ok and probe.t >= bad[-1].t)
            text = f"became true after {seconds(since - bad[0].t)}"
        if not self.sees_data:
            return text
        # A later write can hide lost data, so the reader needs to know what this probe saw.
        seen = " ".join(bad[0].seen.replace("\n", ": ", 1).split())[:200]
        return f"{text} (the probe at {bad[0].t:.2f}s saw: {seen})"

    def _blind_spot(self, journal: Journal, probes: Sequence[Probe]) -> str:
        """Say for how long a condition that must always hold could not be probed, if at all."""
        if self.sometimes or self.window == "after":
            return ""
        parts = unexcused(journal, intervals(journal, self.window, strict=True))
        blind = sum(
            max(0.0, min(each.t, stop) - max(_began(each), start))
            for each in probes
            if each.blind and each.t - _began(each) > STALL_SECONDS
            for start, stop in parts
        )
        text = f"{self.description} could not be probed for {seconds(blind)}"
        return text if blind > STALL_SECONDS else ""

    def _failure(
        self, journal: Journal, what: str, wrong: list[Probe], measured: list[Measurement]
    ) -> Check:
        first, *details = wrong[0].seen.splitlines() or [""]
        could_change = (self.sometimes or self.window == "after") and not self.once
        if could_change and not journal.completed:
            return self.conclude("", (), measured, f"the run ended early: {what}: {first}")
        if not could_change and journal.faults and wrong[0].t < journal.faults[0].start:
            return self.conclude(
                "", (), measured, f"already failing before the first fault: {what}: {first}"
            )
        if wrong[-1].seen != wrong[0].seen:
            details += f"The last probe, at {wrong[-1].t:.3f}s: {wrong[-1].seen}".splitlines()
        violation = Violation(
            wrong[0].t, f"{what}: {first}", details, requests=self._requests(wrong)
        )
        check = self.conclude("", [violation], measured)
        return evolve(
            check, timed=all(reply_to(probe).failure is Failure.TIMEOUT for probe in wrong)
        )

    def _requests(self, probes: Sequence[Probe]) -> Sequence[Op]:
        """The failed probes as requests to a Service, if that is what they are."""
        return ()

    def _missed_faults(self, journal: Journal, probes: Sequence[Probe]) -> bool:
        """Whether the window has a fault, and all probes came before the first."""
        parts = unexcused(journal, intervals(journal, self.window))
        starts = [f.start for f in journal.faults if any(a <= f.start < b for a, b in parts)]
        return bool(starts) and not self.sometimes and probes[-1].t < starts[0]

    def _in_window(self, journal: Journal, probes: Sequence[Probe]) -> list[Probe]:
        """Select the probes that are relevant to the window, in order.

        A good one must lie wholly within it, since it may have seen what was before or after. One
        that was stalled until the window closed counts as failed.
        """
        if self.window == "after":
            parts = intervals(journal, self.window)
            return [each for each in probes if any(a <= each.t < b for a, b in parts)]
        parts = intervals(journal, self.window, strict=True)
        if self.window in ("before", "always") and parts:
            parts = [Interval(0.0, parts[0].stop)]  # the first probe precedes the steps
        allowed = unexcused(journal, [Interval(-math.inf, math.inf)])
        found = []
        for probe in probes:
            began = _began(probe)
            if not any(a <= began and probe.t < b for a, b in allowed):
                continue
            for start, stop in parts:
                waited = stop - max(start, began)
                if start <= probe.t < stop and (start <= began or not probe.ok):
                    found.append(probe)
                elif probe.t >= stop and self._is_stall(waited, probe, probes):
                    seen = f"{NO_ANSWER} for {seconds(waited)}, until the window ended"
                    seen = error_text(seen, Reply(Failure.TIMEOUT))
                    found.append(probe._replace(t=stop, ok=False, seen=seen))
        return found

    def _is_stall(self, waited: float, probe: Probe, probes: Sequence[Probe]) -> bool:
        if waited <= STALL_SECONDS:
            return False
        others = [each for each in probes if each.ok and each is not probe]
        # Under a fault that delays, the latest probes tell what is usual.
        latest = [each for each in others if each.t < probe.t][-1:] or others
        took = [each.t - _began(each) for each in latest]
        return waited > 2 * (median(took) if took else self.usual_seconds)


def _began(probe: Probe) -> float:
    return probe.t if probe.began is None else probe.began
