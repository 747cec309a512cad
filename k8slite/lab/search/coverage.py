"""How much of the table of points and faults a search has tried, and how long the rest takes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

import attrs

from k8slite.lab.search.planned import Stage
from k8slite.lab.search.point_map import Cell, PointMap
from k8slite.lab.search.point_schedules import seconds_at
from k8slite.lab.search.scope import Scope
from k8slite.lab.search.surveys import open_surveys
from k8slite.lab.search.trials import Trial


class Share(NamedTuple):
    tried: int
    possible: int

    def __str__(self) -> str:
        return f"{self.tried:,} of {self.possible:,}"


@attrs.frozen
class Coverage:
    """The cells of all applications by their states, and the stages whose points are unknown."""

    tried: Sequence[Cell]
    unreachable: Sequence[Cell]
    """The cells whose faults have waited in vain each time, also in a fresh application."""
    open: Sequence[Cell]
    unsurveyed: Sequence[str]

    @classmethod
    def of(cls, points: PointMap, scope: Scope, shard: tuple[int, int] = (1, 1)) -> Coverage:
        tried, unreachable, open_ = list[Cell](), list[Cell](), list[Cell]()
        for cell in (e for group in scope.groups for e in points.cells(group) if e.is_of(shard)):
            if points.outcome(cell.places, cell.treatment):
                tried.append(cell)
            elif points.is_unreachable(cell):
                unreachable.append(cell)
            else:
                open_.append(cell)
        return cls(tried, unreachable, open_, list(dict.fromkeys(_unsurveyed(points, scope))))

    @property
    def cells(self) -> list[Cell]:
        return [*self.tried, *self.unreachable, *self.open]

    @property
    def is_complete(self) -> bool:
        return not (self.open or self.unsurveyed)

    @property
    def crashes(self) -> Share:
        return Share(*(sum(e.treatment.is_crash for e in of) for of in (self.tried, self.cells)))

    @property
    def failed_calls(self) -> Share:
        return Share(len(self.tried) - self.crashes.tried, len(self.cells) - self.crashes.possible)

    def __str__(self) -> str:
        """Such as "tried 3 of 8 crashes and 0 of 4 failed calls at points"; "" without points."""
        if not self.cells:
            return "no points are known yet" if self.unsurveyed else ""
        words = f"tried {self.crashes} crashes and {self.failed_calls} failed calls at points"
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
        """The share that is done, and the time for the rest if `width` trials run at once."""
        percent = 100 * (len(self.cells) - len(self.open)) // max(1, len(self.cells))
        if not (self.open and self.tried):
            return f"{percent}% done: {self}"
        minutes = max(1, round(self._seconds_left(points, trials) / width / 60))
        return f"{percent}% done, about {minutes} min to go: {self}"

    def _seconds_left(self, points: PointMap, trials: Sequence[Trial]) -> float:
        """The planned time of the open cells, corrected by how long the tried ones have taken."""
        overhead = min(each.seconds for each in trials)

        def planned(cell: Cell) -> float:
            place = cell.places[0]
            return seconds_at(points, place) + (overhead if points.comes_once(place) else 0.0)

        spent = sum(e.seconds for e in trials if any(f.point for f in e.schedule.faults))
        return spent * sum(map(planned, self.open)) / sum(map(planned, self.tried))


def _unsurveyed(points: PointMap, scope: Scope) -> Iterator[str]:
    for group in scope.groups:
        for _, survey in open_surveys(group, points, scope):
            for occasion in (each.moment.occasion for each in survey.faults if each.moment):
                is_longer = (
                    occasion.stage is Stage.LOAD and (group.name, occasion) in points.surveyed
                )
                yield "longer load" if is_longer else str(occasion)
