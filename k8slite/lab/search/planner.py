"""Decides what the next trial is for, and shares the time among the sorts of schedules. Pure."""

from __future__ import annotations

import enum
import random
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from functools import cached_property, partial
from typing import Final, NamedTuple

import attrs

from k8slite.lab.search import point_schedules, task_schedules
from k8slite.lab.search.findings import is_known
from k8slite.lab.search.generator import LENGTHS, Experience, Group, Space, generate
from k8slite.lab.search.planned import CONTROL_GROUPS, PlannedFault
from k8slite.lab.search.point_map import EVERYTHING, PointMap
from k8slite.lab.search.ranking import Attempt, attempts
from k8slite.lab.search.schedule import Schedule
from k8slite.lab.search.scope import Scope
from k8slite.lab.search.shrinker import Failure
from k8slite.lab.search.surveys import Due, open_surveys, untraced
from k8slite.lab.search.trials import Trial
from k8slite.lab.search.weights import WEIGHTS

TRIES_MAX: Final = 2
"""How often a survey, or a task alone, is tried if it comes to nothing."""
SETUP_SECONDS: Final = 15.0
"""What a trial that is still running is taken to need besides its schedule."""


class Sort(enum.Enum):
    """The sorts of schedules."""

    TIMES = enum.auto()
    POINTS = enum.auto()
    TASKS = enum.auto()
    SURVEY = enum.auto()

    @classmethod
    def of(cls, schedule: Schedule) -> Sort:
        faults = schedule.faults
        if faults and faults[0].moment:
            return cls.POINTS if faults[0].point else cls.SURVEY
        return cls.TASKS if any(each.task for each in faults) else cls.TIMES


class _Offer(NamedTuple):
    sort: Sort
    share: float
    make: Callable[[random.Random], Schedule]


@attrs.define(slots=False)
class Planner:
    """The view of a search at the moment when a worker is free."""

    space: Space
    experience: Experience
    done: Sequence[Trial]
    pending: Sequence[Schedule]
    failures: Sequence[Failure] = ()
    shard: tuple[int, int] = (1, 1)
    repeated: Sequence[PlannedFault] = ()
    """The faults that have brought about one of the failures once more."""
    scope: Scope = EVERYTHING

    def next(self, rng: random.Random) -> Schedule | None:
        """The schedule of the next trial; None if nothing can be tried now."""
        if suspect := next(self._unsettled_suspects(), None):
            return attrs.evolve(suspect.schedule, short_wait=0.0)
        sorts = [Sort.of(each) for each in self._schedules if each.faults]
        # After the first two, surveys take turns with trials, so that faults need not wait for all.
        if 2 * sorts.count(Sort.SURVEY) > len(sorts) + 1:
            schedule = self._by_shares(rng) or self.first_look(rng)
        else:
            schedule = self.first_look(rng) or self._by_shares(rng)
        if schedule and any(each.first.kinds[0].is_about_recovery for each in self.failures):
            # Neighbouring points tend to fail alike, and each would take the whole timeout.
            return attrs.evolve(schedule, short_wait=self.experience.short_wait)
        return schedule

    def first_look(self, rng: random.Random) -> Schedule | None:
        """A run that others build on: a survey, or a task of the user alone."""
        # A search that needs the long survey anyway had better not wait for it at its end.
        due = Due.AFTER_LIKELY_FAULTS if self.scope.until_covered else Due.AT_ONCE
        for group in self._groups:
            if survey := self._survey(group, due):
                return survey
            for task in () if self.scope.until_covered else group.tasks:
                if self._is_new(group, task):
                    return task_schedules.alone(group, task, self.experience.settle_seconds, rng)
        return None

    def _by_shares(self, rng: random.Random) -> Schedule | None:
        used = defaultdict[Sort, float](float)
        for trial in (each for each in self.done if each.schedule.faults):
            used[Sort.of(trial.schedule)] += trial.seconds
        for schedule in self.pending:
            used[Sort.of(schedule)] += SETUP_SECONDS + schedule.seconds

        def turn(offer: _Offer) -> float:
            return (used[offer.sort] + SETUP_SECONDS) / offer.share

        offers = list(self._offers(rng))
        random.Random(len(self.done)).shuffle(offers)  # so that applications take turns
        offers.sort(key=turn)
        has_times = any(Sort.of(each) is Sort.TIMES for each in self.pending)
        is_early = self.experience.trials < len(LENGTHS) and not self.scope.until_covered
        if self.pending and not has_times and is_early:
            # The first of these find the plainest bugs, so they always have a worker.
            offers.sort(key=lambda offer: offer.sort is not Sort.TIMES)
        schedules = (offer.make(rng) for offer in offers)
        return next((each for each in schedules if each.faults), None)

    def _offers(self, rng: random.Random) -> Iterator[_Offer]:
        space = attrs.evolve(self.space, groups=tuple(self._groups))
        others = [each for each in self.pending if each.faults and Sort.of(each) is Sort.TIMES]
        if not self.scope.until_covered or self.experience.trials + len(others) < len(LENGTHS):
            make = partial(generate, space, self.experience, pending=others)
            factor = WEIGHTS.routine if self.scope.until_covered else 1.0
            yield _Offer(Sort.TIMES, WEIGHTS.random_times * factor, make)
        for group in self._groups:
            yield from self._offers_at_points(group, rng)
            if (group.tasks or group.routines) and not self.scope.until_covered:
                is_routine = not group.tasks and group.name not in CONTROL_GROUPS
                share = WEIGHTS.tasks * (WEIGHTS.routine if is_routine else 1.0)
                yield _Offer(Sort.TASKS, share, partial(self._with_tasks, group))

    def _offers_at_points(self, group: Group, rng: random.Random) -> Iterator[_Offer]:
        ranked = attempts(group, self._points, self.pending, self.shard, rng)
        new = [each for each in ranked if not each.rank.repeats]
        if survey := self._survey(group, self._due(new)):
            share = WEIGHTS.points * (1.0 if ranked else WEIGHTS.routine)
            yield _Offer(Sort.SURVEY, share, lambda rng: survey)
        if new or (ranked and not self.scope.until_covered):
            settle = self.experience.settle_seconds
            make = partial(point_schedules.aimed_schedule, group, self._points, ranked, settle)
            yield _Offer(Sort.POINTS, WEIGHTS.points * (1.0 if new else WEIGHTS.routine), make)

    def _due(self, new: Sequence[Attempt]) -> Due | None:
        """Which of the later surveys are due, if these attempts have yet to be made."""
        if new and new[0].rank.depth == 0:
            return None
        if any(Sort.of(each) is Sort.SURVEY for each in self.pending):
            return None  # it may find points that are more urgent
        return Due.AFTER_LIKELY_FAULTS if new else Due.LAST

    def _survey(self, group: Group, latest: Due | None) -> Schedule | None:
        """The next survey of a group that is due no later than that."""
        if not (group.point_kinds and latest):
            return None
        surveys = open_surveys(group, self._points, self.scope, self.experience.settle_seconds)
        return next((each for due, each in surveys if due <= latest and self._may_try(each)), None)

    def _with_tasks(self, group: Group, rng: random.Random) -> Schedule:
        seconds = task_schedules.durations(group, self.done)
        seconds = {
            task: seconds[task] for task in (*group.tasks, *group.routines) if task in seconds
        }
        earlier = [each for each in self._schedules if Sort.of(each) is Sort.TASKS]
        new = [task for task in group.routines if self._is_new(group, task)]
        is_turn_of_own = group.tasks and len(earlier) % 3 != 2
        if new and not (is_turn_of_own and seconds):
            return task_schedules.alone(group, new[0], self.experience.settle_seconds, rng)
        if not seconds:
            return Schedule(0.0)
        return task_schedules.with_faults(group, seconds, earlier, self.experience, rng)

    # What is known

    @cached_property
    def _schedules(self) -> list[Schedule]:
        return [*(each.schedule for each in self.done), *self.pending]

    @cached_property
    def _causes(self) -> list[PlannedFault]:
        return [fault for each in self.failures for fault in each.proven().best.schedule.faults]

    @cached_property
    def _points(self) -> PointMap:
        return PointMap.of(self.done, [*self._causes, *self.repeated], self.scope)

    @cached_property
    def _groups(self) -> list[Group]:
        """The groups with their sizes, and without what is known to break them at any time."""
        groups = []
        for group in self.space.groups:
            last = (f for each in self.failures for f in each.proven().best.schedule.faults[-1:])
            fatal = {f.task or f.kind for f in last if f.group == group.name and not f.moment}
            futile = {kind for kind, name in self.experience.futile() if name == group.name}
            size = self.experience.sizes.get(group.name, group.size)
            groups.append(attrs.evolve(group.without(fatal | futile), size=size))
        return groups

    def _is_new(self, group: Group, task: str) -> bool:
        """Whether a task has yet to run alone."""

        def has_it(schedule: Schedule) -> bool:
            faults = (each.provocation or each for each in schedule.faults)
            return any((each.group, each.task) == (group.name, task) for each in faults)

        if task in task_schedules.durations(group, self.done) or any(map(has_it, self.pending)):
            return False
        return sum(map(has_it, self._schedules)) < TRIES_MAX

    def _may_try(self, survey: Schedule) -> bool:
        def is_like(schedule: Schedule) -> bool:
            first = survey.faults[0]
            traces = ((each.group, each.moment, each.hold) for each in schedule.faults)
            return (first.group, first.moment, first.hold) in traces

        return (
            not any(map(is_like, self.pending)) and sum(map(is_like, self._schedules)) < TRIES_MAX
        )

    def _unsettled_suspects(self) -> Iterator[Trial]:
        """The trials that did not recover within a short wait, in a way that is no finding yet."""
        for trial in self.done:
            is_open = trial.is_suspect and not is_known(untraced(trial), self.failures)
            if is_open and self._schedules.count(trial.schedule) == 1:
                yield trial
