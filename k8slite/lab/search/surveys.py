"""Makes the surveys, which learn the points of an application. Pure."""

from __future__ import annotations

import enum
from collections.abc import Iterator, Sequence
from typing import Final

import attrs

from k8slite.lab.search.generator import Group
from k8slite.lab.search.planned import TRACE, Moment, Occasion, PlannedFault, Stage
from k8slite.lab.search.point_map import CRASHES, PointMap
from k8slite.lab.search.schedule import Schedule
from k8slite.lab.search.scope import Scope
from k8slite.lab.search.trials import Trial

LEAD_SECONDS: Final = 2.0
LOAD_SECONDS, LONG_LOAD_SECONDS = 12.0, 45.0
AFTERMATH_SECONDS: Final = {Stage.TASK: 2.0, Stage.RECOVERY: 0.5, Stage.CATCH_UP: 6.0}
"""For how long a program is traced after a task or a restart, for its work in the background."""


class Due(enum.IntEnum):
    """When a survey is made."""

    AT_ONCE = enum.auto()
    AFTER_LIKELY_FAULTS = enum.auto()
    LAST = enum.auto()


def open_surveys(
    group: Group, points: PointMap, scope: Scope, settle: float = 0.0
) -> Iterator[tuple[Due, Schedule]]:
    """The surveys that a group still needs, in their order."""

    def is_open(trace: PlannedFault) -> bool:
        assert trace.moment, "a trace has an occasion"
        occasion = trace.moment.occasion
        # The load goes on during all other occasions, so its points must be known in any case.
        is_wanted = scope.has_occasion(occasion) or trace.hold == LOAD_SECONDS
        seconds = points.surveyed.get((group.name, occasion))
        return is_wanted and (seconds is None or seconds < trace.hold)

    for due, traces in _all_surveys(group):
        numbered = enumerate(filter(is_open, traces), 1)
        if faults := tuple(attrs.evolve(each, id=id_, settle=settle) for id_, each in numbered):
            yield due, Schedule(LEAD_SECONDS, faults)


def _all_surveys(group: Group) -> Iterator[tuple[Due, Sequence[PlannedFault]]]:
    def trace(stage: Stage, by: str = "", seconds: float = 0.0) -> PlannedFault:
        # A survey is there to learn, so it spares the leader unless that is the only pod.
        spares = stage is Stage.RECOVERY and group.has_leader
        return PlannedFault(
            id=0,
            kind=TRACE,
            group=group.name,
            role="majority" if spares else usual_role(group, stage),
            hold=AFTERMATH_SECONDS.get(stage, seconds),
            gap=0.0,
            moment=Moment(occasion=Occasion(stage, by)),
        )

    crash = [kind for kind in CRASHES if kind in group.kinds][:1]
    recovery = [trace(Stage.RECOVERY, kind) for kind in crash]
    yield Due.AT_ONCE, [trace(Stage.LOAD, seconds=LOAD_SECONDS), *recovery]
    for task in group.tasks:  # the second run shows what only the first does
        yield Due.AT_ONCE, [trace(Stage.TASK, task)] * 2
    rare = [trace(Stage.LOAD, seconds=LONG_LOAD_SECONDS)]
    rare += [trace(Stage.CATCH_UP, kind) for kind in crash if group.size > 1]
    if "restart" in group.kinds:
        rare.append(trace(Stage.SHUTDOWN, "restart"))
    yield Due.AFTER_LIKELY_FAULTS, rare
    yield Due.LAST, [trace(Stage.FIRST_START)]


def usual_role(group: Group, stage: Stage) -> str:
    """All pods are hit, since the others would make up for what one has lost."""
    if stage is Stage.CATCH_UP:
        return "follower" if group.has_leader else "any"
    return "all"


def untraced(run: Trial) -> Trial:
    """A run as a finding has it. A trace causes nothing, so only its restart or task is left."""
    schedule = run.schedule
    for trace in (each for each in run.schedule.faults if each.kind == TRACE):
        if cause := trace.provocation:
            schedule = schedule.replacing(attrs.evolve(cause, gap=trace.hold))
        else:
            schedule = schedule.with_wait_for(trace, trace.hold)
    kept = {each.id for each in schedule.faults}
    pairs = zip(run.schedule.faults, run.seen, strict=False)
    return attrs.evolve(run, schedule=schedule, seen=tuple(s for f, s in pairs if f.id in kept))
