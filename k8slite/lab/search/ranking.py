"""The one order in which faults at points are tried. Pure."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from k8slite.lab.faults.points import Point
from k8slite.lab.search.generator import Group
from k8slite.lab.search.planned import Stage
from k8slite.lab.search.point_map import Cell, Place, PointMap, Treatment
from k8slite.lab.search.schedule import Schedule


class Rank(NamedTuple):
    """The lowest rank is tried first. Each field decides only among equals in those before it."""

    repeats: int
    """How often its cell was tried or is being tried, here or by another shard."""
    is_first_start: bool
    """No data exists then, and each attempt needs a trial of its own."""
    depth: int
    """0 for the first crash at a point, and for the likeliest bugs at the points of the load."""
    is_beside_data: bool
    """Whether neither requests nor tasks change its file, as with a file of process ids."""
    is_plain: bool
    """False for a kill before a file is whole or while it is put in place, where most bugs are."""
    lot: float
    """A random number."""

    @property
    def round(self) -> tuple[int, bool, int]:
        """The attempts of one round are about equally urgent."""
        return self.repeats, self.is_first_start, self.depth


class Attempt(NamedTuple):
    """A treatment at a place."""

    rank: Rank
    place: Place
    treatment: Treatment


def attempts(
    group: Group,
    points: PointMap,
    pending: Sequence[Schedule],
    shard: tuple[int, int],
    rng: random.Random,
) -> list[Attempt]:
    """An attempt for each cell of a group that can still be tried, the most urgent first."""
    running = Counter(
        (place, Treatment.of(fault))
        for schedule in pending
        for fault in schedule.faults
        for place in points.places_of(fault)
    )
    tries, data_files = points.passed + running, set(_data_files(group, points))
    broken = {place.point for place, _ in points.failed if place.group == group.name}
    found = []
    for cell in points.cells(group):
        point, treatment = cell.point, cell.treatment
        if point in broken or not (places := points.open_places(cell)):
            continue
        place = min(places, key=lambda e: (tries[e, treatment], points.effort(e, treatment)))
        rank = Rank(
            repeats=sum(tries[each, treatment] for each in cell.places) + (not cell.is_of(shard)),
            is_first_start=place.occasion.stage is Stage.FIRST_START,
            depth=_depth(cell, group, place),
            is_beside_data=not data_files & {point.path, point.to},
            is_plain=not (treatment.kind == "kill" and _is_edge(point)),
            lot=rng.random(),
        )
        found.append(Attempt(rank, place, treatment))
    return sorted(found, key=lambda each: each.rank)


def _data_files(group: Group, points: PointMap) -> Iterator[str]:
    for name, point, occasion in points.places:
        if name == group.name and occasion.stage in (Stage.LOAD, Stage.TASK, Stage.CATCH_UP):
            yield from filter(None, (point.path, point.to))


def _depth(cell: Cell, group: Group, place: Place) -> int:
    call = cell.point.call
    crashes = (each for each in Treatment.fitting(call, group) if each.is_crash)
    if cell.treatment == min(crashes, key=lambda each: each.depths[call], default=None):
        return 0
    return max(cell.treatment.depths[call], 0 if place.occasion.stage is Stage.LOAD else 1)


def _is_edge(point: Point) -> bool:
    is_first_write = point.call == "write" and point.following in ("create", "truncate")
    return is_first_write or point.call == "rename"
