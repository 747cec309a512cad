"""Makes the schedules in which faults meet tasks of maintenance. Pure."""

from __future__ import annotations

import enum
import random
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final

import attrs

from k8slite.lab.journal.fault_records import MAINTENANCE
from k8slite.lab.search.generator import Experience, Group, Space, draw_fault, kind_of
from k8slite.lab.search.planned import PlannedFault
from k8slite.lab.search.schedule import Schedule
from k8slite.lab.search.trials import Trial
from k8slite.lab.search.weights import WEIGHTS
from k8slite.lab.targets.tasks import EVICT, RESCHEDULE

TRIAL_SECONDS: Final = 25.0
COVERED_SECONDS_MAX: Final = 8.0
GAP_SECONDS: Final = 0.5


class Meeting(enum.Enum):
    """How a fault meets a task."""

    FAULT_DURING_TASK = enum.auto()
    FAULT_AFTER_TASK = enum.auto()
    TASK_DURING_FAULT = enum.auto()


def durations(group: Group, trials: Sequence[Trial]) -> dict[str, float]:
    """How long each task of a group took when it first ran, which it did alone."""
    found: dict[str, float] = {}
    for trial in trials:
        for name, task, seconds in trial.tasks:
            if name == group.name:
                found.setdefault(task, seconds)
    return found


def alone(group: Group, task: str, settle: float, rng: random.Random) -> Schedule:
    """A schedule with only one task."""
    return Schedule(2.0, (attrs.evolve(_task(group, task, rng), id=1, settle=settle),))


def with_faults(
    group: Group,
    seconds: Mapping[str, float],
    earlier: Sequence[Schedule],
    experience: Experience,
    rng: random.Random,
) -> Schedule:
    """A schedule in which each of some tasks meets a fault. `seconds` has the possible tasks."""
    kinds = [kind for kind in group.kinds if kind_of(kind).is_fair]
    tried = Counter(each.task for schedule in earlier for each in schedule.faults)
    faults: list[PlannedFault] = []
    seconds = dict(seconds)
    while seconds and sum(each.hold + 1 for each in faults) < TRIAL_SECONDS:
        # The user's own tasks are what the user wants to know about.
        costs = {task: 1 if task in group.tasks else 1 / WEIGHTS.routine for task in seconds}
        name = min(seconds, key=lambda task: ((1 + tried[task]) * costs[task], rng.random()))
        task = attrs.evolve(_task(group, name, rng), hold=round(max(seconds[name], 0.1), 1))
        pair = [attrs.evolve(task, settle=experience.settle_seconds)]
        if kinds:
            kind = rng.choices(kinds, [kind_of(each).weight for each in kinds])[0]
            fault = draw_fault(kind, group, (), Space((group,)), experience, rng)
            meeting = list(Meeting)[tried[name] % len(Meeting)]
            pair = _met(task, fault, meeting, experience.settle_seconds, rng)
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


def _met(
    task: PlannedFault, fault: PlannedFault, meeting: Meeting, settle: float, rng: random.Random
) -> list[PlannedFault]:
    last = attrs.evolve(fault, settle=settle, gap=GAP_SECONDS)
    stops_all = fault.role in ("all", "majority", "followers")
    if meeting is Meeting.FAULT_AFTER_TASK:
        return [attrs.evolve(task, settle=settle, gap=round(rng.uniform(0.0, 1.5), 1)), last]
    if meeting is Meeting.TASK_DURING_FAULT and not stops_all:
        gap = round(rng.uniform(1.0, 2.5), 1)
        hold = round(gap + min(task.hold, COVERED_SECONDS_MAX) + 1, 1)
        first = attrs.evolve(fault, patience=0.0, hold=hold, gap=gap)
        return [first, attrs.evolve(task, settle=settle + hold, gap=1 + GAP_SECONDS)]
    return [attrs.evolve(task, gap=round(task.hold * rng.uniform(0.05, 0.95), 2)), last]
