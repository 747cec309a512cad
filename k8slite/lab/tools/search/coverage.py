"""Measures crash point coverage, and estimates how long the rest will take."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

import attrs

from k8slite.lab.tools.search.planned_fault import Stage
from k8slite.lab.tools.search.point_map import CoverageItem, PointMap
from k8slite.lab.tools.search.point_schedules import seconds_at
from k8slite.lab.tools.search.scope import Scope
from k8slite.lab.tools.search.surveys import remaining_surveys
from k8slite.lab.tools.search.trials import Trial


class Share(NamedTuple):
    tried: int
    possible: int

    def __str__(self) -> str:
        return f"{self.tried:,} of {self.possible:,}"


@attrs.frozen
class Coverage:
    """The combinations of crash point and failure mode, grouped by whether they were tried."""

    tried: Sequence[CoverageItem]
    unreachable: Sequence[CoverageItem]
    """Items whose faults never fired, even in a fresh application."""
    open: Sequence[CoverageItem]
    unsurveyed: Sequence[str]
    """The occasions whose crash points have not been discovered yet."""

    @classmethod
    def of(cls, points: PointMap, scope: Scope, shard: tuple[int, int] = (1, 1)) -> Coverage:
        tried = list[CoverageItem]()
        unreachable = list[CoverageItem]()
        open_ = list[CoverageItem]()
        for item in (e for group in scope.groups for e in points.items(group) if e.is_of(shard)):
            if points.outcome(item.sites, item.mode):
                tried.append(item)
            elif points.is_unreachable(item):
                unreachable.append(item)
            else:
                open_.append(item)
        return cls(tried, unreachable, open_, list(dict.fromkeys(_unsurveyed(points, scope))))

    @property
    def items(self) -> list[CoverageItem]:
        return [*self.tried, *self.unreachable, *self.open]

    @property
    def is_complete(self) -> bool:
        return not (self.open or self.unsurveyed)

    @property
    def crashes(self) -> Share:
        return Share(*(sum(e.mode.is_crash for e in of) for of in (self.tried, self.items)))

    @property
    def failed_calls(self) -> Share:
        return Share(len(self.tried) - self.crashes.tried, len(self.items) - self.crashes.possible)

    def __str__(self) -> str:
        """Such as "tried 3 of 8 crashes and 0 of 4 I/O errors at crash points", or ""."""
        if not self.items:
            return "no crash points are known yet" if self.unsurveyed else ""
        words = f"tried {self.crashes} crashes and {self.failed_calls} I/O errors at crash points"
        remarks = [f"{len(self.unreachable):,} could not be reached"] if self.unreachable else []
        if self.unsurveyed:
            remarks.append(f"not surveyed yet: {', '.join(self.unsurveyed)}")
        return f"{words} ({'; '.join(remarks)})" if remarks else words

    def to_json(self) -> dict[str, Any]:
        return {
            "crashes": self.crashes._asdict(),
            "failedCalls": self.failed_calls._asdict(),
            "unreachable": len(self.unreachable),
            "unsurveyed": list(self.unsurveyed),
            "complete": self.is_complete and bool(self.tried),
        }

    def progress(self, points: PointMap, trials: Sequence[Trial], width: int) -> str:
        """Format the percentage done and the remaining time, with `width` parallel trials."""
        percent = 100 * (len(self.items) - len(self.open)) // max(1, len(self.items))
        if not (self.open and self.tried):
            return f"{percent}% done: {self}"
        minutes = max(1, round(self._seconds_left(points, trials) / width / 60))
        return f"{percent}% done, about {minutes} min left: {self}"

    def _seconds_left(self, points: PointMap, trials: Sequence[Trial]) -> float:
        """Estimate the time for the open items, scaled by how long the tried items really took."""
        overhead = min(each.seconds for each in trials)

        def planned(item: CoverageItem) -> float:
            site = item.sites[0]
            return seconds_at(points, site) + (overhead if points.comes_once(site) else 0.0)

        spent = sum(e.seconds for e in trials if any(f.point for f in e.schedule.faults))
        return spent * sum(map(planned, self.open)) / sum(map(planned, self.tried))


def _unsurveyed(points: PointMap, scope: Scope) -> Iterator[str]:
    for group in scope.groups:
        for _, survey in remaining_surveys(group, points, scope):
            for occasion in (each.moment.occasion for each in survey.faults if each.moment):
                is_longer = (
                    occasion.stage is Stage.LOAD and (group.name, occasion) in points.surveyed
                )
                yield "longer load" if is_longer else str(occasion)
