"""The points that a search has learnt, and what it has tried at each. Pure."""

from __future__ import annotations

import zlib
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

import attrs

from k8slite.lab.base.path_patterns import patterns_of
from k8slite.lab.faults.points import Point
from k8slite.lab.journal.verdict import Result
from k8slite.lab.search.alike_files import merged
from k8slite.lab.search.generator import Group
from k8slite.lab.search.planned import IO_ERROR, Occasion, PlannedFault, Stage
from k8slite.lab.search.run_summary import Survey
from k8slite.lab.search.scope import Scope
from k8slite.lab.search.trials import Trial
from k8slite.lab.search.weights import WEIGHTS

FREQUENT_SECONDS: Final = 0.5
"""A point that the load passes at least this often is a part of serving requests."""
MISSES_MAX: Final = 2
"""A place is given up when it was awaited in vain so often in a row."""
UNCLEAR_MAX: Final = 3
"""An attempt is given up when so many of its trials have not passed."""
EVERYTHING: Final = Scope()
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

    @staticmethod
    def fitting(call: str, group: Group) -> list[Treatment]:
        return [e for e in TREATMENTS if e.kind in group.point_kinds and call in e.depths]

    @property
    def depths(self) -> Mapping[str, int]:
        return WEIGHTS.depths[str(self)]

    @property
    def is_crash(self) -> bool:
        return self.kind in CRASHES

    @property
    def always_strikes(self) -> bool:
        """False if a call can pass unharmed: it fails by itself, or is too small to be cut."""
        return not self.is_after and self.error != "short-write"


TREATMENTS: Final = (
    *(Treatment(kind, is_after) for kind in CRASHES for is_after in (False, True)),
    *(Treatment(IO_ERROR, error=error) for error in ("EIO", "ENOSPC", "short-write")),
)


class Place(NamedTuple):
    """A point of an application, on one occasion."""

    group: str
    point: Point
    occasion: Occasion


class Cell(NamedTuple):
    """A treatment that fits a point. It is covered once it was tried at any of the places."""

    point: Point
    treatment: Treatment
    places: Sequence[Place]

    def is_of(self, shard: tuple[int, int]) -> bool:
        return zlib.crc32(f"{self.point} {self.treatment}".encode()) % shard[1] == shard[0] - 1


@attrs.define
class PointMap:
    """All that is known of the points of a search's applications."""

    places: dict[Place, float] = attrs.Factory(dict)
    """For each place, the seconds that it usually takes to get there."""
    once: set[Place] = attrs.Factory(set)
    """The places that only the first run of a task has reached, as those of an upgrade."""
    surveyed: dict[tuple[str, Occasion], float] = attrs.Factory(dict)
    """The duration of the longest trace of each application and occasion."""
    unseen: dict[str, set[str]] = attrs.Factory(dict)
    """By application, how it writes without a call that can be seen."""
    passed: Counter[tuple[Place, Treatment]] = attrs.Factory(Counter)
    unclear: Counter[tuple[Place, Treatment]] = attrs.Factory(Counter)
    """The treatments of trials that failed or showed nothing, perhaps because of another fault."""
    failed: set[tuple[Place, Treatment]] = attrs.Factory(set)
    missed: Counter[Place] = attrs.Factory(Counter)
    """How often in a row each place was awaited in vain."""
    misses: Counter[tuple[Place, Treatment]] = attrs.Factory(Counter)
    """How often in all each treatment has waited in vain."""
    reached: set[Place] = attrs.Factory(set)
    early: set[Place] = attrs.Factory(set)
    """The places that a fault has missed, perhaps because only a fresh application passes them."""
    files: dict[Place, int] = attrs.Factory(dict)
    """For how many files that are treated alike each place stands."""
    _variants: dict[Place, list[Place]] = attrs.Factory(dict)

    @classmethod
    def of(
        cls, trials: Iterable[Trial], causes: Iterable[PlannedFault] = (), scope: Scope = EVERYTHING
    ) -> PointMap:
        """What these trials have shown. `causes` are the faults of the findings."""
        points, trials = cls(), list(trials)
        points._learn_places([each for trial in trials for each in trial.traced], scope)
        for trial in trials:
            points._learn_results(trial)
        for fault in causes:
            points.failed.update((place, Treatment.of(fault)) for place in points.places_of(fault))
        return points

    def _learn_places(self, traces: Sequence[Survey], scope: Scope) -> None:
        for group in dict.fromkeys(each.group for each in traces):
            own = [each for each in traces if each.group == group]
            self.unseen[group] = {way for each in own for way in each.unseen}
            seen = [seen.point for each in own for seen in each.points]
            general = patterns_of(frozenset(path for each in seen for path in (each.path, each.to)))
            for trace in own:
                self._learn_trace(trace, _counted(trace, general), scope)
        # The load goes on during all other occasions.
        frequent = {place[:2] for place in self.places if self.is_frequent(place)}
        self.places = {
            place: seconds
            for place, seconds in self.places.items()
            if place.occasion.stage is Stage.LOAD or place[:2] not in frequent
            if scope.has_occasion(place.occasion)
        }
        for place in self.places:
            self._variants.setdefault(_without_order(place), []).append(place)

    def _learn_trace(self, trace: Survey, counts: Counter[Point], scope: Scope) -> None:
        group, occasion = key = trace.group, trace.occasion
        self.surveyed[key] = max(self.surveyed.get(key, 0.0), trace.seconds)
        found = merged([each for each in counts if scope.has_point(each)])
        if occasion.stage is Stage.TASK:
            known = (each for each in self.places if (each.group, each.occasion) == key)
            self.once.update(e for e in known if e.point not in found and e.point not in counts)
        for point, alike in found.items():
            place, count = (
                Place(group, point, occasion),
                counts[point] or sum(counts[e] for e in alike),
            )
            seconds = trace.seconds / count if occasion.stage is Stage.LOAD else trace.seconds
            self.places[place] = max(self.places.get(place, 0.0), seconds)
            self.files[place] = len(alike)

    def _learn_results(self, trial: Trial) -> None:
        for index, fault in enumerate(trial.schedule.faults[: max(1, len(trial.seen))]):
            for place in self.places_of(fault):
                if index < len(trial.seen) and not trial.seen[index].took_effect:
                    self._learn_miss(place, Treatment.of(fault), is_fresh=index == 0)
                    continue
                self.missed[place] = 0
                self.reached.add(place)
                if trial.result is Result.FAIL and len(trial.schedule.faults) == 1:
                    self.failed.add((place, Treatment.of(fault)))
                results = self.passed if trial.result is Result.PASS else self.unclear
                results[place, Treatment.of(fault)] += 1

    def _learn_miss(self, place: Place, treatment: Treatment, is_fresh: bool) -> None:
        self.misses[place, treatment] += 1
        if treatment.always_strikes:
            self.early.add(place)
            # Only a miss in a fresh application shows that a place cannot be reached.
            self.missed[place] = self.missed[place] + 1 if is_fresh else max(1, self.missed[place])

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
        return self._variants.get(_without_order(place), [])

    def is_frequent(self, place: Place) -> bool:
        return place.occasion.stage is Stage.LOAD and self.places[place] < FREQUENT_SECONDS

    def comes_once(self, place: Place) -> bool:
        """Whether a place comes only once in the life of an application."""
        return place.occasion.stage is Stage.FIRST_START or place in self.once

    def needs_fresh_start(self, place: Place, treatment: Treatment) -> bool:
        return self.comes_once(place) or self._was_missed(place, treatment)

    def _was_missed(self, place: Place, treatment: Treatment) -> bool:
        return place in self.early or self.misses[place, treatment] > 0

    def effort(self, place: Place, treatment: Treatment) -> tuple[bool, bool, int, float]:
        """Orders the places of one point: the surest first, then by stage, then the quickest."""
        stage = place.occasion.stage
        is_missed, order = self._was_missed(place, treatment), list(Stage).index(stage)
        return stage is Stage.FIRST_START, is_missed, order, self.places[place]

    def cells(self, group: Group) -> Iterator[Cell]:
        for point, places in self.points(group.name).items():
            yield from (Cell(point, each, places) for each in Treatment.fitting(point.call, group))

    def open_places(self, cell: Cell) -> list[Place]:
        """The places at which a cell is worth another try."""
        reachable = (each for each in cell.places if self._can_reach(each, cell.treatment))
        return [each for each in reachable if self.unclear[each, cell.treatment] < UNCLEAR_MAX]

    def is_unreachable(self, cell: Cell) -> bool:
        return not any(self._can_reach(each, cell.treatment) for each in cell.places)

    def _can_reach(self, place: Place, treatment: Treatment) -> bool:
        return max(self.missed[place], self.misses[place, treatment]) < MISSES_MAX

    def points(self, group: str) -> dict[Point, list[Place]]:
        """The points of an application, each with its places in the order of the stages."""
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
        return any(self.outcome(places, each) for each in TREATMENTS if each.is_crash)


def _without_order(place: Place) -> Place:
    return place._replace(point=attrs.evolve(place.point, following=""))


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
