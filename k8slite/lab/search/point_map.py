"""The points that a search has learnt, and what it has tried at each. Pure."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

import attrs

from k8slite.lab.base.path_patterns import patterns_of
from k8slite.lab.faults.points import Point
from k8slite.lab.journal.verdict import Result
from k8slite.lab.search.planned import IO_ERROR, Occasion, PlannedFault, Stage
from k8slite.lab.search.run_summary import Survey
from k8slite.lab.search.trials import Trial

FREQUENT_SECONDS: Final = 0.5
"""A point that the load passes at least this often is a part of serving requests."""
MISSES_MAX: Final = 2
CRASHES: Final[tuple[str, ...]] = ("kill", "power-loss")


class Treatment(NamedTuple):
    """What is done to a program at a point."""

    kind: str
    is_after: bool = False
    error: str = ""

    def __str__(self) -> str:
        side = "after" if self.is_after else "before"
        return (self.error or f"{self.kind} {side}").replace("-", " ")

    @classmethod
    def of(cls, fault: PlannedFault) -> Treatment:
        is_after = bool(fault.moment and fault.moment.is_after)
        return cls(fault.kind, is_after, dict(fault.options).get("error", ""))


TREATMENTS: Final = {
    Treatment("kill"):
        {"create": 1, "write": 0, "sync": 1, "truncate": 0, "rename": 0, "delete": 0},
    Treatment("kill", is_after=True):
        {"create": 1, "write": 3, "sync": 3, "truncate": 1, "rename": 0, "delete": 1},
    Treatment("power-loss"):
        {"create": 3, "write": 3, "sync": 0, "truncate": 3, "rename": 2, "delete": 3},
    Treatment("power-loss", is_after=True):
        {"create": 3, "write": 3, "sync": 1, "truncate": 2, "rename": 1, "delete": 2},
    Treatment(IO_ERROR, error="EIO"):
        {"write": 3, "sync": 0, "truncate": 2, "rename": 2, "delete": 2},
    Treatment(IO_ERROR, error="ENOSPC"): {"create": 2, "write": 1},
    Treatment(IO_ERROR, error="short-write"): {"write": 1},
}  # fmt: skip
"""The rank of each treatment at each kind of call; 0 is tried first. A crash after one call mostly
leaves the files as one before the next does, and only a sync changes what a power loss leaves."""


class Place(NamedTuple):
    """A point of an application, on one occasion."""

    group: str
    point: Point
    occasion: Occasion


@attrs.define
class PointMap:
    """All that is known of the points of a search's applications."""

    places: dict[Place, float] = attrs.Factory(dict)
    """For each place, the seconds that it usually takes to get there."""
    once: set[Place] = attrs.Factory(set)
    """The places that only the first run of a task has reached, as those of an upgrade."""
    surveyed: Counter[tuple[str, Occasion]] = attrs.Factory(Counter)
    unseen: dict[str, set[str]] = attrs.Factory(dict)
    """By application, how it writes without a call that can be seen."""
    passed: Counter[tuple[Place, Treatment]] = attrs.Factory(Counter)
    unclear: Counter[tuple[Place, Treatment]] = attrs.Factory(Counter)
    """The treatments of trials that failed or showed nothing, perhaps because of another fault."""
    failed: set[tuple[Place, Treatment]] = attrs.Factory(set)
    missed: Counter[Place] = attrs.Factory(Counter)
    """How often in a row each place was awaited in vain."""

    @classmethod
    def of(cls, trials: Iterable[Trial], causes: Iterable[PlannedFault] = ()) -> PointMap:
        """What these trials have shown. `causes` are the faults of the findings."""
        points, trials = cls(), list(trials)
        points._learn_places([each for trial in trials for each in trial.traced])
        for trial in trials:
            points._learn_results(trial)
        for fault in causes:
            points.failed.update((place, Treatment.of(fault)) for place in points.places_of(fault))
        return points

    def _learn_places(self, traces: Sequence[Survey]) -> None:
        for group in dict.fromkeys(each.group for each in traces):
            own = [each for each in traces if each.group == group]
            self.unseen[group] = {way for each in own for way in each.unseen}
            seen = [seen.point for each in own for seen in each.points]
            general = patterns_of(frozenset(path for each in seen for path in (each.path, each.to)))
            for trace in own:
                self.surveyed[group, trace.occasion] += 1
                counts = _counted(trace, general)
                if trace.occasion.stage is Stage.TASK:
                    known = (
                        e for e in self.places if (e.group, e.occasion) == (group, trace.occasion)
                    )
                    self.once.update(each for each in known if each.point not in counts)
                for point, count in counts.items():
                    place = Place(group, point, trace.occasion)
                    is_periodic = trace.occasion.stage is Stage.LOAD
                    seconds = trace.seconds / count if is_periodic else trace.seconds
                    self.places[place] = max(self.places.get(place, 0.0), seconds)
        # The load goes on during all other occasions.
        frequent = {place[:2] for place in self.places if self.is_frequent(place)}
        self.places = {
            place: seconds
            for place, seconds in self.places.items()
            if place.occasion.stage is Stage.LOAD or place[:2] not in frequent
        }

    def _learn_results(self, trial: Trial) -> None:
        for index, fault in enumerate(trial.schedule.faults[: max(1, len(trial.seen))]):
            for place in self.places_of(fault):
                if index < len(trial.seen) and not trial.seen[index].took_effect:
                    self.missed[place] += 1
                    continue
                self.missed[place] = 0
                if trial.result is Result.FAIL and len(trial.schedule.faults) == 1:
                    self.failed.add((place, Treatment.of(fault)))
                results = self.passed if trial.result is Result.PASS else self.unclear
                results[place, Treatment.of(fault)] += 1

    def places_of(self, fault: PlannedFault) -> list[Place]:
        """The known place at which a fault is aimed; none if it has no point."""
        if not (fault.moment and fault.point):
            return []
        wanted = Place(fault.group, fault.point, fault.moment.occasion)
        if wanted in self.places:
            return [wanted]
        return self.variants_of(wanted)[:1]

    def variants_of(self, place: Place) -> list[Place]:
        """The places that differ from this one at most in the call that they follow."""
        group, point, occasion = place
        return [
            each
            for each in self.places
            if each.point.path == point.path and each.point.call == point.call
            if (each.group, each.point.to, each.occasion) == (group, point.to, occasion)
        ]

    def is_frequent(self, place: Place) -> bool:
        return place.occasion.stage is Stage.LOAD and self.places[place] < FREQUENT_SECONDS

    def needs_fresh_start(self, place: Place) -> bool:
        """Whether a place comes only once in the life of an application, or may do so."""
        is_first = place.occasion.stage is Stage.FIRST_START
        return is_first or place in self.once or self.missed[place] > 0

    def points(self, group: str) -> dict[Point, list[Place]]:
        """The points of an application, each with its places, the cheapest to reach first."""
        found = defaultdict[Point, list[Place]](list)
        for place in sorted(self.places, key=lambda each: list(Stage).index(each.occasion.stage)):
            if place.group == group:
                found[place.point].append(place)
        return found

    @property
    def groups(self) -> list[str]:
        return list(dict.fromkeys(place.group for place in self.places))

    def outcome(self, places: Sequence[Place], treatment: Treatment) -> Result | None:
        """What a treatment has led to at a point; None if it was not tried with a result."""
        if any((place, treatment) in self.failed for place in places):
            return Result.FAIL
        return Result.PASS if any(self.passed[place, treatment] for place in places) else None

    def coverage(self, group: str) -> tuple[str, list[str]]:
        """A sentence on how many points an application was crashed at, and the other points."""
        points, others = self.points(group), []
        for point, places in points.items():
            if not self.was_crashed(places):
                remark = "; not reached again" if any(self.missed[each] for each in places) else ""
                others.append(f"{point} ({places[0].occasion}{remark})")
        return f"crashed {group} at {len(points) - len(others)} of its {len(points)} points", others

    def was_crashed(self, places: Sequence[Place]) -> bool:
        return any(self.outcome(places, each) for each in TREATMENTS if each.kind in CRASHES)


def _counted(trace: Survey, general: Mapping[str, str]) -> Counter[Point]:
    """The points of a trace with their counts. Only writes and syncs differ by what they follow."""
    counts = Counter[Point]()
    for seen in trace.points:
        point = seen.point
        following = point.following if point.call in ("write", "sync") else ""
        counts[Point(point.call, general[point.path], general[point.to], following)] += seen.count
    if trace.occasion.stage not in (Stage.FIRST_START, Stage.RECOVERY):
        # The first call on a file follows one that was made before the trace began.
        for point in [each for each in counts if each.following]:
            counts.pop(attrs.evolve(point, following=""), None)
    return counts
