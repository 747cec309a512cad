"""Shared code for limits on a load, including the exclusion of expected outages."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Collection, Iterator, Sequence

from attrs import evolve, frozen

from k8slite.grammar.fields import DURATION, TEXT, Invalid, option, unknown
from k8slite.lab.checkers.loads import HELD_BACK_REMEDY, Scope, load_subject, loads_named
from k8slite.lab.checkers.windows import (
    WINDOW,
    WINDOW_HELP,
    Expectation,
    Interval,
    Window,
    due_in,
    intervals,
    window_text,
    without,
)
from k8slite.lab.journal import Journal, measures
from k8slite.lab.journal.verdict import Check, Measurement, Result


@frozen(kw_only=True)
class Limit(Expectation):
    """An entry that is measured on the requests of a load. It makes one check for each load."""

    timed = True
    load: str = option(TEXT, "the name or kind of the load to check (default: every load)", "")

    @abstractmethod
    def measure(self, scope: Scope) -> Check:
        """The check for one load."""

    def loads(self, journal: Journal) -> list[str]:
        """The loads that are measured."""
        return loads_named(journal, self.load)

    def main_load(self, journal: Journal) -> str:
        """The load whose check gets the entry's plain name; "" unless there is exactly one load."""
        loads = self.loads(journal)
        return loads[0] if len(loads) == 1 else ""

    def parts(self, journal: Journal, load: str) -> list[Interval]:
        """The times that are measured: the window, without the expected outages of the load."""
        return unexcused(journal, intervals(journal, self.window), load)

    def check(self, journal: Journal) -> Iterator[Check]:
        loads = self.loads(journal)
        if not loads:
            yield self.conclude("", doubt=f"there was no load {self.load}".strip())
        for load in loads:
            check = self._measure_both_ways(Scope(journal, load, self.parts(journal, load)))
            name = check.name if load == self.main_load(journal) else f"{check.name}/{load}"
            yield evolve(check, name=name, subject=load_subject(journal, load))

    def _measure_both_ways(self, scope: Scope) -> Check:
        """Measure a load. A pass that depends on requests that were held back is inconclusive."""
        check = self.measure(scope)
        if check.result is not Result.PASS or not scope.was_held_back:
            return check
        planned = self.measure(scope._replace(planned=True))
        if planned.result is not Result.FAIL:
            return check
        doubt = (
            f"the limit is met only if the {scope.load} requests that the runner held back are "
            "ignored"
        )
        return self.conclude("", (), check.measurements, f"{doubt}: {HELD_BACK_REMEDY}")

    def check_references(self, loads: Collection[str], faults: Collection[str]) -> None:
        if self.load and self.load not in loads:
            raise Invalid(unknown("load", self.load, loads), "load")
        super().check_references(loads, faults)


@frozen(kw_only=True)
class Outage(Limit):
    """Declares an outage as expected: other entries leave its time out."""

    kind = "outage"
    window: Window = option(WINDOW, WINDOW_HELP, "during")
    grace: float = option(DURATION, "how long the outage may continue after its window", 5.0)

    @property
    def is_permanent(self) -> bool:
        """Whether it lasts until the end of the run, so that no recovery is expected."""
        if isinstance(self.window, str):
            return self.window in ("after", "always")
        return not self.window.fault and self.window.stop is None

    def parts(self, journal: Journal, load: str) -> list[Interval]:
        """The whole window, since it is the outage."""
        return intervals(journal, self.window)

    def measure(self, scope: Scope) -> Check:
        where = f"{scope.load}{window_text(self.window)}"
        ops = due_in(scope.ops, scope.parts)
        if not ops:
            return self.conclude("", doubt=f"no request of {where} was due")
        writes = any(op.is_write for op in ops)
        gaps = scope.gaps(lambda op: op.acknowledged if writes else op.outcome == "ok")
        measured = [
            Measurement(
                measures.LONGEST_GAP, max((g.stop - g.start for g in gaps), default=0.0), "seconds"
            ),
            Measurement(measures.ERRORS, sum(op.outcome != "ok" for op in ops) / len(ops), "share"),
        ]
        return self.conclude(f"an outage of {where} is expected", (), measured)


def unexcused(journal: Journal, parts: Sequence[Interval], load: str = "") -> list[Interval]:
    """Subtract from the intervals any outages expected of this load or of all loads."""
    left = list(parts)
    for outage in Outage.entries(journal):
        if not outage.load or load in loads_named(journal, outage.load):
            expected = intervals(journal, outage.window)
            left = without(left, (Interval(a, b + outage.grace) for a, b in expected))
    return left
