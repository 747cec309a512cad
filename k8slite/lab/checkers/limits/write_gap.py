"""Checks the longest time without an acknowledged write (`writeGap` in `expect`)."""

from __future__ import annotations

import math
from bisect import bisect_left
from collections.abc import Sequence
from operator import itemgetter

from attrs import evolve, frozen

from k8slite.grammar.fields import POSITIVE_DURATION, option
from k8slite.lab.checkers.changes import register_loads
from k8slite.lab.checkers.limits.limit import Limit
from k8slite.lab.checkers.loads import HELD_BACK_REMEDY, Scope, load_subject, loads_named, succeeded
from k8slite.lab.checkers.windows import Interval, due_in, window_text
from k8slite.lab.journal import Journal, Op, measures
from k8slite.lab.journal.verdict import Check, Measurement, Subject, Violation, seconds


@frozen(kw_only=True)
class WriteGap(Limit):
    """Limits the longest time without an acknowledged write."""

    kind = "writeGap"
    short = "max"
    longest: float = option(
        POSITIVE_DURATION, "the maximum time without an acknowledged write", key="max"
    )

    def loads(self, journal: Journal) -> list[str]:
        """The loads that are measured: by default all but the `http` loads, which only read."""
        readers = [] if self.load else loads_named(journal, "http")
        return [load for load in super().loads(journal) if load not in readers]

    def main_load(self, journal: Journal) -> str:
        ours = [load for load in register_loads(journal) if load in self.loads(journal)]
        return ours[0] if len(ours) == 1 else super().main_load(journal)

    def measure(self, scope: Scope) -> Check:
        where = f"{scope.load}{window_text(self.window)}"
        writes = [op for op in scope.ops if op.kind != "get"]
        gaps = list(scope.gaps(succeeded)) if writes else []
        if not gaps:
            return self.conclude("", doubt=f"no write of {where} was due")
        longest = max(gaps, key=lambda gap: gap.stop - gap.start)
        found = []
        doubt = ""
        held_back = scope.held_back()
        is_timed = True
        if not any(a <= op.end < b for a, b in scope.parts for op in writes if succeeded(op)):
            doubt = f"no write of {where} was acknowledged, but that time is within the limit"
        for gap in gaps:
            if gap.stop - gap.start <= self.longest:
                continue
            without = (
                f"no write of {scope.load} was acknowledged for {seconds(gap.stop - gap.start)}"
            )
            excess = gap.stop - gap.start - self.longest
            if any(a <= gap.start <= b and b - a >= excess for a, b in held_back):
                doubt = f"{without}, but the runner held requests back: {HELD_BACK_REMEDY}"
                continue
            if _waited(writes, gap) > self.longest:
                text = f"{without}, from {gap.start:.2f}s"
                waiting = due_in(writes, [gap])
                found.append(Violation(gap.start + self.longest, text, requests=waiting))
                is_timed = not self._was_refused(scope, gap)
                break
            doubt = f"{without}, but too few were due to show a gap; raise the rate"
        length = longest.stop - longest.start
        ended = _has_ended(writes, longest)
        measured = [Measurement(measures.LONGEST_GAP, length, "seconds", self.longest, ended=ended)]
        claim, remark = f"writes of {where} kept succeeding", f"on the load {scope.load}"
        return evolve(self.conclude(claim, found, measured, doubt, remark), timed=is_timed)

    def _was_refused(self, scope: Scope, gap: Interval) -> bool:
        """Whether the application returned only prompt errors for longer than the limit.

        Such a gap is not caused by slowness.
        """
        ops = due_in(scope.ops, [gap])
        prompt = [op for op in ops if op.outcome == "fail" and op.end - op.t < self.longest]
        is_long = 2 * len(prompt) > len(ops) and prompt[-1].t - prompt[0].t > self.longest
        return is_long and load_subject(scope.journal, scope.load) is Subject.APPLICATION


def _has_ended(writes: Sequence[Op], gap: Interval) -> bool:
    """Return whether a write succeeded after the gap began, or none was attempted."""
    later = [op for op in writes if op.end > gap.start]
    return not later or any(op.outcome == "ok" for op in later)


def _waited(writes: Sequence[Op], gap: Interval) -> float:
    """The seconds of a gap in which a write was due. Rejected writes show that the store worked."""
    first = bisect_left(writes, gap.start, key=itemgetter(0))
    earlier = writes[max(0, first - 1) : first]
    if any(op.end > gap.start for op in earlier):
        first -= 1
    wanted = due_in(writes[first:], [Interval(-math.inf, gap.stop)])
    since = next((op.t for op in wanted if not op.rejected or op.end >= gap.stop), gap.stop)
    return gap.stop - max(since, gap.start)
