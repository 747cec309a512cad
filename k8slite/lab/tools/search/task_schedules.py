"""Builds schedules that combine maintenance tasks with faults. Pure."""

from __future__ import annotations

import enum
import random
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final

import attrs

from k8slite.lab.journal.fault_records import MAINTENANCE
from k8slite.lab.targets.tasks import EVICT, RESCHEDULE
from k8slite.lab.tools.search.fault_kinds import profile_of
from k8slite.lab.tools.search.generator import draw_fault
from k8slite.lab.tools.search.planned_fault import OUTAGE_ROLES, PlannedFault
from k8slite.lab.tools.search.schedule import Schedule
from k8slite.lab.tools.search.space import Group, Space
from k8slite.lab.tools.search.trial_stats import TrialStats
from k8slite.lab.tools.search.trials import Trial
from k8slite.lab.tools.search.weights import WEIGHTS

TRIAL_SECONDS: Final = 25.0
COVERED_SECONDS_MAX: Final = 8.0
GAP_SECONDS: Final = 0.5


class Timing(enum.Enum):
    """How a fault is timed relative to a task. Each task cycles through these."""

    FAULT_DURING_TASK = enum.auto()
    FAULT_AFTER_TASK = enum.auto()
    TASK_DURING_FAULT = enum.auto()


def durations(group: Group, trials: Sequence[Trial]) -> dict[str, float]:
    """Return how long each of a group's tasks took in its first run, which had no faults."""
    found: dict[str, float] = {}
    for trial in trials:
        for name, task, seconds in trial.tasks:
            if name == group.name:
                found.setdefault(task, seconds)
    return found


def alone(group: Group, task: str, settle: float, rng: random.Random) -> Schedule:
    """Build a schedule with one task and no faults."""
    return Schedule(2.0, (attrs.evolve(_task(group, task, rng), id=1, settle=settle),))


def with_faults(
    group: Group,
    seconds: Mapping[str, float],
    earlier: Sequence[Schedule],
    stats: TrialStats,
    rng: random.Random,
) -> Schedule:
    """Build a schedule that pairs the least-tried tasks with one fault each.

    `seconds` maps the available tasks to their durations.
    """
    kinds = [kind for kind in group.kinds if profile_of(kind).is_fair]
    tried = Counter(each.task for schedule in earlier for each in schedule.faults)
    faults: list[PlannedFault] = []
    seconds = dict(seconds)
    while seconds and sum(each.hold + 1 for each in faults) < TRIAL_SECONDS:
        # Built-in tasks run less often than the tasks that the user has declared.
        costs = {task: 1 if task in group.tasks else 1 / WEIGHTS.low_priority for task in seconds}
        name = min(seconds, key=lambda task: ((1 + tried[task]) * costs[task], rng.random()))
        task = attrs.evolve(_task(group, name, rng), hold=round(max(seconds[name], 0.1), 1))
        pair = [attrs.evolve(task, settle=stats.settle_seconds)]
        if kinds:
            kind = rng.choices(kinds, [profile_of(each).weight for each in kinds])[0]
            fault = draw_fault(kind, group, (), Space((group,)), stats, rng)
            timing = list(Timing)[tried[name] % len(Timing)]
            pair = _combined(task, fault, timing, stats.settle_seconds, rng)
        tried[name] += 1
        if name not in group.tasks_in_pods:  # a second upgrade would do nothing
            del seconds[name]
        faults += [attrs.evolve(each, id=id_) for id_, each in enumerate(pair, len(faults) + 1)]
    return Schedule(round(rng.uniform(1.0, 2.0), 1), tuple(faults)).with_tail()


def _task(group: Group, name: str, rng: random.Random) -> PlannedFault:
    role = "all"
    if group.size > 1 and name in (*group.tasks_in_pods, EVICT, RESCHEDULE):
        role = rng.choice(["leader", "leader", "follower"]) if group.has_leader else "any"
    return PlannedFault(id=0, kind=MAINTENANCE, group=group.name, role=role, task=name)


def _combined(
    task: PlannedFault, fault: PlannedFault, timing: Timing, settle: float, rng: random.Random
) -> list[PlannedFault]:
    last = attrs.evolve(fault, settle=settle, gap=GAP_SECONDS)
    stops_all = fault.role in OUTAGE_ROLES
    if timing is Timing.FAULT_AFTER_TASK:
        return [attrs.evolve(task, settle=settle, gap=round(rng.uniform(0.0, 1.5), 1)), last]
    if timing is Timing.TASK_DURING_FAULT and not stops_all:
        gap = round(rng.uniform(1.0, 2.5), 1)
        hold = round(gap + min(task.hold, COVERED_SECONDS_MAX) + 1, 1)
        first = attrs.evolve(fault, patience=0.0, hold=hold, gap=gap)
        return [first, attrs.evolve(task, settle=settle + hold, gap=1 + GAP_SECONDS)]
    return [attrs.evolve(task, gap=round(task.hold * rng.uniform(0.05, 0.95), 2)), last]
