"""Merges the crash points of many files that a program handles in the same way. Pure."""

from __future__ import annotations

import posixpath
from collections import defaultdict
from collections.abc import Collection
from typing import Final

import attrs

from k8slite.lab.base.path_patterns import matches
from k8slite.lab.faults.points import Point

ALIKE_MIN: Final = 8
"""The smallest number of similar files that are merged."""


def merged(points: Collection[Point]) -> dict[Point, list[Point]]:
    """Merge the points of one trace, and map each resulting point to those that it represents.

    Files are similar if they have the same directory, extension and syscalls. Files that are synced
    without having been changed are also merged, because some programs sync all their data during
    recovery.
    """
    calls = defaultdict[str, set[str]](set)
    for point in points:
        calls[point.path].add(point.call)
    sweep = {each for each in points if (each.call, each.following) == ("sync", "")}
    families = defaultdict[object, list[Point]](list)
    for point in points:
        is_swept = point in sweep and len(sweep) >= ALIKE_MIN
        key = "sweep" if is_swept else (_widened(point), *sorted(calls[point.path]))
        families[key].append(point)
    found: dict[Point, list[Point]] = {}
    for family in families.values():
        if len(family) >= ALIKE_MIN:
            found[_standing_for(family, points)] = family
        else:
            found |= {each: [each] for each in family}
    return found


def _widened(point: Point) -> Point:
    def pattern(path: str) -> str:
        return path and f"{posixpath.dirname(path)}/*{posixpath.splitext(path)[1]}"

    return attrs.evolve(point, path=pattern(point.path), to=pattern(point.to))


def _standing_for(family: list[Point], points: Collection[Point]) -> Point:
    """Return a point whose pattern matches exactly these files.

    If the pattern would also match another file, return one member of the family instead.
    """
    wide = _widened(family[0])
    matched = {e.path for e in points if e.call == wide.call and matches(wide.path, e.path)}
    return wide if matched == {each.path for each in family} else sorted(family)[len(family) // 2]
