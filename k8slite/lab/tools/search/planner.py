"""Chooses the next schedule, dividing the time among the types of schedules. Pure.

The package docstring explains the rules.
"""

from __future__ import annotations

import enum
import random
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from functools import cached_property, partial
from typing import Final, NamedTuple

import attrs

from k8slite.lab.tools.search import point_schedules, task_schedules
from k8slite.lab.tools.search.findings import is_known
from k8slite.lab.tools.search.generator import LENGTHS, generate
from k8slite.lab.tools.search.planned_fault import CONTROL_GROUPS, PlannedFault
from k8slite.lab.tools.search.point_map import EVERYTHING, PointMap
from k8slite.lab.tools.search.ranking import RankedFault, ranked_faults
from k8slite.lab.tools.search.schedule import Schedule
from k8slite.lab.tools.search.scope import Scope
from k8slite.lab.tools.search.shrinker import Failure
from k8slite.lab.tools.search.space import Group, Space
from k8slite.lab.tools.search.surveys import SurveyPriority, remaining_surveys, untraced
from k8slite.lab.tools.search.trial_stats import TrialStats
from k8slite.lab.tools.search.trials import Trial
from k8slite.lab.tools.search.weights import WEIGHTS

TRIES_MAX: Final = 2
"""How many times a survey, or a task without faults, is run if it gives no result."""
SURVEY_LEAD_MAX: Final = 2
"""Once surveys outnumber trials by this many, the two alternate."""
BUILT_IN_TASK_PERIOD: Final = 3
"""If the user has declared tasks, only every third maintenance trial introduces a built-in task."""
SETUP_SECONDS: Final = 15.0
"""The estimated overhead of one trial, in addition to its schedule."""


class ScheduleType(enum.Enum):
    """The types of schedules that compete for the search's time."""

    RANDOM = enum.auto()
    POINTS = enum.auto()
    TASKS = enum.auto()
    SURVEY = enum.auto()

    @classmethod
    def of(cls, schedule: Schedule) -> ScheduleType:
        faults = schedule.faults
        if faults and faults[0].moment:
            return cls.POINTS if faults[0].point else cls.SURVEY
        return cls.TASKS if any(each.task for each in faults) else cls.RANDOM


class _Option(NamedTuple):
    """A way to make the next schedule, with the weight of its share of the time."""

    type: ScheduleType
    share: float
    make: Callable[[random.Random], Schedule]


@attrs.define(slots=False)
class Planner:
    """Chooses one schedule from a snapshot of the search. Create a new planner for each choice."""

    space: Space
    stats: TrialStats
    done: Sequence[Trial]
    pending: Sequence[Schedule]
    failures: Sequence[Failure] = ()
    shard: tuple[int, int] = (1, 1)
    repeated: Sequence[PlannedFault] = ()
    """Faults that reproduced one of the known `failures`."""
    scope: Scope = EVERYTHING

    def next(self, rng: random.Random) -> Schedule | None:
        """Return the next schedule, or None if there is nothing to run right now."""
        if outage := next(self._unconfirmed_outages(), None):
            return attrs.evolve(outage.schedule, short_wait=0.0)
        if self._surveys_are_ahead():
            schedule = self._by_time_share(rng) or self.next_discovery_run(rng)
        else:
            schedule = self.next_discovery_run(rng) or self._by_time_share(rng)
        if schedule and any(each.first.kinds[0].is_about_recovery for each in self.failures):
            # Neighbouring points tend to fail alike, and each would take the whole timeout.
            return attrs.evolve(schedule, short_wait=self.stats.short_wait)
        return schedule

    def next_discovery_run(self, rng: random.Random) -> Schedule | None:
        """Return a run that later trials depend on: a survey, or a user's task without faults."""
        # Full coverage needs the long survey anyway. Run last, it would delay the result.
        priority = SurveyPriority.MEDIUM if self.scope.until_covered else SurveyPriority.HIGH
        for group in self._groups:
            if survey := self._survey(group, priority):
                return survey
            for task in () if self.scope.until_covered else group.tasks:
                if self._is_new(group, task):
                    return task_schedules.alone(group, task, self.stats.settle_seconds, rng)
        return None

    def _surveys_are_ahead(self) -> bool:
        """Whether a trial should run before the next survey, so that faults start early."""
        types = [ScheduleType.of(each) for each in self._schedules if each.faults]
        surveys = types.count(ScheduleType.SURVEY)
        trials = len(types) - surveys
        return surveys - trials >= SURVEY_LEAD_MAX

    def _by_time_share(self, rng: random.Random) -> Schedule | None:
        """Make a schedule of the type that has used the least time relative to its weight."""
        used = defaultdict[ScheduleType, float](float)
        for trial in (each for each in self.done if each.schedule.faults):
            used[ScheduleType.of(trial.schedule)] += trial.seconds
        for schedule in self.pending:
            used[ScheduleType.of(schedule)] += SETUP_SECONDS + schedule.seconds

        def weighted_seconds(option: _Option) -> float:
            return (used[option.type] + SETUP_SECONDS) / option.share

        options = list(self._options(rng))
        random.Random(len(self.done)).shuffle(options)  # so that applications take turns
        options.sort(key=weighted_seconds)
        is_random_running = any(
            ScheduleType.of(each) is ScheduleType.RANDOM for each in self.pending
        )
        is_early = self.stats.trials < len(LENGTHS) and not self.scope.until_covered
        if self.pending and not is_random_running and is_early:
            # The first random schedules find the simplest bugs, so they always get a worker.
            options.sort(key=lambda option: option.type is not ScheduleType.RANDOM)
        schedules = (option.make(rng) for option in options)
        return next((each for each in schedules if each.faults), None)

    def _options(self, rng: random.Random) -> Iterator[_Option]:
        space = attrs.evolve(self.space, groups=tuple(self._groups))
        others = [
            each
            for each in self.pending
            if each.faults and ScheduleType.of(each) is ScheduleType.RANDOM
        ]
        if not self.scope.until_covered or self.stats.trials + len(others) < len(LENGTHS):
            make = partial(generate, space, self.stats, pending=others)
            factor = WEIGHTS.low_priority if self.scope.until_covered else 1.0
            yield _Option(ScheduleType.RANDOM, WEIGHTS.random_times * factor, make)
        for group in self._groups:
            yield from self._crash_point_options(group, rng)
            if (group.tasks or group.routines) and not self.scope.until_covered:
                is_only_built_in = not group.tasks and group.name not in CONTROL_GROUPS
                share = WEIGHTS.tasks * (WEIGHTS.low_priority if is_only_built_in else 1.0)
                yield _Option(ScheduleType.TASKS, share, partial(self._with_tasks, group))

    def _crash_point_options(self, group: Group, rng: random.Random) -> Iterator[_Option]:
        ranked = ranked_faults(group, self._points, self.pending, self.shard, rng)
        new = [each for each in ranked if not each.rank.repeats]
        if survey := self._survey(group, self._lowest_due_priority(new)):
            share = WEIGHTS.points * (1.0 if ranked else WEIGHTS.low_priority)
            yield _Option(ScheduleType.SURVEY, share, lambda rng: survey)
        if new or (ranked and not self.scope.until_covered):
            settle = self.stats.settle_seconds
            make = partial(point_schedules.aimed_schedule, group, self._points, ranked, settle)
            share = WEIGHTS.points * (1.0 if new else WEIGHTS.low_priority)
            yield _Option(ScheduleType.POINTS, share, make)

    def _lowest_due_priority(self, new: Sequence[RankedFault]) -> SurveyPriority | None:
        """Return the lowest priority of survey to run now, given the untried faults.

        None means that surveys must wait.
        """
        if new and new[0].rank.tier == 0:
            return None
        if any(ScheduleType.of(each) is ScheduleType.SURVEY for each in self.pending):
            return None  # it may find points that are more urgent
        return SurveyPriority.MEDIUM if new else SurveyPriority.LOW

    def _survey(self, group: Group, lowest: SurveyPriority | None) -> Schedule | None:
        """Return the group's next survey that has at least the priority `lowest`."""
        if not (group.point_kinds and lowest):
            return None
        surveys = remaining_surveys(group, self._points, self.scope, self.stats.settle_seconds)
        return next(
            (each for priority, each in surveys if priority <= lowest and self._may_try(each)), None
        )

    def _with_tasks(self, group: Group, rng: random.Random) -> Schedule:
        """Make a schedule that runs a new built-in task alone, or known tasks with faults."""
        seconds = task_schedules.durations(group, self.done)
        seconds = {
            task: seconds[task] for task in (*group.tasks, *group.routines) if task in seconds
        }
        earlier = [each for each in self._schedules if ScheduleType.of(each) is ScheduleType.TASKS]
        new = [task for task in group.routines if self._is_new(group, task)]
        is_turn_of_built_in = (len(earlier) + 1) % BUILT_IN_TASK_PERIOD == 0
        if new and (is_turn_of_built_in or not group.tasks or not seconds):
            return task_schedules.alone(group, new[0], self.stats.settle_seconds, rng)
        if not seconds:
            return Schedule(0.0)
        return task_schedules.with_faults(group, seconds, earlier, self.stats, rng)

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
        """The groups with their observed sizes, minus faults known to be fatal or ineffective."""
        groups = []
        for group in self.space.groups:
            last = (f for each in self.failures for f in each.proven().best.schedule.faults[-1:])
            fatal = {f.task or f.kind for f in last if f.group == group.name and not f.moment}
            futile = {kind for kind, name in self.stats.futile() if name == group.name}
            size = self.stats.sizes.get(group.name, group.size)
            groups.append(attrs.evolve(group.without(fatal | futile), size=size))
        return groups

    def _is_new(self, group: Group, task: str) -> bool:
        """Whether a task still needs its first run without faults."""

        def has_it(schedule: Schedule) -> bool:
            faults = (each.prerequisite or each for each in schedule.faults)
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

    def _unconfirmed_outages(self) -> Iterator[Trial]:
        """Yield trials that exceeded a shortened recovery timeout and match no known finding."""
        for trial in self.done:
            is_open = trial.is_suspect and not is_known(untraced(trial), self.failures)
            if is_open and self._schedules.count(trial.schedule) == 1:
                yield trial
