"""Makes the schedules that aim at the points of an application. Pure."""

from __future__ import annotations

import random
from collections.abc import Sequence
from typing import Any, Final

import attrs

from k8slite.lab.search.generator import Group
from k8slite.lab.search.planned import IO_ERROR, Moment, PlannedFault, Stage
from k8slite.lab.search.point_map import Place, PointMap, Treatment
from k8slite.lab.search.ranking import Attempt
from k8slite.lab.search.schedule import Schedule
from k8slite.lab.search.surveys import AFTERMATH_SECONDS, LEAD_SECONDS, usual_role

TRIAL_SECONDS: Final = 30.0
FAULTS_MIN: Final = 8
"""To get so many, a trial may take twice its time. Where restarts are slow, so is another setup."""
SINGLES_MAX: Final = 6
RESTART_SECONDS: Final = 1.5
GAP_SECONDS: Final = 0.2
WAIT_SECONDS: Final = 4.0
"""For how long a point is awaited at least."""
HOLD_SECONDS: Final = 0.2
REPLICAS_HOLD_SECONDS: Final = 0.8
"""The time in which other threads may acknowledge what the held one has not written yet."""
FAILING_SECONDS: Final = 0.7


def aimed_schedule(
    group: Group, points: PointMap, ranked: Sequence[Attempt], settle: float, rng: random.Random
) -> Schedule:
    """A schedule with the first of these attempts, as many as fit into one trial."""
    faults: list[PlannedFault] = []
    for _, place, treatment in _fitting_one_trial(points, ranked):
        fault = _at(group, points, place, treatment)
        if points.passed[place, treatment]:
            fault = _varied(fault, group, points.is_frequent(place), rng)
        faults.append(attrs.evolve(fault, id=len(faults) + 1, settle=settle))
    # With the survey's lead, the first fault meets what the survey has seen.
    return Schedule(LEAD_SECONDS, tuple(faults)).with_tail()


def _fitting_one_trial(points: PointMap, ranked: Sequence[Attempt]) -> list[Attempt]:
    def is_alone(each: Attempt) -> bool:
        # What may have kept two trials from passing must not spoil a third for other faults.
        return points.comes_once(each.place) or points.unclear[each.place, each.treatment] > 1

    def must_lead(each: Attempt) -> bool:
        return is_alone(each) or points.needs_fresh_start(each.place, each.treatment)

    if not ranked or is_alone(ranked[0]):
        return list(ranked[:1])
    # A trial has its result only at its end, so attempts of a later round would delay these.
    urgent = [each for each in ranked if each.rank.round == ranked[0].rank.round]
    # Each trial has one first fault, so that goes to an attempt which can have no other position.
    chosen = [next((e for e in urgent if must_lead(e) and not is_alone(e)), ranked[0])]
    for each in urgent:
        seconds = sum(seconds_at(points, place) for _, place, _ in chosen)
        if seconds > TRIAL_SECONDS * (2 if len(chosen) < FAULTS_MIN else 1):
            break
        # At a slow place that no fault has reached yet, each might wait in vain.
        is_doubtful = each.place not in points.reached and points.places[each.place] > WAIT_SECONDS
        is_taken = is_doubtful and any(each.place == other.place for other in chosen)
        if not (each is chosen[0] or must_lead(each) or is_taken):
            chosen.append(each)
    return chosen


def seconds_at(points: PointMap, place: Place) -> float:
    """How long a fault at a place will probably take. On average, it strikes halfway."""
    aftermath = AFTERMATH_SECONDS.get(place.occasion.stage, 0.0)
    return RESTART_SECONDS + max(0.0, points.places[place] - aftermath) / 2


def single_crashes(group: Group, points: PointMap, settle: float) -> list[Schedule]:
    """A schedule for each of the likeliest crashes under load, the most frequent points first."""
    likely = [
        (place, treatment)
        for place in sorted(points.places, key=points.places.__getitem__)
        if place.group == group.name and place.occasion.stage is Stage.LOAD
        for treatment in Treatment.fitting(place.point.call, group)
        if treatment.is_crash and treatment.depths[place.point.call] == 0
    ]
    faults = (_at(group, points, *each) for each in likely[:SINGLES_MAX])
    return [
        Schedule(LEAD_SECONDS, (attrs.evolve(e, id=1, settle=settle),)).with_tail() for e in faults
    ]


def _at(group: Group, points: PointMap, place: Place, treatment: Treatment) -> PlannedFault:
    point, stage = place.point, place.occasion.stage
    if len(points.variants_of(place)) == 1:  # the simpler trigger also outlasts more fixes
        point = attrs.evolve(point, following="")
    wait = WAIT_SECONDS + 2 * points.places[place]
    if stage in (Stage.FIRST_START, Stage.TASK, Stage.SHUTDOWN):  # its step has waited already
        wait = WAIT_SECONDS
    moment = Moment(
        occasion=place.occasion, point=point, is_after=treatment.is_after, wait=round(wait)
    )
    if stage is Stage.TASK:
        moment = attrs.evolve(moment, task_seconds=points.places[place])
    role = usual_role(group, stage)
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
