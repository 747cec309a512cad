"""Makes the schedules that learn the points of an application, and those that aim at them. Pure."""

from __future__ import annotations

import random
import zlib
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

import attrs

from k8slite.lab.base.path_patterns import short_name
from k8slite.lab.faults.points import Point
from k8slite.lab.search.generator import Group
from k8slite.lab.search.planned import IO_ERROR, TRACE, Moment, Occasion, PlannedFault, Stage
from k8slite.lab.search.point_map import CRASHES, MISSES_MAX, TREATMENTS, Place, PointMap, Treatment
from k8slite.lab.search.schedule import Schedule

LOAD_SECONDS: Final = 12.0
LONG_LOAD_SECONDS: Final = 45.0
AFTERMATH_SECONDS: Final = 2.0
"""For how long a program is traced after a task or a restart, for its work in the background."""
ROUND: Final = 4
"""The rank that an attempt gains each time that it has passed."""
LATER_RANK: Final = 2
"""The attempts below this rank crash a program at all its points, and find the commonest bugs."""
TRIAL_SECONDS: Final = 25.0
FREQUENT_SECONDS: Final = 6.0
"""The further time of a trial for points that cost no wait."""
FAULTS_MIN: Final = 5
SINGLES_MAX: Final = 6
RESTART_SECONDS: Final = 1.5
GAP_SECONDS: Final = 0.2
HOLD_SECONDS: Final = 0.2
REPLICAS_HOLD_SECONDS: Final = 0.8
"""The time in which other threads may acknowledge what the held one has not written yet."""
FAILING_SECONDS: Final = 0.7


class Attempt(NamedTuple):
    """A treatment at a place. Those with the lowest rank are tried first."""

    rank: float
    place: Place
    treatment: Treatment


# Learning


def survey(group: Group, settle: float) -> Schedule:
    """A schedule that traces the first start, the load and a recovery."""
    occasions = [(Occasion(Stage.FIRST_START), 0.0), (Occasion(Stage.LOAD), LOAD_SECONDS)]
    occasions += [(Occasion(Stage.RECOVERY, kind), 0.5) for kind in _crashes(group)[:1]]
    return _tracing(group, occasions, settle)


def long_survey(group: Group, settle: float) -> Schedule:
    """A schedule that traces what is rare: a long load, a pod that catches up, and a shutdown."""
    occasions = [(Occasion(Stage.LOAD), LONG_LOAD_SECONDS)]
    for kind in _crashes(group)[:1] if group.size > 1 else ():
        occasions.append((Occasion(Stage.CATCH_UP, kind), 3 * AFTERMATH_SECONDS))
    if "restart" in group.kinds:
        occasions.append((Occasion(Stage.SHUTDOWN, "restart"), 0.0))
    return _tracing(group, occasions, settle)


def task_survey(group: Group, task: str, settle: float) -> Schedule:
    """A schedule that traces a task alone, and again to see what only its first run does."""
    return _tracing(group, [(Occasion(Stage.TASK, task), AFTERMATH_SECONDS)] * 2, settle)


def _crashes(group: Group) -> list[str]:
    return [kind for kind in CRASHES if kind in group.kinds]


def _tracing(group: Group, occasions: Sequence[tuple[Occasion, float]], settle: float) -> Schedule:
    faults = (
        PlannedFault(
            id=id_,
            kind=TRACE,
            group=group.name,
            role=_surveyed_role(group, occasion),
            hold=seconds,
            gap=0.0,
            settle=settle,
            moment=Moment(occasion=occasion),
        )
        for id_, (occasion, seconds) in enumerate(occasions, 1)
    )
    return Schedule(2.0, tuple(faults))


def _surveyed_role(group: Group, occasion: Occasion) -> str:
    """A survey is there to learn, so it spares the leader unless that is the only pod."""
    if occasion.stage is Stage.RECOVERY and group.has_leader:
        return "majority"
    return _usual_role(group, occasion)


def _usual_role(group: Group, occasion: Occasion) -> str:
    """All pods are hit, since the others would make up for what one has lost."""
    if occasion.stage is Stage.CATCH_UP:
        return "follower" if group.has_leader else "any"
    return "all"


# Aiming


def attempts(
    group: Group, points: PointMap, pending: Sequence[Schedule], shard: tuple[int, int]
) -> Iterator[Attempt]:
    """All that can be done at the points of a group, with its rank."""
    running = Counter(
        (place, Treatment.of(fault))
        for schedule in pending
        for fault in schedule.faults
        for place in points.places_of(fault)
    )
    broken = {(place.group, place.point) for place, _ in points.failed}
    for point, places in points.points(group.name).items():
        reachable = [each for each in places if points.missed[each] < MISSES_MAX]
        # A point of the first start needs a trial for each attempt, so all get a crash first.
        is_crashed = points.was_crashed(places) or any(place in places for place, _ in running)
        for position, place in enumerate(() if (group.name, point) in broken else reachable):
            for treatment, ranks in TREATMENTS.items():
                if treatment.kind not in group.point_kinds or point.call not in ranks:
                    continue
                key = place, treatment
                rank = ranks[point.call] + 2 * min(position, 1) + points.missed[place]
                rank += ROUND * (points.passed[key] + running[key])
                # It may be what kept its trial from passing, so its first repetition comes soon.
                rank += points.unclear[key] * (points.unclear[key] - 1)
                if place.occasion.stage is Stage.FIRST_START and (is_crashed or treatment.error):
                    rank += LATER_RANK
                if zlib.crc32(f"{point} {treatment}".encode()) % shard[1] != shard[0] - 1:
                    rank += ROUND  # another shard tries it first
                yield Attempt(rank, place, treatment)


def aimed_schedule(
    group: Group, points: PointMap, chosen: Sequence[Attempt], settle: float, rng: random.Random
) -> Schedule:
    """A schedule with the most urgent of these attempts, and among equals those at rare points."""

    def urgency(attempt: Attempt) -> tuple[float, ...]:
        rank, place, treatment = attempt
        # The commonest mistakes show at a kill before a file is whole, or while it is put in place.
        is_edge = place.point.call == "rename" or _is_first_write(place.point)
        is_likely = treatment.kind == "kill" and is_edge
        return rank, points.is_frequent(place), not is_likely, rng.random()

    order = _spread(sorted(chosen, key=urgency))
    faults: list[PlannedFault] = []
    seconds = 0.0
    for rank, place, treatment in order:
        is_cheap = points.is_frequent(place) and rank < order[0].rank + ROUND / 2
        limit = TRIAL_SECONDS + FREQUENT_SECONDS if is_cheap else TRIAL_SECONDS
        if len(faults) < FAULTS_MIN:  # where restarts are slow, so is the setup of another trial
            limit *= 2
        if (faults and points.needs_fresh_start(place)) or seconds > limit:
            continue
        fault = _at(group, points, place, treatment)
        if points.passed[place, treatment]:
            fault = _varied(fault, group, points.is_frequent(place), rng)
        faults.append(attrs.evolve(fault, id=len(faults) + 1, settle=settle))
        if points.needs_fresh_start(place):
            break  # each of its like needs a trial, so these must be short
        seconds += RESTART_SECONDS + points.places[place]
        if place.occasion.stage is Stage.TASK:
            seconds -= AFTERMATH_SECONDS
    return Schedule(round(rng.uniform(1.0, 2.0), 1), tuple(faults)).without(())


def _is_first_write(point: Point) -> bool:
    return point.call == "write" and point.following in ("create", "truncate")


def _spread(order: Sequence[Attempt]) -> list[Attempt]:
    """Within each rank, put last the attempts that differ from an earlier one only in details."""
    turns, keys = Counter[object](), {}
    for each in order:
        point = each.place.point
        call = point.call, short_name(point.path), _is_first_write(point)
        alike = each.rank, call, each.treatment
        keys[each] = each.rank, turns[alike]
        turns[alike] += 1
    return sorted(order, key=keys.__getitem__)


def single_crashes(group: Group, points: PointMap, settle: float) -> list[Schedule]:
    """A schedule for each of the likeliest crashes under load, the most frequent points first."""
    likely = [
        (place, treatment)
        for place in sorted(points.places, key=points.places.__getitem__)
        if place.group == group.name and place.occasion.stage is Stage.LOAD
        for treatment, ranks in TREATMENTS.items()
        if treatment.kind in _crashes(group) and ranks[place.point.call] == 0
    ]
    faults = (_at(group, points, *each) for each in likely[:SINGLES_MAX])
    return [Schedule(2.0, (attrs.evolve(e, id=1, settle=settle),)).without(()) for e in faults]


def _at(group: Group, points: PointMap, place: Place, treatment: Treatment) -> PlannedFault:
    point, stage = place.point, place.occasion.stage
    if len(points.variants_of(place)) == 1:  # the simpler trigger also outlasts more fixes
        point = attrs.evolve(point, following="")
    wait = (4 + 2 * points.places[place]) * (1 + points.missed[place])
    if stage in (Stage.FIRST_START, Stage.TASK, Stage.SHUTDOWN):  # its step has waited already
        wait = 2 * AFTERMATH_SECONDS
    moment = Moment(
        occasion=place.occasion, point=point, is_after=treatment.is_after, wait=round(wait)
    )
    if stage is Stage.TASK:
        moment = attrs.evolve(moment, task_seconds=points.places[place])
    role = _usual_role(group, place.occasion)
    fault = PlannedFault(id=0, kind=treatment.kind, group=group.name, role=role, gap=GAP_SECONDS)
    if treatment.kind != IO_ERROR:
        hold = HOLD_SECONDS if group.size == 1 else REPLICAS_HOLD_SECONDS
        # A thread that flushes in the background would save what was acknowledged too early.
        stall = points.is_frequent(place)
        return attrs.evolve(fault, moment=attrs.evolve(moment, hold=hold, stall=stall))
    # Only a restart shows what has reached the files, and only a power loss what a sync has lost.
    options: dict[str, Any] = {"error": treatment.error, "then": "kill"}
    if point.call != "sync":
        options["times"] = 1
    elif "power-loss" in group.point_kinds:
        options["then"] = "power-loss"
    return attrs.evolve(fault, moment=moment, options=tuple(options.items()), hold=FAILING_SECONDS)


def _varied(
    fault: PlannedFault, group: Group, is_frequent: bool, rng: random.Random
) -> PlannedFault:
    """An attempt that has passed, with another occurrence, hold, duration or target."""
    assert fault.moment, "it is aimed at a point"
    nth = rng.randint(1, 10) if is_frequent else 1
    if fault.stage is Stage.LOAD and not is_frequent:
        nth = rng.randint(1, 2)
    moment = attrs.evolve(fault.moment, nth=nth, wait=fault.moment.wait * min(nth, 2))
    if fault.kind == IO_ERROR:
        options = tuple(each for each in fault.options if each[0] != "times")
        fault = attrs.evolve(fault, options=rng.choice([options, fault.options]), hold=2.0)
    else:
        hold = rng.choice([0.0, HOLD_SECONDS, 1.0])
        moment = attrs.evolve(moment, hold=hold, stall=hold > 0 and rng.random() < 0.5)
    if group.size > 1 and fault.role == "all" and fault.stage is not Stage.FIRST_START:
        roles = ["all", "leader", "follower"] if group.has_leader else ["all", "any"]
        fault = attrs.evolve(fault, role=rng.choice(roles))
    return attrs.evolve(fault, moment=moment)
