"""Shrinks a failing schedule although its runs are not repeatable. Pure.

One failure of the same kind accepts a smaller schedule, but one pass proves little. So a schedule
is tried again as often as the rate of failures requires.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from typing import Final

import attrs

from k8slite.lab.journal.verdict import Result
from k8slite.lab.search.schedule import SHAPES, PlannedFault, Schedule
from k8slite.lab.search.trials import Trial
from k8slite.lab.worlds.simulation.shrinking import removals

__all__ = ["Failure", "Shrinker", "tries_needed"]

CONFIRMATIONS: Final = 5
"""How many runs of the smallest schedule measure how often it fails."""
CONFIRMING_SHARE: Final = 0.35
"""At most this share of the time is kept for them."""
MISS_CHANCE: Final = 0.05
"""How likely a schedule that fails as often as the best one may be to pass all its tries."""
TRIES_MAX: Final = 12
NARROWER: Final = {
    "all": ("leader", "any"),
    "majority": ("follower", "any"),
    "followers": ("follower",),
    "minority": ("leader", "any"),
    **dict.fromkeys(SHAPES, ("leader", "any")),
}
"""For a role, the single member in its place: with a rule for the leader, and without."""


@attrs.frozen
class Failure:
    """A finding, and how far it is shrunk."""

    first: Trial
    best: Trial
    """The latest failing run of the smallest schedule."""
    attempts: tuple[Trial, ...] = ()
    """All runs after the first, in order."""
    is_minimal: bool = False
    """Whether each smaller schedule has passed as often as the rate of failures requires."""

    def repeats(self, trial: Trial) -> bool:
        """Whether a run has the same kind of violation."""
        return self.first.kinds[0] in trial.kinds

    def rate(self, schedule: Schedule | None = None) -> tuple[int, int]:
        """The numbers of failed and of all conclusive runs of a schedule, by default the best."""
        wanted = schedule or self.best.schedule
        runs = [each for each in (self.first, *self.attempts) if each.schedule == wanted]
        runs = [each for each in runs if each.result in (Result.PASS, Result.FAIL)]
        return sum(map(self.repeats, runs)), len(runs)


def tries_needed(failed: int, runs: int) -> int:
    """How many passes show that a schedule does not fail like one with this record."""
    if failed == runs:
        return 1
    return min(TRIES_MAX, math.ceil(math.log(MISS_CHANCE) / math.log(1 - failed / runs)))


@attrs.frozen
class Shrinker:
    """Decides which schedule to run next, and what a run means. Several may run at once."""

    seconds: float
    """The time for all runs."""
    elects: Callable[[str], bool] = lambda group: True
    """Whether a group has a leader."""
    confirmations: int = CONFIRMATIONS

    def next(self, failure: Failure, pending: Sequence[Schedule], width: int) -> Schedule | None:
        """What to run beside the `pending` schedules, if `width` run at once. None: nothing."""
        best = failure.best
        left = self.seconds - sum(each.elapsed for each in failure.attempts)
        rounds = math.ceil((self.confirmations - 1) / width)
        reserve = min(rounds * best.seconds, CONFIRMING_SHARE * self.seconds)
        for schedule in self._wanted(failure, pending):
            saved = best.schedule.seconds - schedule.seconds
            if left - reserve * (schedule != best.schedule) > max(best.seconds - saved, 0.0) / 2:
                return schedule
        return None

    def after(self, failure: Failure, trial: Trial) -> Failure:
        """The failure with one more run, which becomes the best if it fails and is no larger."""
        failure = attrs.evolve(failure, attempts=(*failure.attempts, trial))
        new, old = trial.schedule, failure.best.schedule
        # Shorter times are a comfort, and must not cost the failure its reliability.
        is_reliable = new == _shortened(old) and failure.rate(new) == (self._twice,) * 2
        if failure.repeats(trial) and (new == old or _size(new) < _size(old) or is_reliable):
            failure = attrs.evolve(failure, best=trial)
        is_known = failure.rate()[1] >= self.confirmations
        needed, tries = tries_needed(*failure.rate()), _tries(failure)
        is_minimal = all(tries(each) >= needed for each in self._smaller(failure))
        return attrs.evolve(failure, is_minimal=is_known and is_minimal)

    @property
    def _twice(self) -> int:
        return min(2, self.confirmations)

    def _wanted(self, failure: Failure, pending: Sequence[Schedule]) -> Iterator[Schedule]:
        """The schedules that need another run, the most urgent first."""
        best, smaller = failure.best.schedule, list(self._smaller(failure))
        ended, begun = _tries(failure), _tries(failure, pending)

        def runs_of(schedule: Schedule) -> int:
            known = (each.schedule for each in (failure.first, *failure.attempts))
            return [*known, *pending].count(schedule)

        yield from (each for each in smaller if not begun(each))
        if (shorter := _shortened(best)) and all(map(ended, smaller)):
            failed, runs = failure.rate(shorter)
            yield from [shorter] * (failed == runs and runs_of(shorter) < self._twice)
        runs = runs_of(best)
        unclear = runs - pending.count(best) - failure.rate()[1]
        yield from [best] * (runs < self.confirmations + min(unclear, self.confirmations))
        for tries in range(1, tries_needed(*failure.rate()) + 1):
            yield from (each for each in smaller if begun(each) < tries)

    def _smaller(self, failure: Failure) -> Iterator[Schedule]:
        """Schedules with fewer faults or narrower targets, the most promising first."""
        best = failure.best
        schedule, ids = best.schedule, [each.id for each in best.schedule.faults]
        if idle := [i for i, seen in zip(ids, best.seen, strict=False) if not seen.took_effect]:
            yield schedule.without(idle)
        # A violation is mostly dated to the fault that caused it, or to just before.
        near = next((n for n, seen in enumerate(best.seen) if seen.end >= best.at), len(ids) - 1)
        for first, last in ((near, near), (near - 1, near + 1), (near - 3, near + 2)):
            if others := [i for n, i in enumerate(ids) if not first <= n <= last]:
                yield schedule.without(others)
        for span in removals(len(ids)):
            # The search began with a run without faults, so that comes last.
            if len(span) < len(ids) or len(ids) == 1:
                yield schedule.without(ids[span.start : span.stop])
        if len(ids) > 1:
            yield schedule.without(ids[:1], keep_lead=True)
        sizes = dict(failure.first.pods)
        for fault in schedule.faults:
            if fault.aim in NARROWER and sizes.get(fault.group) != 1:
                role = NARROWER[fault.role][0 if self.elects(fault.group) else -1]
                yield _with_role(schedule, fault, role)


def _size(schedule: Schedule) -> tuple[int, int]:
    """The number of faults, and of those that hit several members."""
    return len(schedule.faults), sum(each.aim in NARROWER for each in schedule.faults)


def _tries(failure: Failure, pending: Sequence[Schedule] = ()) -> Callable[[Schedule], float]:
    """A function that counts how often the faults of a schedule were run, whatever their times.

    A run that showed nothing counts half, so that it is repeated, but not for ever.
    """

    def key(schedule: Schedule) -> object:
        is_late = schedule.lead > failure.first.schedule.lead
        return is_late, *((fault.id, fault.role) for fault in schedule.faults)

    counts = defaultdict[object, float](float)
    for trial in failure.attempts:
        counts[key(trial.schedule)] += 1 if trial.result in (Result.PASS, Result.FAIL) else 0.5
    for schedule in pending:
        counts[key(schedule)] += 1
    return lambda schedule: counts[key(schedule)]


def _with_role(schedule: Schedule, fault: PlannedFault, role: str) -> Schedule:
    faults = (
        attrs.evolve(each, role=role) if fault.id in (each.id, each.same_as) else each
        for each in schedule.faults
    )
    return Schedule(schedule.lead, tuple(faults))


def _shortened(schedule: Schedule) -> Schedule | None:
    """The schedule with half of each time that is over a second; None if that saves little."""

    def half(seconds: float) -> float:
        return round((seconds + 1) / 2, 1) if seconds > 1 else seconds

    faults = (attrs.evolve(f, hold=half(f.hold), gap=half(f.gap)) for f in schedule.faults)
    shorter = Schedule(half(schedule.lead), tuple(faults)).without(())
    return shorter if schedule.faults and schedule.seconds - shorter.seconds >= 1.5 else None
