"""Builds surveys: the runs that trace an application to discover its crash points. Pure."""

from __future__ import annotations

import enum
from collections.abc import Iterator, Sequence
from typing import Final

import attrs

from k8slite.lab.tools.search.fault_kinds import CRASHES, TRACE
from k8slite.lab.tools.search.planned_fault import Occasion, PlannedFault, PlannedTrigger, Stage
from k8slite.lab.tools.search.point_map import PointMap
from k8slite.lab.tools.search.schedule import Schedule
from k8slite.lab.tools.search.scope import Scope
from k8slite.lab.tools.search.space import Group
from k8slite.lab.tools.search.trials import Trial

LEAD_SECONDS: Final = 2.0
LOAD_SECONDS, LONG_LOAD_SECONDS = 12.0, 45.0
AFTERMATH_SECONDS: Final = {Stage.TASK: 2.0, Stage.RECOVERY: 0.5, Stage.CATCH_UP: 6.0}
"""How long tracing continues after a task or restart, to catch background work."""


class SurveyPriority(enum.IntEnum):
    """When a survey runs: at the start, after the tier 0 faults, or after all known faults.

    A smaller value is more urgent.
    """

    HIGH = enum.auto()
    MEDIUM = enum.auto()
    LOW = enum.auto()


def remaining_surveys(
    group: Group, points: PointMap, scope: Scope, settle: float = 0.0
) -> Iterator[tuple[SurveyPriority, Schedule]]:
    """Yield the surveys that a group still needs, highest priority first."""

    def is_open(trace: PlannedFault) -> bool:
        assert trace.moment, "a trace has an occasion"
        occasion = trace.moment.occasion
        # The load goes on during all other occasions, so its points must be known in any case.
        is_wanted = scope.has_occasion(occasion) or trace.hold == LOAD_SECONDS
        seconds = points.surveyed.get((group.name, occasion))
        return is_wanted and (seconds is None or seconds < trace.hold)

    for priority, traces in _all_surveys(group):
        numbered = enumerate(filter(is_open, traces), 1)
        if faults := tuple(attrs.evolve(each, id=id_, settle=settle) for id_, each in numbered):
            yield priority, Schedule(LEAD_SECONDS, faults)


def _all_surveys(group: Group) -> Iterator[tuple[SurveyPriority, Sequence[PlannedFault]]]:
    def trace(stage: Stage, by: str = "", seconds: float = 0.0) -> PlannedFault:
        # A survey should only observe, so it spares the leader unless that is the only pod.
        spares = stage is Stage.RECOVERY and group.has_leader
        return PlannedFault(
            id=0,
            kind=TRACE,
            group=group.name,
            role="majority" if spares else usual_role(group, stage),
            hold=AFTERMATH_SECONDS.get(stage, seconds),
            gap=0.0,
            moment=PlannedTrigger(occasion=Occasion(stage, by)),
        )

    crash = [kind for kind in CRASHES if kind in group.kinds][:1]
    recovery = [trace(Stage.RECOVERY, kind) for kind in crash]
    yield SurveyPriority.HIGH, [trace(Stage.LOAD, seconds=LOAD_SECONDS), *recovery]
    for task in group.tasks:  # run twice, to find the points that only the first run reaches
        yield SurveyPriority.HIGH, [trace(Stage.TASK, task)] * 2
    rare = [trace(Stage.LOAD, seconds=LONG_LOAD_SECONDS)]
    rare += [trace(Stage.CATCH_UP, kind) for kind in crash if group.size > 1]
    if "restart" in group.kinds:
        rare.append(trace(Stage.SHUTDOWN, "restart"))
    yield SurveyPriority.MEDIUM, rare
    yield SurveyPriority.LOW, [trace(Stage.FIRST_START)]


def usual_role(group: Group, stage: Stage) -> str:
    """Return the default target: all pods, so that no replica can make up for another's loss.

    Catching up needs running peers, so that stage targets a single pod.
    """
    if stage is Stage.CATCH_UP:
        return "follower" if group.has_leader else "any"
    return "all"


def untraced(run: Trial) -> Trial:
    """Replace each trace in a run by its prerequisite or a wait, since tracing is not a cause."""
    schedule = run.schedule
    for trace in (each for each in run.schedule.faults if each.kind == TRACE):
        if cause := trace.prerequisite:
            schedule = schedule.replacing(attrs.evolve(cause, gap=trace.hold))
        else:
            schedule = schedule.with_wait_for(trace, trace.hold)
    kept = {each.id for each in schedule.faults}
    pairs = zip(run.schedule.faults, run.seen, strict=False)
    return attrs.evolve(run, schedule=schedule, seen=tuple(s for f, s in pairs if f.id in kept))
