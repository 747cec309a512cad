"""Builds the schedules that the shrinker tries instead of a failing schedule. Pure.

A *guess* has fewer faults and is shorter. It runs quickly, but if it passes, that proves nothing.

A *control* omits one fault and changes nothing else. If it keeps passing, the fault is needed.

A *refinement* has the same faults in a simpler form.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import Final

import attrs

from k8slite.lab.experiments.shrinking import removals
from k8slite.lab.tools.search.fault_kinds import CRASHES, profile_of
from k8slite.lab.tools.search.planned_fault import SHAPES, PlannedFault, Stage
from k8slite.lab.tools.search.point_map import Site
from k8slite.lab.tools.search.schedule import Schedule
from k8slite.lab.tools.search.trials import Trial

NARROWER: Final = {
    "all": "leader",
    "majority": "follower",
    "followers": "follower",
    "minority": "leader",
    **dict.fromkeys(SHAPES, "leader"),
}
"""Maps a role that covers several members to the single member to try instead."""
STABLE_NAME: Final = re.compile(r".*-\d{1,3}")
"""Matches the names of StatefulSet pods and components, which are the same in every run."""
SAVED_SECONDS_MIN: Final = 1.5
"""Shorter times are only worth a run if they save at least this much."""
OUTAGE_SECONDS: Final = 5.0


def size_of(schedule: Schedule) -> int:
    """Count the disruptions in a schedule: its faults, their prerequisites and their restarts."""
    faults = schedule.faults
    provoked = [each for each in faults if each.prerequisite]
    restarting = [each for each in faults if each.then]
    return len(faults) + len(provoked) + len(restarting)


def load_seconds(run: Trial) -> float:
    """Return how long the load of a control must run to be comparable with this run.

    Load during a permanent outage changes nothing, so only the start of an outage counts.
    """
    steps = run.phases.steps or run.schedule.seconds
    if run.kinds and run.kinds[0].is_about_recovery:
        return max(steps, run.at) + OUTAGE_SECONDS
    return steps + run.phases.recovery


def without_faults(run: Trial) -> Schedule:
    """Return the control that has the load of this run but no faults."""
    return Schedule(round(load_seconds(run) + 0.5, 1))


def guesses(run: Trial, at_points: Sequence[Schedule] = ()) -> Iterator[Schedule]:
    """Yield schedules with fewer faults, starting with the most likely to fail.

    The first keep a growing window of faults around the violation. The rest remove ever smaller
    chunks, as in delta debugging. `at_points` is passed to `pinpointed`.
    """
    schedule, ids = run.schedule, [each.id for each in run.schedule.faults]
    working = [(i, seen) for i, seen in zip(ids, run.seen, strict=False) if seen.took_effect]
    effective = [id_ for id_, _ in working]
    # A violation is usually timestamped during, or just before, the fault that caused it.
    near = next((n for n, (_, seen) in enumerate(working) if seen.end >= run.at), len(working) - 1)

    def keeping(kept: Collection[int]) -> Iterator[Schedule]:
        if 0 < len(kept) < len(ids):
            yield schedule.without([each for each in ids if each not in kept])

    yield from keeping(effective[near : near + 1])
    if ids:
        yield without_faults(run)
    yield from keeping(effective[max(0, near - 1) : near + 2])
    for suspect in (each for each in schedule.faults if each.id in effective[near : near + 1]):
        yield from pinpointed(suspect, at_points) if len(ids) > 1 else ()
    yield from keeping(effective[max(0, near - 3) : near + 3])
    yield from keeping(effective)
    for span in removals(len(ids)):
        yield from keeping([each for index, each in enumerate(ids) if index not in span])


def pinpointed(fault: PlannedFault, at_points: Sequence[Schedule]) -> list[Schedule]:
    """Select the crash point schedules that could replace a crash at a random time.

    The random crash may have hit one of these points by luck.
    """
    if fault.moment or fault.kind not in CRASHES:
        return []
    crashes = ((each, each.faults[0]) for each in at_points)
    return [
        each for each, f in crashes if f.group == fault.group and f.kind in ("kill", fault.kind)
    ]


def controls(run: Trial) -> Iterator[Schedule]:
    """Yield the run's schedule without each fault in turn, keeping all other timing.

    Removing a fault can change which pod has which role. So one control aims the remaining faults
    at the same roles, and another aims them at the same pods.
    """
    schedule = run.schedule
    if schedule.faults:
        yield without_faults(run)
    extra = load_seconds(run) - (run.phases.steps or schedule.seconds)
    for aimed in dict.fromkeys([schedule, by_name(run), by_role(schedule)]):
        for index, fault in enumerate(aimed.faults):
            seconds = _seconds_of(run, index)
            if len(aimed.faults) > 1:
                yield aimed.with_wait_for(fault, seconds).prolonged(extra)
            if aimed is schedule:
                parts = (aimed.replacing(part) for part in _parts_of(fault))
                yield from (each.prolonged(extra) for each in _delayed(parts, run, index))


def _seconds_of(run: Trial, index: int) -> float:
    """Return the time between this fault's step and the next one, as measured in the run."""
    planned = run.schedule.faults[index].seconds
    if index >= len(run.seen):
        return planned
    following = run.seen[index + 1].began if index + 1 < len(run.seen) else run.phases.steps
    return max(planned, following - max(0.0, run.seen[index].began))


def _parts_of(fault: PlannedFault) -> Iterator[PlannedFault]:
    """Yield the parts of a compound fault, such as its prerequisite alone or its crash alone."""
    if fault.moment and (cause := fault.prerequisite):
        yield cause
        if not fault.then and fault.kind != cause.kind:
            yield attrs.evolve(fault, moment=None)
    if fault.then:
        yield attrs.evolve(fault, kind=fault.then, options=(), hold=0.0, moment=None)


def _delayed(schedules: Iterator[Schedule], run: Trial, index: int) -> Iterator[Schedule]:
    """Insert a wait as long as the fault at `index` waited for its crash point in the run."""
    fault = run.schedule.faults[index]
    has_waited = fault.stage is Stage.LOAD and index < len(run.seen)
    seconds = run.seen[index].armed + fault.hold if has_waited else 0.0
    for each in schedules:
        before = Schedule(each.lead, each.faults[:index]).prolonged(seconds)
        yield Schedule(before.lead, (*before.faults, *each.faults[index:]))


def by_name(run: Trial) -> Schedule:
    """Return the run's schedule with its faults aimed by name at the pods that they hit."""
    pinned = (
        attrs.evolve(fault, members=seen.members)
        for fault, seen in zip(run.schedule.faults, run.seen, strict=False)
        if fault.aim not in ("all", *SHAPES) and "target" not in dict(fault.options)
        if seen.members and all(map(STABLE_NAME.fullmatch, seen.members))
    )
    return run.schedule.replacing(*pinned)


def by_role(schedule: Schedule) -> Schedule:
    """Return the schedule with its faults aimed at roles instead of named pods."""
    return schedule.replacing(*(attrs.evolve(each, members=()) for each in schedule.faults))


def at_each_leader(schedule: Schedule) -> Schedule:
    """Aim faults that hit a former leader again at the current leader instead.

    This can make faults unnecessary whose only effect was to get that pod re-elected.
    """
    schedule = by_role(schedule)
    # Unfair faults stay with their pod, so that they spare a majority.
    leaders = (e for e in schedule.faults if e.role == "leader" and profile_of(e.kind).is_fair)
    return schedule.replacing(*(attrs.evolve(each, same_as=0) for each in leaders))


def refinements(
    run: Trial, elects: Callable[[str], bool], may_kill: bool, sites: Mapping[Site, float]
) -> Iterator[Schedule]:
    """Yield variants that simplify one fault each, and finally a variant with shorter times."""
    schedule = run.schedule
    sizes = dict(run.pods)
    for index, fault in enumerate(schedule.faults):
        if fault.point and not fault.then and fault.stage is Stage.LOAD:
            at_any_time = schedule.replacing(attrs.evolve(fault, moment=None))
            yield attrs.evolve(at_any_time, lead=schedule.lead if index else schedule.lead + 1)
        yield from map(schedule.replacing, _under_load(fault, sites))
        yield from map(schedule.replacing, _before_replacement(fault, sites))
        if may_kill and fault.point and fault.kind == "power-loss":
            yield schedule.replacing(attrs.evolve(fault, kind="kill"))
        if may_kill and fault.then == "power-loss":
            options = tuple({**dict(fault.options), "then": "kill"}.items())
            yield schedule.replacing(attrs.evolve(fault, options=options))
        if _can_narrow(fault) and sizes.get(fault.group) != 1:
            role = NARROWER[fault.role] if elects(fault.group) else "any"
            alike = (each for each in schedule.faults if fault.id in (each.id, each.same_as))
            yield schedule.replacing(*(attrs.evolve(e, role=role, members=()) for e in alike))
    if schedule.faults and schedule.seconds - _halved(schedule).seconds >= SAVED_SECONDS_MIN:
        yield _halved(schedule)


def _under_load(fault: PlannedFault, sites: Mapping[Site, float]) -> Iterator[PlannedFault]:
    """Yield the fault without its prerequisite, if the load alone also reaches its point."""
    moment, point = fault.moment, fault.point
    if moment is None or point is None or fault.stage is Stage.LOAD:
        return
    for (_, known, occasion), seconds in sites.items():
        if occasion.stage is Stage.LOAD and point in (known, attrs.evolve(known, following="")):
            wait = round(moment.wait + 2 * seconds)
            yield attrs.evolve(fault, moment=attrs.evolve(moment, occasion=occasion, wait=wait))
            return


def _before_replacement(fault: PlannedFault, sites: Collection[Site]) -> Iterator[PlannedFault]:
    """Move a crash from after a file's removal to before the rename that replaces the file.

    A fix usually drops the removal, and the regression test must still reach its crash point.
    """
    moment, point = fault.moment, fault.point
    if moment and point and moment.is_after and point.call in ("delete", "rename"):
        for rename in sorted({each.point for each in sites if each.point.to == point.path}):
            yield attrs.evolve(fault, moment=attrs.evolve(moment, point=rename, is_after=False))


def _can_narrow(fault: PlannedFault) -> bool:
    has_target = not fault.task and "target" not in dict(fault.options)
    return has_target and fault.aim in NARROWER and fault.stage is not Stage.FIRST_START


def _halved(schedule: Schedule) -> Schedule:
    """Shorten all times in the schedule by halving the part that exceeds one second."""

    def half(seconds: float) -> float:
        return round((seconds + 1) / 2, 1) if seconds > 1 else seconds

    faults = (attrs.evolve(f, hold=half(f.hold), gap=half(f.gap)) for f in schedule.faults)
    return Schedule(half(schedule.lead), tuple(faults)).with_tail()
