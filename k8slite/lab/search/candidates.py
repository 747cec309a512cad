"""The schedules that the shrinker tries in place of one that has failed. Pure.

A guess has fewer faults and less time. It is quick, but its pass proves nothing.
A control lacks one fault, and all else stays the same. Its passes show that the fault is needed.
A refinement has the same faults in a simpler form.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import Final

import attrs

from k8slite.lab.search.generator import kind_of
from k8slite.lab.search.planned import SHAPES, PlannedFault, Stage
from k8slite.lab.search.point_map import Place
from k8slite.lab.search.schedule import Schedule
from k8slite.lab.search.trials import Trial
from k8slite.lab.worlds.simulation.shrinking import removals

NARROWER: Final = {
    "all": "leader",
    "majority": "follower",
    "followers": "follower",
    "minority": "leader",
    **dict.fromkeys(SHAPES, "leader"),
}
"""For a role, the single member that is tried in its place."""
LASTING_NAME: Final = re.compile(r".*-\d{1,3}")
"""The name of a StatefulSet's pod or of a component, which is the same in the next run."""
SAVED_SECONDS_MIN: Final = 1.5
OUTAGE_SECONDS: Final = 5.0


def size_of(schedule: Schedule) -> int:
    """The number of all that is done to the system, with provocations and restarts."""
    faults = schedule.faults
    provoked = [each for each in faults if each.provocation]
    restarting = [each for each in faults if each.then]
    return len(faults) + len(provoked) + len(restarting)


def load_seconds(run: Trial) -> float:
    """For how long a control must have load. Once an outage lasts, more load changes nothing."""
    steps = run.phases.steps or run.schedule.seconds
    if run.kinds and run.kinds[0].is_about_recovery:
        return max(steps, run.at) + OUTAGE_SECONDS
    return steps + run.phases.recovery


def without_faults(run: Trial) -> Schedule:
    """The control that has only the load of a run."""
    return Schedule(round(load_seconds(run) + 0.5, 1))


def guesses(run: Trial, at_points: Sequence[Schedule] = ()) -> Iterator[Schedule]:
    """Schedules with fewer faults, the most promising first. See `pinpointed` for `at_points`."""
    schedule, ids = run.schedule, [each.id for each in run.schedule.faults]
    working = [(i, seen) for i, seen in zip(ids, run.seen, strict=False) if seen.took_effect]
    effective = [id_ for id_, _ in working]
    # A violation is mostly dated to the fault that caused it, or to just before.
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
    """For a crash at a random time, which may have met a point by luck: the crashes at points."""
    if fault.moment or fault.kind not in ("kill", "power-loss"):
        return []
    crashes = ((each, each.faults[0]) for each in at_points)
    return [
        each for each, f in crashes if f.group == fault.group and f.kind in ("kill", fault.kind)
    ]


def controls(run: Trial) -> Iterator[Schedule]:
    """For each fault, the run without it: as long, and with the other faults at their times.

    Without one fault, other pods may have the roles at which the rest is aimed. So there is a
    control that keeps the roles, and one that keeps the pods.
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
    """The time from the step of a fault to that of the next, as it was in the run."""
    planned = run.schedule.faults[index].seconds
    if index >= len(run.seen):
        return planned
    following = run.seen[index + 1].began if index + 1 < len(run.seen) else run.phases.steps
    return max(planned, following - max(0.0, run.seen[index].began))


def _parts_of(fault: PlannedFault) -> Iterator[PlannedFault]:
    """What is left of a fault at a point without its provocation, its crash or its error."""
    if fault.moment and (cause := fault.provocation):
        yield cause
        if not fault.then and fault.kind != cause.kind:
            yield attrs.evolve(fault, moment=None)
    if fault.then:
        yield attrs.evolve(fault, kind=fault.then, options=(), hold=0.0, moment=None)


def _delayed(schedules: Iterator[Schedule], run: Trial, index: int) -> Iterator[Schedule]:
    """The schedules with a wait for the time that the fault at `index` has waited for its point."""
    fault = run.schedule.faults[index]
    has_waited = fault.stage is Stage.LOAD and index < len(run.seen)
    seconds = run.seen[index].armed + fault.hold if has_waited else 0.0
    for each in schedules:
        before = Schedule(each.lead, each.faults[:index]).prolonged(seconds)
        yield Schedule(before.lead, (*before.faults, *each.faults[index:]))


def by_name(run: Trial) -> Schedule:
    """The schedule of a run, aimed at the very pods that it has hit."""
    pinned = (
        attrs.evolve(fault, members=seen.members)
        for fault, seen in zip(run.schedule.faults, run.seen, strict=False)
        if fault.aim not in ("all", *SHAPES) and "target" not in dict(fault.options)
        if seen.members and all(map(LASTING_NAME.fullmatch, seen.members))
    )
    return run.schedule.replacing(*pinned)


def by_role(schedule: Schedule) -> Schedule:
    return schedule.replacing(*(attrs.evolve(each, members=()) for each in schedule.faults))


def at_each_leader(schedule: Schedule) -> Schedule:
    """The schedule by roles, with the present leader in place of one that was hit before.

    Other faults may be needed only to make that pod lead again.
    """
    schedule = by_role(schedule)
    # Unfair faults stay with their pod, so that they spare a majority.
    leaders = (e for e in schedule.faults if e.role == "leader" and kind_of(e.kind).is_fair)
    return schedule.replacing(*(attrs.evolve(each, same_as=0) for each in leaders))


def refinements(
    run: Trial, elects: Callable[[str], bool], may_kill: bool, places: Mapping[Place, float]
) -> Iterator[Schedule]:
    """The schedule with one fault in a simpler form, and last with shorter times."""
    schedule, sizes = run.schedule, dict(run.pods)
    for index, fault in enumerate(schedule.faults):
        if fault.point and not fault.then and fault.stage is Stage.LOAD:
            at_any_time = schedule.replacing(attrs.evolve(fault, moment=None))
            yield attrs.evolve(at_any_time, lead=schedule.lead if index else schedule.lead + 1)
        yield from map(schedule.replacing, _under_load(fault, places))
        yield from map(schedule.replacing, _before_replacement(fault, places))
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


def _under_load(fault: PlannedFault, places: Mapping[Place, float]) -> Iterator[PlannedFault]:
    """The fault without its occasion, if the load alone leads to its point too."""
    moment, point = fault.moment, fault.point
    if moment is None or point is None or fault.stage is Stage.LOAD:
        return
    for (_, known, occasion), seconds in places.items():
        if occasion.stage is Stage.LOAD and point in (known, attrs.evolve(known, following="")):
            wait = round(moment.wait + 2 * seconds)
            yield attrs.evolve(fault, moment=attrs.evolve(moment, occasion=occasion, wait=wait))
            return


def _before_replacement(fault: PlannedFault, places: Collection[Place]) -> Iterator[PlannedFault]:
    """For a crash after a file has gone: the crash before the rename that brings it back.

    A fix usually drops the first of these calls, and its test must still reach its point.
    """
    moment, point = fault.moment, fault.point
    if moment and point and moment.is_after and point.call in ("delete", "rename"):
        for rename in sorted({each.point for each in places if each.point.to == point.path}):
            yield attrs.evolve(fault, moment=attrs.evolve(moment, point=rename, is_after=False))


def _can_narrow(fault: PlannedFault) -> bool:
    has_target = not fault.task and "target" not in dict(fault.options)
    return has_target and fault.aim in NARROWER and fault.stage is not Stage.FIRST_START


def _halved(schedule: Schedule) -> Schedule:
    """The schedule with half of what each time has beyond a second."""

    def half(seconds: float) -> float:
        return round((seconds + 1) / 2, 1) if seconds > 1 else seconds

    faults = (attrs.evolve(f, hold=half(f.hold), gap=half(f.gap)) for f in schedule.faults)
    return Schedule(half(schedule.lead), tuple(faults)).with_tail()
