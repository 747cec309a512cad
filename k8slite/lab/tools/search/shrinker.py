"""Shrinks a failing schedule whose runs are not deterministic. Pure.

One failure is enough to accept a smaller schedule, but one pass proves little. So controls are
repeated until their passes are unlikely to be luck. The package docstring explains the steps, and
`candidates.py` builds the schedules.
"""

from __future__ import annotations

import enum
import math
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

import attrs

from k8slite.lab.journal.verdict import Result
from k8slite.lab.tools.search import candidates
from k8slite.lab.tools.search.point_map import Site
from k8slite.lab.tools.search.schedule import Schedule
from k8slite.lab.tools.search.trial_stats import RECOVERY_MARGIN
from k8slite.lab.tools.search.trials import Trial

CONFIRMATIONS: Final = 5
"""The number of runs that measure the failure rate of the smallest schedule."""
CONFIRMING_SHARE: Final = 0.35
"""The largest fraction of the time budget that is reserved for measuring the failure rate."""
MISS_CHANCE: Final = 0.05
"""The accepted probability that a control passes all its runs by luck."""
TRIES_MAX: Final = 12
UNCLEAR_MAX: Final = 3
"""A schedule is abandoned after this many inconclusive runs."""
LATER_SECONDS: Final = 1.5
"""An inconclusive guess is retried this much later, so that the files' contents differ."""
REFINING_FAILURES: Final = 2
"""The consecutive failures needed to accept a simpler form of the same faults."""
AIMING_FAILURES: Final = 4
"""The consecutive failures needed to accept the same faults with different targets."""
FULL_WAITS_MAX: Final = 2
SAFETY_WAIT_FACTOR: Final = 3
"""How much longer the short recovery timeout is while a safety violation is being shrunk."""


class Purpose(enum.Enum):
    """The reason for a shrinking run. The values appear in progress lines."""

    GUESS = "a shorter schedule"
    CONTROL = "a control run"
    REFINEMENT = "a simpler schedule"
    FULL_WAIT = "a full-timeout run"
    RATE = "a rerun"


class Tally(NamedTuple):
    """The number of runs of one schedule, by result."""

    failed: int
    passed: int
    unclear: int
    pending: int = 0

    @property
    def begun(self) -> int:
        return sum(self)

    def lacks(self, runs: int) -> bool:
        """Whether another run must be started to get this many conclusive results."""
        return self.failed + self.passed + self.pending < runs and self.unclear < UNCLEAR_MAX


@attrs.frozen
class Failure:
    """A failing trial, and the progress of shrinking it."""

    first: Trial
    best: Trial
    """The failing run of the smallest schedule so far."""
    attempts: tuple[Trial, ...] = ()
    """All runs after the first, in order."""
    is_minimal: bool = False
    """Whether the controls have confirmed that every fault is needed."""
    picked_after: int = 0
    """How many of the attempts had ended when `best` was picked."""

    def repeats(self, trial: Trial) -> bool:
        """Whether a run has the same kind of violation."""
        return self.first.kinds[0] in trial.kinds

    def tally(self, runs: Iterable[Trial], pending: int = 0) -> Tally:
        runs = list(runs)
        failed = sum(map(self.repeats, runs))
        clear = [each for each in runs if self.repeats(each) or each.has_answer]
        return Tally(failed, len(clear) - failed, len(runs) - len(clear), pending)

    @property
    def later_runs(self) -> list[Trial]:
        """The runs of the best schedule since it was picked, which are an unbiased sample."""
        start = self.picked_after
        if not start and self.best.schedule != self.first.schedule and self.best in self.attempts:
            start = self.attempts.index(self.best) + 1  # a search of release 1.0 did not note it
        return [each for each in self.attempts[start:] if each.schedule == self.best.schedule]

    def rate(self, schedule: Schedule | None = None) -> tuple[int, int]:
        """Return (failed runs, conclusive runs) for a schedule, by default the best."""
        if schedule in (None, self.best.schedule):
            tally = self.tally(self.later_runs)
        else:
            tally = self.tally(each for each in self.attempts if each.schedule == schedule)
        return tally.failed, tally.failed + tally.passed

    def runs_of(self, control: Schedule) -> list[Trial]:
        """List a control's runs. If it has no faults, any long enough fault-free run counts."""
        if control.faults:
            return [each for each in self.attempts if each.schedule == control]
        empty = (each for each in self.attempts if not each.schedule.faults)
        return [e for e in empty if e.schedule.lead + e.phases.recovery >= control.lead]

    def has_passed(self, control: Schedule) -> bool:
        """Whether a control has passed so often that luck is an unlikely explanation."""
        passed = self.tally(self.runs_of(control)).passed
        return miss_chance(*self.rate(), passed) <= MISS_CHANCE

    @property
    def proof(self) -> Trial | None:
        """A failing run of the best schedule that does not rely on a shortened timeout."""
        runs = (self.best, *self.later_runs)
        return next((e for e in runs if self.repeats(e) and e.result is Result.FAIL), None)

    def proven(self) -> Failure:
        """Return the failure to report: the shrunk one if it has a `proof`, else the original."""
        return self if self.proof else Failure(self.first, self.first, self.attempts)


def miss_chance(failed: int, runs: int, passes: int) -> float:
    """Return the probability of `passes` passes in a row, after `failed` failures in `runs`.

    The true failure rate is unknown. By Laplace's rule of succession, after p passes in n runs the
    next run passes with probability (p + 1) / (n + 2). So five failures in five runs still leave a
    chance of 1 in 7. Each further pass adds one to both p and n.
    """
    return math.prod((runs - failed + 1 + each) / (runs + 2 + each) for each in range(passes))


def tries_needed(failed: int, runs: int) -> int:
    """Return how many passes a control needs, after `failed` failures in `runs` runs."""
    enough = (n for n in range(1, TRIES_MAX) if miss_chance(failed, runs, n) <= MISS_CHANCE)
    return next(enough, TRIES_MAX)


@attrs.frozen
class Shrinker:
    """Chooses the next shrinking run, and interprets its result. Runs may overlap."""

    seconds: float
    """The time budget for all runs."""
    elects: Callable[[str], bool] = lambda group: True
    """Whether a group has a leader."""
    confirmations: int = CONFIRMATIONS
    """The runs that measure the failure rate. 1 means deterministic, as in a simulation."""
    short_wait: float = 0.0
    """If nonzero, the shortened recovery timeout for exploratory runs."""
    may_kill: bool = False
    """Whether a kill may be tried in place of a power loss."""
    at_points: Sequence[Schedule] = ()
    """Single crashes at the points of the load, to try in place of a crash at a random time."""
    places: Mapping[Site, float] = attrs.Factory(dict)
    """The known injection sites, as in `PointMap.sites`."""

    def next(self, failure: Failure, pending: Sequence[Schedule], width: int) -> Schedule | None:
        """Return a schedule to run besides the `pending` ones on `width` workers, or None."""
        chosen = self.choose(failure, pending, width)
        return chosen[1] if chosen else None

    def choose(
        self, failure: Failure, pending: Sequence[Schedule], width: int
    ) -> tuple[Purpose, Schedule] | None:
        """Like `next`, with the reason for the run."""
        is_over = sum(each.elapsed for each in failure.attempts) >= self.seconds
        for purpose, schedule in () if is_over else self._wanted(failure, pending):
            if purpose is Purpose.FULL_WAIT:  # the shrunk schedule cannot be reported without it
                return purpose, attrs.evolve(schedule, short_wait=0.0)
            if self._has_time(failure, purpose, schedule, width):
                return purpose, attrs.evolve(schedule, short_wait=self._wait_for(failure))
        if not pending and self._lacks_proof(failure, pending):
            return Purpose.FULL_WAIT, attrs.evolve(failure.best.schedule, short_wait=0.0)
        return None

    def after(self, failure: Failure, trial: Trial) -> Failure:
        """Return the failure updated with a finished run, which may become the new best."""
        failure = attrs.evolve(failure, attempts=(*failure.attempts, trial))
        if self._was_too_short(failure, failure.best):
            # The application was only slow, so discard what the short timeouts suggested.
            sound = (each for each in failure.attempts if not self._was_too_short(failure, each))
            return Failure(failure.first, failure.first, tuple(sound))
        if _is_more_severe(failure, trial):
            first = attrs.evolve(trial, use=failure.first.use)
            failure = Failure(first, trial, failure.attempts, picked_after=len(failure.attempts))
        elif self._is_better(failure, trial):
            failure = attrs.evolve(failure, best=trial, picked_after=len(failure.attempts))
        return attrs.evolve(failure, is_minimal=self._is_minimal(failure))

    # What a run means

    def _is_better(self, failure: Failure, trial: Trial) -> bool:
        if not failure.repeats(trial) or self._was_too_short(failure, trial):
            return False
        if candidates.size_of(trial.schedule) < candidates.size_of(failure.best.schedule):
            return True
        needed = next((n for each, n in self._refinements(failure) if each == trial.schedule), None)
        failed, runs = failure.rate(trial.schedule)
        return needed is not None and failed == runs >= needed

    def _is_minimal(self, failure: Failure) -> bool:
        controls = candidates.controls(failure.best)
        if self.confirmations == 1:
            return all(failure.tally(failure.runs_of(each)).passed for each in controls)
        return all(map(failure.has_passed, controls))

    def _was_too_short(self, failure: Failure, run: Trial) -> bool:
        """Whether a run's shortened timeout was less than another run needed to recover."""
        return run.is_suspect and run.schedule.short_wait < _slowest_recovery(failure, is_full=True)

    def _wait_for(self, failure: Failure) -> float:
        """Return the recovery timeout for exploratory runs, or 0 for the full timeout."""
        if not self.short_wait:
            return 0.0
        seconds = max(self.short_wait, RECOVERY_MARGIN * _slowest_recovery(failure, is_full=False))
        # Faults that lose data rarely keep a program down, so waiting longer costs little there.
        is_outage = any(kind.is_about_recovery for kind in failure.first.kinds)
        return seconds if is_outage else SAFETY_WAIT_FACTOR * seconds

    # What to run

    def _wanted(
        self, failure: Failure, pending: Sequence[Schedule]
    ) -> Iterator[tuple[Purpose, Schedule]]:
        """Yield the schedules that need another run, most urgent first."""
        best = failure.best.schedule
        for each in _untried_guesses(failure, pending, self.at_points):
            yield Purpose.GUESS if each.faults else Purpose.CONTROL, each
        for each in _open_controls(failure, pending, passes=1):
            yield Purpose.CONTROL, each
        for each in self._open_refinements(failure, pending):
            yield Purpose.REFINEMENT, each
        if all(each == best for each in pending) and self._lacks_proof(failure, pending):
            yield Purpose.FULL_WAIT, best
        if failure.tally(failure.later_runs, pending.count(best)).lacks(self.confirmations):
            yield Purpose.RATE, best
        for passes in range(2, self._passes_wanted(failure, pending) + 1):
            for each in _open_controls(failure, pending, passes):
                yield Purpose.CONTROL, each

    def _passes_wanted(self, failure: Failure, pending: Sequence[Schedule]) -> int:
        """Return the passes needed per control, if the best schedule's pending runs all fail."""
        failed, runs = failure.rate()
        hoped = pending.count(failure.best.schedule)
        if self.confirmations == 1 or not failed:
            return 1
        return tries_needed(failed + hoped, runs + hoped)

    def _refinements(self, failure: Failure) -> Iterator[tuple[Schedule, int]]:
        """Yield each schedule that could replace the best, with the failures that it needs."""
        best = failure.best
        for each in candidates.refinements(best, self.elects, self.may_kill, self.places):
            yield each, min(REFINING_FAILURES, self.confirmations)
        failed, runs = failure.rate()
        if failed < runs:  # the failure may need a certain pod instead of a role, or the reverse
            aims = candidates.by_role(best.schedule), candidates.by_name(best)
            for each in (*aims, candidates.at_each_leader(best.schedule)):
                if each != best.schedule:
                    yield each, min(AIMING_FAILURES, self.confirmations)
        if failed < runs and len(best.schedule.faults) == 1:
            for each in candidates.pinpointed(best.schedule.faults[0], self.at_points):
                yield each, min(REFINING_FAILURES, self.confirmations)

    def _open_refinements(
        self, failure: Failure, pending: Sequence[Schedule]
    ) -> Iterator[Schedule]:
        for each, _ in self._refinements(failure):
            tally = failure.tally(failure.runs_of(each), pending.count(each))
            if tally.failed == tally.begun:  # one at a time, until the first does not fail
                yield each

    def _lacks_proof(self, failure: Failure, pending: Sequence[Schedule]) -> bool:
        is_running = any(e == failure.best.schedule and not e.short_wait for e in pending)
        full = [each for each in failure.later_runs if not each.schedule.short_wait]
        # Passing runs are quick, but each inconclusive run may take the full timeout.
        tally = failure.tally(full)
        has_given_up = tally.unclear >= FULL_WAITS_MAX or tally.passed >= CONFIRMATIONS
        return not (failure.proof or is_running or has_given_up)

    def _has_time(self, failure: Failure, purpose: Purpose, schedule: Schedule, width: int) -> bool:
        """Whether at least half of a run's expected duration fits into the remaining budget.

        Time for measuring the failure rate is set aside first.
        """
        best = failure.best
        if best.schedule.faults and not (schedule.faults or failure.runs_of(schedule)):
            return True  # no cause may be named without this control
        left = self.seconds - sum(each.elapsed for each in failure.attempts)
        usual = best.seconds
        if wait := self._wait_for(failure):
            usual = min(usual, best.phases.steps + 2 * wait)
        if purpose is not Purpose.RATE and schedule.faults:
            rounds = math.ceil(max(0, self.confirmations - failure.rate()[1]) / width)
            if purpose is Purpose.REFINEMENT:  # its rate would have to be measured anew
                rounds = math.ceil(self.confirmations / width)
            left -= min(rounds * usual, CONFIRMING_SHARE * self.seconds)
        saved = best.schedule.seconds - schedule.seconds
        if purpose is Purpose.GUESS:  # it also saves the waits for the faults that it lacks
            share = 1 - len(schedule.faults) / len(best.schedule.faults)
            saved = max(saved, share * best.phases.steps)
        expected = max(usual - saved, 0.0)
        return left > expected / 2


def _is_more_severe(failure: Failure, trial: Trial) -> bool:
    """Whether a run that is no larger violates safety, while the failure was only an outage.

    Damaged files can cause either, by chance. Such a run must not count as a pass.
    """
    if trial.result is not Result.FAIL or any(each.is_about_recovery for each in trial.kinds):
        return False
    is_no_larger = candidates.size_of(trial.schedule) <= candidates.size_of(failure.best.schedule)
    return is_no_larger and failure.first.kinds[0].is_about_recovery


def _slowest_recovery(failure: Failure, *, is_full: bool) -> float:
    """Return the longest observed recovery. With `is_full`, only full-timeout runs count."""
    recovered = [
        run
        for run in (failure.first, *failure.attempts)
        if run.result in (Result.PASS, Result.FAIL)
        if not any(kind.is_about_recovery for kind in run.kinds)
    ]
    if is_full:
        recovered = [each for each in recovered if not each.schedule.short_wait]
    return max((each.recovery_seconds for each in recovered), default=0.0)


def _untried_guesses(
    failure: Failure, pending: Sequence[Schedule], at_points: Sequence[Schedule]
) -> Iterator[Schedule]:
    """Yield the guesses whose set of faults has no conclusive run yet, regardless of timing."""

    def key(schedule: Schedule) -> object:
        return tuple((each.id, each.moment) for each in schedule.faults)

    runs = defaultdict[object, list[Trial]](list)
    running = set(map(key, pending))
    for run in failure.attempts:
        runs[key(run.schedule)].append(run)
    for each in candidates.guesses(failure.best, at_points):
        tally = failure.tally(runs[key(each)])
        if key(each) not in running and tally.begun == tally.unclear < UNCLEAR_MAX:
            yield attrs.evolve(each, lead=each.lead + tally.unclear * LATER_SECONDS)


def _open_controls(
    failure: Failure, pending: Sequence[Schedule], passes: int
) -> Iterator[Schedule]:
    for each in candidates.controls(failure.best):
        running = [e for e in pending if e.faults == each.faults and e.lead >= each.lead]
        if failure.tally(failure.runs_of(each), len(running)).lacks(passes):
            yield each
