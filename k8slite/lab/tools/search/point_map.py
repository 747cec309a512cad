"""Tracks the crash points that a search has discovered, and the results at each. Pure."""

from __future__ import annotations

import zlib
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

import attrs

from k8slite.lab.base.path_patterns import patterns_of
from k8slite.lab.faults.points import Point
from k8slite.lab.journal.verdict import Result
from k8slite.lab.tools.search.alike_files import merged
from k8slite.lab.tools.search.fault_kinds import CRASHES, IO_ERROR
from k8slite.lab.tools.search.planned_fault import Occasion, PlannedFault, Stage
from k8slite.lab.tools.search.run_summary import TraceResult
from k8slite.lab.tools.search.scope import Scope
from k8slite.lab.tools.search.space import Group
from k8slite.lab.tools.search.trials import Trial
from k8slite.lab.tools.search.weights import WEIGHTS

FREQUENT_SECONDS: Final = 0.5
"""A point that the load reaches at least this often is taken to be on the request path."""
MISSES_MAX: Final = 2
"""A site counts as unreachable after this many faults have waited for it without firing."""
UNCLEAR_MAX: Final = 3
"""A failure mode is abandoned at a site after this many trials with it have not passed."""
EVERYTHING: Final = Scope()


class FailureMode(NamedTuple):
    """What is injected at a crash point: a crash before or after the syscall, or an I/O error."""

    kind: str
    is_after: bool = False
    error: str = ""

    def __str__(self) -> str:
        side = "after" if self.is_after else "before"
        return (self.error or f"{self.kind} {side}").replace("-", " ")

    @classmethod
    def of(cls, fault: PlannedFault) -> FailureMode:
        is_after = bool(fault.moment and fault.moment.is_after)
        return cls(fault.kind, is_after, dict(fault.options).get("error", ""))

    @staticmethod
    def fitting(call: str, group: Group) -> list[FailureMode]:
        """List the failure modes that apply to this syscall and are allowed on this group."""
        return [e for e in FAILURE_MODES if e.kind in group.point_kinds and call in e.tiers]

    @property
    def tiers(self) -> Mapping[str, int]:
        """The priority of this mode for each syscall that it applies to. Tier 0 is tried first."""
        return WEIGHTS.tiers[str(self)]

    @property
    def is_crash(self) -> bool:
        return self.kind in CRASHES

    @property
    def always_fires(self) -> bool:
        """Whether reaching the syscall is enough for the fault to fire.

        A crash after a syscall needs it to succeed, and a short write needs enough bytes to cut.
        """
        return not self.is_after and self.error != "short-write"


FAILURE_MODES: Final = (
    *(FailureMode(kind, is_after) for kind in CRASHES for is_after in (False, True)),
    *(FailureMode(IO_ERROR, error=error) for error in ("EIO", "ENOSPC", "short-write")),
)


class Site(NamedTuple):
    """An injection site: a crash point of one application, on one occasion."""

    group: str
    point: Point
    occasion: Occasion


class CoverageItem(NamedTuple):
    """A failure mode at a crash point. It is covered once it was tried at any of its sites."""

    point: Point
    mode: FailureMode
    sites: Sequence[Site]

    def is_of(self, shard: tuple[int, int]) -> bool:
        """Whether this item is assigned to shard K of N."""
        return zlib.crc32(f"{self.point} {self.mode}".encode()) % shard[1] == shard[0] - 1


@attrs.define
class PointMap:
    """The known injection sites and their results, derived from the trials by `PointMap.of`."""

    sites: dict[Site, float] = attrs.Factory(dict)
    """The typical number of seconds until each site is reached."""
    once: set[Site] = attrs.Factory(set)
    """Sites that only the first run of a task reached, as in an upgrade."""
    surveyed: dict[tuple[str, Occasion], float] = attrs.Factory(dict)
    """The duration of the longest trace of each application and occasion."""
    unseen: dict[str, set[str]] = attrs.Factory(dict)
    """Each application's ways of writing that cannot be traced, such as mmap."""
    passed: Counter[tuple[Site, FailureMode]] = attrs.Factory(Counter)
    unclear: Counter[tuple[Site, FailureMode]] = attrs.Factory(Counter)
    """Tries in failed or inconclusive trials, where another fault may have been the cause."""
    failed: set[tuple[Site, FailureMode]] = attrs.Factory(set)
    missed: Counter[Site] = attrs.Factory(Counter)
    """The number of consecutive faults that did not reach each site."""
    misses: Counter[tuple[Site, FailureMode]] = attrs.Factory(Counter)
    """The total number of times that each failure mode did not fire at each site."""
    reached: set[Site] = attrs.Factory(set)
    early: set[Site] = attrs.Factory(set)
    """Sites that a fault has missed, perhaps because only a fresh application reaches them."""
    files: dict[Site, int] = attrs.Factory(dict)
    """The number of similar files that each site represents."""
    _variants: dict[Site, list[Site]] = attrs.Factory(dict)

    @classmethod
    def of(
        cls, trials: Iterable[Trial], causes: Iterable[PlannedFault] = (), scope: Scope = EVERYTHING
    ) -> PointMap:
        """Build the map from finished trials. `causes` are the faults of the findings."""
        points, trials = cls(), list(trials)
        points._learn_sites([each for trial in trials for each in trial.traced], scope)
        for trial in trials:
            points._learn_results(trial)
        for fault in causes:
            points.failed.update((site, FailureMode.of(fault)) for site in points.sites_of(fault))
        return points

    def _learn_sites(self, traces: Sequence[TraceResult], scope: Scope) -> None:
        for group in dict.fromkeys(each.group for each in traces):
            own = [each for each in traces if each.group == group]
            self.unseen[group] = {way for each in own for way in each.unseen}
            seen = [seen.point for each in own for seen in each.points]
            general = patterns_of(frozenset(path for each in seen for path in (each.path, each.to)))
            for trace in own:
                self._learn_trace(trace, _counted(trace, general), scope)
        # The load also runs during other occasions. Attribute its points only to the load.
        frequent = {site[:2] for site in self.sites if self.is_frequent(site)}
        self.sites = {
            site: seconds
            for site, seconds in self.sites.items()
            if site.occasion.stage is Stage.LOAD or site[:2] not in frequent
            if scope.has_occasion(site.occasion)
        }
        for site in self.sites:
            self._variants.setdefault(_without_order(site), []).append(site)

    def _learn_trace(self, trace: TraceResult, counts: Counter[Point], scope: Scope) -> None:
        group, occasion = key = trace.group, trace.occasion
        self.surveyed[key] = max(self.surveyed.get(key, 0.0), trace.seconds)
        found = merged([each for each in counts if scope.has_point(each)])
        if occasion.stage is Stage.TASK:
            known = (each for each in self.sites if (each.group, each.occasion) == key)
            self.once.update(e for e in known if e.point not in found and e.point not in counts)
        for point, alike in found.items():
            site = Site(group, point, occasion)
            count = counts[point] or sum(counts[e] for e in alike)
            seconds = trace.seconds / count if occasion.stage is Stage.LOAD else trace.seconds
            self.sites[site] = max(self.sites.get(site, 0.0), seconds)
            self.files[site] = len(alike)

    def _learn_results(self, trial: Trial) -> None:
        for index, fault in enumerate(trial.schedule.faults[: max(1, len(trial.seen))]):
            for site in self.sites_of(fault):
                if index < len(trial.seen) and not trial.seen[index].took_effect:
                    self._learn_miss(site, FailureMode.of(fault), is_fresh=index == 0)
                    continue
                self.missed[site] = 0
                self.reached.add(site)
                if trial.result is Result.FAIL and len(trial.schedule.faults) == 1:
                    self.failed.add((site, FailureMode.of(fault)))
                results = self.passed if trial.result is Result.PASS else self.unclear
                results[site, FailureMode.of(fault)] += 1

    def _learn_miss(self, site: Site, mode: FailureMode, is_fresh: bool) -> None:
        self.misses[site, mode] += 1
        if mode.always_fires:
            self.early.add(site)
            # Only a miss in a fresh application shows that a site cannot be reached.
            self.missed[site] = self.missed[site] + 1 if is_fresh else max(1, self.missed[site])

    def sites_of(self, fault: PlannedFault) -> list[Site]:
        """Return a list with the known site that a fault is aimed at, or an empty list."""
        if not (fault.moment and fault.point):
            return []
        wanted = Site(fault.group, fault.point, fault.moment.occasion)
        if wanted in self.sites:
            return [wanted]
        return self.variants_of(wanted)[:1]

    def variants_of(self, site: Site) -> list[Site]:
        """List the sites that equal this site except for the preceding syscall."""
        return self._variants.get(_without_order(site), [])

    def is_frequent(self, site: Site) -> bool:
        return site.occasion.stage is Stage.LOAD and self.sites[site] < FREQUENT_SECONDS

    def comes_once(self, site: Site) -> bool:
        """Whether an application reaches this site only once in its lifetime."""
        return site.occasion.stage is Stage.FIRST_START or site in self.once

    def needs_fresh_start(self, site: Site, mode: FailureMode) -> bool:
        return self.comes_once(site) or self._was_missed(site, mode)

    def _was_missed(self, site: Site, mode: FailureMode) -> bool:
        return site in self.early or self.misses[site, mode] > 0

    def effort(self, site: Site, mode: FailureMode) -> tuple[bool, bool, int, float]:
        """Return a sort key for a point's sites: most reliable first, then by stage and speed."""
        stage = site.occasion.stage
        is_missed = self._was_missed(site, mode)
        order = list(Stage).index(stage)
        return stage is Stage.FIRST_START, is_missed, order, self.sites[site]

    def items(self, group: Group) -> Iterator[CoverageItem]:
        for point, sites in self.points(group.name).items():
            yield from (
                CoverageItem(point, each, sites) for each in FailureMode.fitting(point.call, group)
            )

    def open_sites(self, item: CoverageItem) -> list[Site]:
        """List the sites at which an item is worth another try."""
        reachable = (each for each in item.sites if self._can_reach(each, item.mode))
        return [each for each in reachable if self.unclear[each, item.mode] < UNCLEAR_MAX]

    def is_unreachable(self, item: CoverageItem) -> bool:
        return not any(self._can_reach(each, item.mode) for each in item.sites)

    def _can_reach(self, site: Site, mode: FailureMode) -> bool:
        return max(self.missed[site], self.misses[site, mode]) < MISSES_MAX

    def points(self, group: str) -> dict[Point, list[Site]]:
        """Map each crash point of an application to its sites, ordered by stage."""
        found = defaultdict[Point, list[Site]](list)
        for site in sorted(self.sites, key=lambda each: list(Stage).index(each.occasion.stage)):
            if site.group == group:
                found[site.point].append(site)
        return found

    @property
    def groups(self) -> list[str]:
        return list(dict.fromkeys(site.group for site in self.sites))

    def outcome(self, sites: Sequence[Site], mode: FailureMode) -> Result | None:
        """Return the result of a failure mode at a point, or None if there is none yet."""
        if any((site, mode) in self.failed for site in sites):
            return Result.FAIL
        return Result.PASS if any(self.passed[site, mode] for site in sites) else None

    def coverage(self, group: str) -> tuple[str, list[str]]:
        """Return a summary of how many points have had a crash, and a list of the others."""
        points = self.points(group)
        others = []
        for point, sites in points.items():
            if not self.was_crashed(sites):
                remark = "; not reached again" if any(self.missed[each] for each in sites) else ""
                others.append(f"{point} ({sites[0].occasion}{remark})")
        crashed = len(points) - len(others)
        return f"crashed {group} at {crashed} of its {len(points)} crash points", others

    def was_crashed(self, sites: Sequence[Site]) -> bool:
        return any(self.outcome(sites, each) for each in FAILURE_MODES if each.is_crash)


def _without_order(site: Site) -> Site:
    return site._replace(point=attrs.evolve(site.point, following=""))


def _counted(trace: TraceResult, general: Mapping[str, str]) -> Counter[Point]:
    """Count the points of a trace, with paths replaced by the patterns in `general`.

    Only writes and syncs are distinguished by the preceding syscall.
    """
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
