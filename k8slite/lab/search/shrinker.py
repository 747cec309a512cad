"""Shrinks a failing schedule although its runs are not repeatable. Pure.

One failure of the same kind accepts a smaller schedule, but one pass proves little. So each control
(see `candidates.py`) is run as often as the rate of failures requires.
"""

from __future__ import annotations

import enum
import math
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

import attrs

from k8slite.lab.journal.verdict import Result
from k8slite.lab.search import candidates
from k8slite.lab.search.point_map import Place
from k8slite.lab.search.schedule import Schedule
from k8slite.lab.search.trials import Trial

__all__ = ["Failure", "Shrinker", "tries_needed"]

CONFIRMATIONS: Final = 5
"""How many runs of the smallest schedule measure how often it fails."""
CONFIRMING_SHARE: Final = 0.35
"""At most this share of the time is kept for them."""
MISS_CHANCE: Final = 0.05
"""How likely a schedule that fails as often as the best one may be to pass all its tries."""
TRIES_MAX: Final = 12
UNCLEAR_MAX: Final = 3
"""A schedule is given up when so many of its runs have shown nothing."""
LATER_SECONDS: Final = 1.5
"""How much later a guess without a result is repeated, so that it meets other file contents."""
REFINING_FAILURES: Final = 2
AIMING_FAILURES: Final = 4
"""How often in a row a simpler schedule, or one with other targets, must fail to be preferred."""
FULL_WAITS_MAX: Final = 2


class Purpose(enum.Enum):
    """Why a schedule is run, in the words of the progress."""

    GUESS = "a try"
    CONTROL = "a control"
    REFINEMENT = "a simpler form"
    FULL_WAIT = "the whole recoveryTimeout"
    RATE = "again"


class Tally(NamedTuple):
    """What the runs of one schedule have shown."""

    failed: int
    passed: int
    unclear: int
    pending: int = 0

    @property
    def begun(self) -> int:
        return sum(self)

    def lacks(self, runs: int) -> bool:
        """Whether another run is needed to get so many with a result."""
        return self.failed + self.passed + self.pending < runs and self.unclear < UNCLEAR_MAX


@attrs.frozen
class Failure:
    """A finding, and how far it is shrunk."""

    first: Trial
    best: Trial
    """The run whose failure made its schedule the smallest."""
    attempts: tuple[Trial, ...] = ()
    """All runs after the first, in order."""
    is_minimal: bool = False
    """Whether each control has passed as often as the rate of failures requires."""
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
        """The runs of the best schedule that were not picked for having failed."""
        start = self.picked_after
        if not start and self.best.schedule != self.first.schedule and self.best in self.attempts:
            start = self.attempts.index(self.best) + 1  # a search of release 1.0 did not note it
        return [each for each in self.attempts[start:] if each.schedule == self.best.schedule]

    def rate(self, schedule: Schedule | None = None) -> tuple[int, int]:
        """The numbers of failed and of all conclusive runs of a schedule, by default the best."""
        if schedule in (None, self.best.schedule):
            tally = self.tally(self.later_runs)
        else:
            tally = self.tally(each for each in self.attempts if each.schedule == schedule)
        return tally.failed, tally.failed + tally.passed

    def runs_of(self, control: Schedule) -> list[Trial]:
        """The runs of a control. For the one without faults, any that was as long will do."""
        if control.faults:
            return [each for each in self.attempts if each.schedule == control]
        empty = (each for each in self.attempts if not each.schedule.faults)
        return [e for e in empty if e.schedule.lead + e.phases.recovery >= control.lead]

    def has_passed(self, control: Schedule) -> bool:
        """Whether a control has passed as often as the rate of failures requires."""
        passed = self.tally(self.runs_of(control)).passed
        return miss_chance(*self.rate(), passed) <= MISS_CHANCE

    @property
    def proof(self) -> Trial | None:
        """A failing run of the best schedule that had all the time to recover."""
        runs = (self.best, *self.later_runs)
        return next((e for e in runs if self.repeats(e) and e.result is Result.FAIL), None)

    def proven(self) -> Failure:
        """The failure as it may be reported: what only short waits have shown is left out."""
        return self if self.proof else Failure(self.first, self.first, self.attempts)


def miss_chance(failed: int, runs: int, passes: int) -> float:
    """How likely so many passes in a row are, for a schedule that fails like one with this record.

    The true rate is unknown, so this is Laplace's rule of succession: five failures in five runs
    still leave a chance of one in seven that the next run passes.
    """
    return math.prod((runs - failed + 1 + each) / (runs + 2 + each) for each in range(passes))


def tries_needed(failed: int, runs: int) -> int:
    """How many passes show that a schedule does not fail like one with this record."""
    enough = (n for n in range(1, TRIES_MAX) if miss_chance(failed, runs, n) <= MISS_CHANCE)
    return next(enough, TRIES_MAX)


@attrs.frozen
class Shrinker:
    """Decides which schedule to run next, and what a run means. Several may run at once."""

    seconds: float
    """The time for all runs."""
    elects: Callable[[str], bool] = lambda group: True
    """Whether a group has a leader."""
    confirmations: int = CONFIRMATIONS
    """With 1, runs are taken to repeat exactly, as those of a simulation do."""
    short_wait: float = 0.0
    """If not 0: for how long the runs that only guide the shrinking wait for a recovery."""
    may_kill: bool = False
    """Whether a kill may be tried in place of a power loss."""
    at_points: Sequence[Schedule] = ()
    """Single crashes at the points of the load, to try in place of a crash at a random time."""
    places: Mapping[Place, float] = attrs.Factory(dict)
    """The known places, as in `PointMap`."""

    def next(self, failure: Failure, pending: Sequence[Schedule], width: int) -> Schedule | None:
        """What to run beside the `pending` schedules, if `width` run at once. None: nothing."""
        chosen = self.choose(failure, pending, width)
        return chosen[1] if chosen else None

    def choose(
        self, failure: Failure, pending: Sequence[Schedule], width: int
    ) -> tuple[Purpose, Schedule] | None:
        """Like `next`, with the reason for the run."""
        is_over = sum(each.elapsed for each in failure.attempts) >= self.seconds
        for purpose, schedule in () if is_over else self._wanted(failure, pending):
            if purpose is Purpose.FULL_WAIT:  # without it, all shrinking would be in vain
                return purpose, attrs.evolve(schedule, short_wait=0.0)
            if self._has_time(failure, purpose, schedule, width):
                return purpose, attrs.evolve(schedule, short_wait=self._wait_for(failure))
        if not pending and self._lacks_proof(failure, pending):
            return Purpose.FULL_WAIT, attrs.evolve(failure.best.schedule, short_wait=0.0)
        return None

    def after(self, failure: Failure, trial: Trial) -> Failure:
        """The failure with one more run, which may become the best."""
        failure = attrs.evolve(failure, attempts=(*failure.attempts, trial))
        if self._was_too_short(failure, failure.best):
            # The application was only slow, so the short waits have led astray.
            sound = (each for each in failure.attempts if not self._was_too_short(failure, each))
            return Failure(failure.first, failure.first, tuple(sound))
        if _is_graver(failure, trial):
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
        """Whether a run gave up sooner than another has needed to recover."""
        return run.is_suspect and run.schedule.short_wait < _slowest_recovery(failure, is_full=True)

    def _wait_for(self, failure: Failure) -> float:
        """For how long the runs that guide the shrinking wait for a recovery; 0: the whole time."""
        if not self.short_wait:
            return 0.0
        seconds = max(self.short_wait, 1.5 * _slowest_recovery(failure, is_full=False))
        # Faults that lose data rarely keep a program down, so waiting longer costs little there.
        is_outage = any(kind.is_about_recovery for kind in failure.first.kinds)
        return seconds if is_outage else 3 * seconds

    # What to run

    def _wanted(
        self, failure: Failure, pending: Sequence[Schedule]
    ) -> Iterator[tuple[Purpose, Schedule]]:
        """The schedules that need another run, the most urgent first."""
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
        """How often each control must pass, supposing that the pending runs of the best fail."""
        failed, runs = failure.rate()
        hoped = pending.count(failure.best.schedule)
        if self.confirmations == 1 or not failed:
            return 1
        return tries_needed(failed + hoped, runs + hoped)

    def _refinements(self, failure: Failure) -> Iterator[tuple[Schedule, int]]:
        """Each schedule that would be preferred to the best, with how often it must fail."""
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
        # A run that recovers is brief, but one that shows nothing may have taken all the time.
        tally = failure.tally(full)
        has_given_up = tally.unclear >= FULL_WAITS_MAX or tally.passed >= CONFIRMATIONS
        return not (failure.proof or is_running or has_given_up)

    def _has_time(self, failure: Failure, purpose: Purpose, schedule: Schedule, width: int) -> bool:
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
        return left > max(usual - saved, 0.0) / 2


def _is_graver(failure: Failure, trial: Trial) -> bool:
    """Whether a run that is no larger violates safety, where the failure was one to recover.

    Damaged files often do either, by chance. Such a run must not count as a pass.
    """
    if trial.result is not Result.FAIL or any(each.is_about_recovery for each in trial.kinds):
        return False
    is_no_larger = candidates.size_of(trial.schedule) <= candidates.size_of(failure.best.schedule)
    return is_no_larger and failure.first.kinds[0].is_about_recovery


def _slowest_recovery(failure: Failure, *, is_full: bool) -> float:
    """The longest recovery among the runs that had one, or among those without a short wait."""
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
    """The guesses whose faults have no run with a result yet, at whatever times."""

    def key(schedule: Schedule) -> object:
        return tuple((each.id, each.moment) for each in schedule.faults)

    runs, running = defaultdict[object, list[Trial]](list), set(map(key, pending))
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
