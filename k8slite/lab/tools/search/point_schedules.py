"""Builds schedules of faults at crash points. Pure."""

from __future__ import annotations

import random
from collections.abc import Sequence
from typing import Any, Final

import attrs

from k8slite.lab.tools.search.fault_kinds import IO_ERROR
from k8slite.lab.tools.search.planned_fault import PlannedFault, PlannedTrigger, Stage
from k8slite.lab.tools.search.point_map import FailureMode, PointMap, Site
from k8slite.lab.tools.search.ranking import RankedFault
from k8slite.lab.tools.search.schedule import Schedule
from k8slite.lab.tools.search.space import Group
from k8slite.lab.tools.search.surveys import AFTERMATH_SECONDS, LEAD_SECONDS, usual_role

TRIAL_SECONDS: Final = 30.0
FAULTS_MIN: Final = 8
"""A trial may take twice TRIAL_SECONDS to fit in this many faults.

If restarts are slow, setting up another trial is slow too.
"""
SINGLES_MAX: Final = 6
RESTART_SECONDS: Final = 1.5
GAP_SECONDS: Final = 0.2
WAIT_SECONDS: Final = 4.0
"""The minimum time that a fault waits for its crash point."""
HOLD_SECONDS: Final = 0.2
REPLICAS_HOLD_SECONDS: Final = 0.8
"""How long other threads get to acknowledge data that the blocked thread has not written."""
FAILING_SECONDS: Final = 0.7


def aimed_schedule(
    group: Group, points: PointMap, ranked: Sequence[RankedFault], settle: float, rng: random.Random
) -> Schedule:
    """Build a schedule from as many of the top-ranked faults as fit into one trial."""
    faults: list[PlannedFault] = []
    for _, site, mode in _fitting_one_trial(points, ranked):
        fault = _at(group, points, site, mode)
        if points.passed[site, mode]:
            fault = _varied(fault, group, points.is_frequent(site), rng)
        faults.append(attrs.evolve(fault, id=len(faults) + 1, settle=settle))
    # Start as late as the survey did, so that the first fault meets the same state.
    return Schedule(LEAD_SECONDS, tuple(faults)).with_tail()


def _fitting_one_trial(points: PointMap, ranked: Sequence[RankedFault]) -> list[RankedFault]:
    def is_alone(each: RankedFault) -> bool:
        # A fault that may have spoiled two trials runs alone, so that it cannot spoil a third.
        return points.comes_once(each.site) or points.unclear[each.site, each.mode] > 1

    def must_lead(each: RankedFault) -> bool:
        return is_alone(each) or points.needs_fresh_start(each.site, each.mode)

    if not ranked or is_alone(ranked[0]):
        return list(ranked[:1])
    # The result comes only at the end of a trial, so faults of a later round would delay it.
    urgent = [each for each in ranked if each.rank.round == ranked[0].rank.round]
    # Only the first fault meets a fresh application, so prefer a fault that needs one.
    chosen = [next((e for e in urgent if must_lead(e) and not is_alone(e)), ranked[0])]
    for each in urgent:
        seconds = sum(seconds_at(points, site) for _, site, _ in chosen)
        if seconds > TRIAL_SECONDS * (2 if len(chosen) < FAULTS_MIN else 1):
            break
        # Risk only one long wait for a slow site that no fault has reached yet.
        is_doubtful = each.site not in points.reached and points.sites[each.site] > WAIT_SECONDS
        is_taken = is_doubtful and any(each.site == other.site for other in chosen)
        if not (each is chosen[0] or must_lead(each) or is_taken):
            chosen.append(each)
    return chosen


def seconds_at(points: PointMap, site: Site) -> float:
    """Estimate how long a fault at this site takes: half of the usual wait, plus a restart."""
    aftermath = AFTERMATH_SECONDS.get(site.occasion.stage, 0.0)
    return RESTART_SECONDS + max(0.0, points.sites[site] - aftermath) / 2


def single_crashes(group: Group, points: PointMap, settle: float) -> list[Schedule]:
    """Build a one-fault schedule for each tier 0 crash under load, most frequent points first."""
    likely = [
        (site, mode)
        for site in sorted(points.sites, key=points.sites.__getitem__)
        if site.group == group.name and site.occasion.stage is Stage.LOAD
        for mode in FailureMode.fitting(site.point.call, group)
        if mode.is_crash and mode.tiers[site.point.call] == 0
    ]
    faults = (_at(group, points, *each) for each in likely[:SINGLES_MAX])
    return [
        Schedule(LEAD_SECONDS, (attrs.evolve(e, id=1, settle=settle),)).with_tail() for e in faults
    ]


def _at(group: Group, points: PointMap, site: Site, mode: FailureMode) -> PlannedFault:
    """Plan the fault that injects a failure mode at a site."""
    point, stage = site.point, site.occasion.stage
    if len(points.variants_of(site)) == 1:  # a simpler trigger is more likely to survive a fix
        point = attrs.evolve(point, following="")
    wait = WAIT_SECONDS + 2 * points.sites[site]
    if stage in (Stage.FIRST_START, Stage.TASK, Stage.SHUTDOWN):  # its step has waited already
        wait = WAIT_SECONDS
    moment = PlannedTrigger(
        occasion=site.occasion, point=point, is_after=mode.is_after, wait=round(wait)
    )
    if stage is Stage.TASK:
        moment = attrs.evolve(moment, task_seconds=points.sites[site])
    role = usual_role(group, stage)
    fault = PlannedFault(id=0, kind=mode.kind, group=group.name, role=role, gap=GAP_SECONDS)
    if mode.kind != IO_ERROR:
        hold = HOLD_SECONDS if group.size == 1 else REPLICAS_HOLD_SECONDS
        # A thread that flushes in the background would save what was acknowledged too early.
        stall = points.is_frequent(site)
        return attrs.evolve(fault, moment=attrs.evolve(moment, hold=hold, stall=stall))
    # Only a restart shows what has reached the files, and only a power loss what a sync has lost.
    options: dict[str, Any] = {"error": mode.error, "then": "kill"}
    if point.call != "sync":
        options["times"] = 1
    elif "power-loss" in group.point_kinds:
        options["then"] = "power-loss"
    return attrs.evolve(fault, moment=moment, options=tuple(options.items()), hold=FAILING_SECONDS)


def _varied(
    fault: PlannedFault, group: Group, is_frequent: bool, rng: random.Random
) -> PlannedFault:
    """Vary a fault that has already passed: its occurrence, hold, duration or target."""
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
