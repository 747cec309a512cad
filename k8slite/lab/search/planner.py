"""Decides what the next trial is for, and shares the time among the sorts of schedules. Pure."""

from __future__ import annotations

import enum
import random
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cached_property, partial
from typing import Final, NamedTuple

import attrs

from k8slite.lab.search import point_schedules, task_schedules
from k8slite.lab.search.findings import is_known
from k8slite.lab.search.generator import LENGTHS, Experience, Group, Space, generate
from k8slite.lab.search.planned import CONTROL_GROUPS, Occasion, PlannedFault, Stage
from k8slite.lab.search.point_map import PointMap
from k8slite.lab.search.point_schedules import LATER_RANK, ROUND, Attempt
from k8slite.lab.search.schedule import Schedule
from k8slite.lab.search.shrinker import Failure
from k8slite.lab.search.trials import Trial

TRIES_MAX: Final = 2
"""How often a survey, or a task alone, is tried if it comes to nothing."""
SETUP_SECONDS: Final = 15.0
"""What a trial that is still running is taken to need besides its schedule."""


class Sort(enum.Enum):
    """The sorts of schedules."""

    TIMES = enum.auto()
    POINTS = enum.auto()
    FIRST_START = enum.auto()
    TASKS = enum.auto()
    TASK_POINTS = enum.auto()

    @classmethod
    def at(cls, stage: Stage) -> Sort:
        """The sort of the schedules that aim at the points of a stage."""
        return {Stage.FIRST_START: cls.FIRST_START, Stage.TASK: cls.TASK_POINTS}.get(
            stage, cls.POINTS
        )

    @classmethod
    def of(cls, schedule: Schedule) -> Sort:
        faults = schedule.faults
        if faults and faults[0].moment:
            return cls.at(faults[0].moment.occasion.stage) if faults[0].point else cls.POINTS
        return cls.TASKS if any(each.task for each in faults) else cls.TIMES


SHARES: Final = {
    Sort.TIMES: 1.5,
    Sort.POINTS: 3.0,
    Sort.FIRST_START: 1.0,
    Sort.TASKS: 2.0,
    Sort.TASK_POINTS: 3.0,
}
"""The proportions in which the sorts get time, while they have something new to try."""
ROUTINE_FACTOR: Final = 0.25
"""By this, a share shrinks once all was tried, or if a scenario has no tasks of its own."""
LAST_POINTS_FACTOR: Final = 5.0
"""By this, the share of the first start grows when only its points still lack a crash."""


class _Offer(NamedTuple):
    sort: Sort
    factor: float
    """By this, the share of the sort is multiplied."""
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

    def next(self, rng: random.Random) -> Schedule | None:
        """The schedule of the next trial; None if nothing can be tried now."""
        if suspect := next(self._unsettled_suspects(), None):
            return attrs.evolve(suspect.schedule, short_wait=0.0)
        schedule = self.first_look(rng) or self._by_shares(rng)
        if schedule and any(each.first.kinds[0].is_about_recovery for each in self.failures):
            # Neighbouring points tend to fail alike, and each would take the whole timeout.
            return attrs.evolve(schedule, short_wait=self.experience.short_wait)
        return schedule

    def first_look(self, rng: random.Random) -> Schedule | None:
        """A trial that comes before all faults: a task of the user alone, or a survey."""
        settle = self.experience.settle_seconds
        for group in self._groups:
            for task in filter(partial(self._is_new, group), group.tasks):
                if group.point_kinds:
                    return point_schedules.task_survey(group, task, settle)
                return task_schedules.alone(group, task, settle, rng)
        for group in self._groups:
            is_surveyed = self._points.surveyed[group.name, Occasion(Stage.LOAD)]
            survey = point_schedules.survey(group, settle)
            if group.point_kinds and not is_surveyed and self._may_try(survey):
                return survey
        return None

    def _by_shares(self, rng: random.Random) -> Schedule | None:
        used = defaultdict[Sort, float](float)
        for trial in (each for each in self.done if each.schedule.faults and not each.traced):
            used[Sort.of(trial.schedule)] += trial.seconds
        for schedule in self.pending:
            used[Sort.of(schedule)] += SETUP_SECONDS + schedule.seconds

        def turn(offer: _Offer) -> float:
            return (used[offer.sort] + SETUP_SECONDS) / (SHARES[offer.sort] * offer.factor)

        offers = list(self._offers())
        random.Random(len(self.done)).shuffle(offers)  # so that applications take turns
        offers.sort(key=turn)
        has_times = any(Sort.of(each) is Sort.TIMES for each in self.pending)
        if self.pending and not has_times and self.experience.trials < len(LENGTHS):
            # The first of these find the plainest bugs, so they always have a worker.
            offers.sort(key=lambda offer: offer.sort is not Sort.TIMES)
        schedules = (offer.make(rng) for offer in offers)
        return next((each for each in schedules if each.faults), None)

    def _offers(self) -> Iterator[_Offer]:
        space = attrs.evolve(self.space, groups=tuple(self._groups))
        others = [each for each in self.pending if each.faults and Sort.of(each) is Sort.TIMES]
        yield _Offer(Sort.TIMES, 1.0, lambda rng: generate(space, self.experience, rng, others))
        for group in self._groups:
            yield from self._offers_at_points(group)
            if group.tasks or group.routines:
                is_routine = not group.tasks and group.name not in CONTROL_GROUPS
                factor = ROUTINE_FACTOR if is_routine else 1.0
                yield _Offer(Sort.TASKS, factor, partial(self._with_tasks, group))

    def _offers_at_points(self, group: Group) -> Iterator[_Offer]:
        settle, by_sort = self.experience.settle_seconds, defaultdict[Sort, list[Attempt]](list)
        for each in point_schedules.attempts(group, self._points, self.pending, self.shard):
            by_sort[Sort.at(each.place.occasion.stage)].append(each)
        lowest = {sort: min(each.rank for each in some) for sort, some in by_sort.items()}
        is_surveyed_once = self._points.surveyed[group.name, Occasion(Stage.LOAD)] == 1
        is_due = is_surveyed_once and (lowest or self.experience.trials >= len(LENGTHS))
        if is_due and lowest.get(Sort.POINTS, ROUND) >= LATER_RANK:
            survey = point_schedules.long_survey(group, settle)
            if self._may_try(survey):
                by_sort.pop(Sort.POINTS, None)
                yield _Offer(Sort.POINTS, 1.0 if lowest else ROUTINE_FACTOR, lambda rng: survey)
        for sort, some in by_sort.items():
            make = partial(point_schedules.aimed_schedule, group, self._points, some, settle)
            yield _Offer(sort, self._factor(sort, lowest), make)

    def _factor(self, sort: Sort, lowest: Mapping[Sort, float]) -> float:
        """The factor for a sort of points. `lowest` has the rank of each sort's next attempt."""
        if lowest[sort] >= ROUND:
            return ROUTINE_FACTOR
        if sort is not Sort.FIRST_START:
            return 1.0
        if any(Sort.of(each.best.schedule) is sort for each in self.failures):
            return ROUTINE_FACTOR  # the neighbours of that point tend to fail alike
        urgent = [each for each, rank in lowest.items() if rank < LATER_RANK]
        return LAST_POINTS_FACTOR if urgent == [sort] else 1.0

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
        return PointMap.of(self.done, [*self._causes, *self.repeated])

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
            return any(
                (e.group, e.moment) == (first.group, first.moment) for e in schedule.faults[:1]
            )

        return (
            not any(map(is_like, self.pending)) and sum(map(is_like, self._schedules)) < TRIES_MAX
        )

    def _unsettled_suspects(self) -> Iterator[Trial]:
        """The trials that did not recover within a short wait, in a way that is no finding yet."""
        for trial in self.done:
            is_open = trial.is_suspect and not is_known(trial, self.failures)
            if is_open and self._schedules.count(trial.schedule) == 1:
                yield trial
