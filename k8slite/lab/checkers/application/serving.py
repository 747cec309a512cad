"""Checks that each load succeeds again after healing, and tells its errors."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from attrs import evolve

from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.limits.limit import Outage
from k8slite.lab.checkers.loads import Scope, errors_text, load_subject, loads_named, op_text
from k8slite.lab.journal import Health, Journal, LoadStarted, Op
from k8slite.lab.journal.verdict import Check, Measurement, Result, Violation

STREAK_MAX: Final = 10
STREAK_SECONDS: Final = 3.0


def streak_of(rate: float) -> int:
    """How many requests of a load must succeed in a row to show that it works."""
    return max(1, min(STREAK_MAX, int(rate * STREAK_SECONDS)))


def _works(succeeded: Sequence[bool], streak: int) -> bool:
    """Whether enough requests succeeded in a row, and the last ones did not all fail."""
    return bytes([True] * streak) in bytes(succeeded) and any(succeeded[-streak:])


class Serving(Checker):
    kind = "serving"
    always = True
    timed = True

    def check(self, journal: Journal) -> Iterator[Check]:
        for load in journal.of(LoadStarted):
            ops = Scope(journal, load.load, ()).ops
            if ops:  # the check of the run's load tells of one that sent nothing
                yield evolve(
                    self._check_load(journal, load, ops),
                    name=f"{self.kind}/{load.load}",
                    subject=load_subject(journal, load.load),
                    remark=errors_text(ops),
                )

    def _check_load(self, journal: Journal, load: LoadStarted, ops: Sequence[Op]) -> Check:
        permanent = (each for each in Outage.entries(journal) if each.is_permanent)
        if any(load.load in loads_named(journal, each.load) for each in permanent):
            return self.skip("an outage until the end is expected")
        recovery = journal.phase("recovery")
        if recovery is None:
            return self.skip("the run ended before healing")
        healed = max((span.end for span in journal.faults), default=recovery - STREAK_SECONDS)
        after = [op for op in ops if op.t >= recovery] or [op for op in ops if op.t >= healed]
        measured = [Measurement("requests", len(ops))]
        if not after:
            return self.conclude(
                "", (), measured, "no request was due after healing; raise the rate"
            )
        good = [op.outcome == "ok" for op in after]
        # Journals of earlier releases end soon after the first success.
        if _works(good, streak_of(load.rate)) or (good[-1] and good == sorted(good)):
            return self.conclude(f"{load.load} succeeds again after healing", (), measured)
        failed = [op for op in after if op.outcome != "ok"]
        first = ops.index(failed[0])
        while first and ops[first - 1].outcome != "ok":  # the outage may be older than the healing
            first -= 1
        count = f"{len(failed):,} of {len(after):,} requests"
        text = f"{count} failed after healing: {failed[-1].error or failed[-1].outcome}"
        violation = Violation(ops[first].end, text, [op_text(ops[first])])
        check = self.conclude("", [violation], measured)
        if not journal.completed or any(each.problems for each in journal.of(Health)[-1:]):
            why = f"{text}; but the cluster itself had not recovered"
            return evolve(check, result=Result.INCONCLUSIVE, text=why, violation=None)
        return check
