"""Decides the order in which faults at crash points are tried. Pure."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from k8slite.lab.faults.points import Point
from k8slite.lab.tools.search.planned_fault import Stage
from k8slite.lab.tools.search.point_map import CoverageItem, FailureMode, PointMap, Site
from k8slite.lab.tools.search.schedule import Schedule
from k8slite.lab.tools.search.space import Group


class Rank(NamedTuple):
    """The sort key of a fault. Fields are compared in order, and the lowest key goes first."""

    repeats: int
    """The number of finished and running tries, plus one if it belongs to another shard."""
    is_first_start: bool
    """Faults at the first start come late: there is no data yet, and each needs a whole trial."""
    tier: int
    """0 for a point's most promising crash, and for the other likely faults under load."""
    is_auxiliary_file: bool
    """Whether neither requests nor tasks change the file, as with a PID file."""
    is_low_risk: bool
    """False for a kill at a file's first write or at a rename, where most bugs are."""
    tiebreak: float
    """A random number."""

    @property
    def round(self) -> tuple[int, bool, int]:
        """The leading fields. Faults that agree on them may share a trial."""
        return self.repeats, self.is_first_start, self.tier


class RankedFault(NamedTuple):
    """A failure mode at an injection site, with its priority."""

    rank: Rank
    site: Site
    mode: FailureMode


def ranked_faults(
    group: Group,
    points: PointMap,
    pending: Sequence[Schedule],
    shard: tuple[int, int],
    rng: random.Random,
) -> list[RankedFault]:
    """List one fault for each coverage item that can still be tried, most urgent first."""
    running = Counter(
        (site, FailureMode.of(fault))
        for schedule in pending
        for fault in schedule.faults
        for site in points.sites_of(fault)
    )
    tries = points.passed + running
    data_files = set(_data_files(group, points))
    broken = {site.point for site, _ in points.failed if site.group == group.name}
    found = []
    for item in points.items(group):
        point, mode = item.point, item.mode
        if point in broken or not (sites := points.open_sites(item)):
            continue
        site = min(sites, key=lambda e: (tries[e, mode], points.effort(e, mode)))
        rank = Rank(
            repeats=sum(tries[each, mode] for each in item.sites) + (not item.is_of(shard)),
            is_first_start=site.occasion.stage is Stage.FIRST_START,
            tier=_tier(item, group, site),
            is_auxiliary_file=not data_files & {point.path, point.to},
            is_low_risk=not (mode.kind == "kill" and _is_high_risk(point)),
            tiebreak=rng.random(),
        )
        found.append(RankedFault(rank, site, mode))
    return sorted(found, key=lambda each: each.rank)


def _data_files(group: Group, points: PointMap) -> Iterator[str]:
    for name, point, occasion in points.sites:
        if name == group.name and occasion.stage in (Stage.LOAD, Stage.TASK, Stage.CATCH_UP):
            yield from filter(None, (point.path, point.to))


def _tier(item: CoverageItem, group: Group, site: Site) -> int:
    call = item.point.call
    crashes = (each for each in FailureMode.fitting(call, group) if each.is_crash)
    if item.mode == min(crashes, key=lambda each: each.tiers[call], default=None):
        return 0
    return max(item.mode.tiers[call], 0 if site.occasion.stage is Stage.LOAD else 1)


def _is_high_risk(point: Point) -> bool:
    is_first_write = point.call == "write" and point.following in ("create", "truncate")
    return is_first_write or point.call == "rename"
