"""Collects statistics from finished trials, which guide the choice and timing of faults. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

import attrs

from k8slite.lab.journal.verdict import Result
from k8slite.lab.tools.search.fault_kinds import NETWORK_KINDS, profile_of
from k8slite.lab.tools.search.planned_fault import SHAPES, PlannedFault
from k8slite.lab.tools.search.trials import Trial
from k8slite.lab.tools.search.weights import WEIGHTS

RISKY_PAIRS: Final = {
    ("leader", "overlap", "leader"),  # a new leader is lost, too
    ("follower", "overlap", "leader"),  # a member is behind when the leader is lost
    ("follower", "return", "leader"),
    ("one", "overlap", "same"),  # a member is hit again before it has caught up
    ("one", "return", "same"),
    ("all", "rest", "leader"),  # what was rebuilt from the disks must survive a failover
}
"""Consecutive faults that often expose replication bugs: (first target, link, second target)."""
FUTILE_TRIES: Final = 3
"""A kind of fault is dropped for a group if it has had no effect in this many tries."""
FIRST_SETTLE_SECONDS: Final = 30.0
SETTLE_SECONDS_MIN: Final = 8.0
SHORT_WAIT_SECONDS_MIN: Final = 6.0
SLOW_SECONDS: Final = 8.0
"""A fault counts as slow if it overruns by this much, as when a program ignores SIGTERM."""
SETTLE_MARGIN: Final = 2.5
RECOVERY_MARGIN: Final = 1.5
"""Timeouts are these multiples of the slowest recovery that has been observed."""
FAILOVERS_MAX: Final = 9

Feature = tuple[object, ...]
"""A single fault or a pair of consecutive faults, as a key for counting tries."""


@attrs.define
class TrialStats:
    """Counts and timings from earlier trials. Its size does not grow with the number of trials."""

    trials: int = 0
    tried: Counter[Feature] = attrs.Factory(Counter)
    new_states: Counter[Feature] = attrs.Factory(Counter)
    sizes: dict[str, int] = attrs.Factory(dict)
    failovers: dict[str, list[float]] = attrs.Factory(dict)
    """The durations of the latest failovers, by group."""
    awaited: Counter[str] = attrs.Factory(Counter)
    """How many faults have waited for a failover, by group."""
    idle: dict[tuple[str, str], list[str] | None] = attrs.Factory(dict)
    """The reasons why faults had no effect, by kind and group, or None once any had an effect."""
    slow: set[str] = attrs.Factory(set)
    """The kinds of faults that have taken much longer than planned."""
    slowest_settling: float = 0.0
    slowest_recovery: float = 0.0
    quiet: set[str] = attrs.Factory(set)
    """Single-pod groups on which a network fault affected no packets.

    Their clients share the pod's network namespace, so such faults hit little except probes.
    """

    def learn(self, trial: Trial) -> None:
        """Record a finished trial of a random schedule."""
        faults = trial.schedule.faults
        if faults:
            self.trials += 1
        self.learn_times(trial)
        for index, (fault, seen) in enumerate(zip(faults, trial.seen, strict=False)):
            has_overrun = seen.end - seen.start > fault.hold + SLOW_SECONDS
            if fault.patience:
                self.awaited[fault.group] += 1
            elif profile_of(fault.kind).is_graceful and has_overrun:
                self.slow.add(fault.kind)
            if trial.result is not Result.INCONCLUSIVE:
                self.tried.update(feature for feature, _ in features_of(faults[:index], fault))
                self.new_states[single_feature(fault)] += min(seen.new_states, 1)
            reasons = self.idle.setdefault((fault.kind, fault.group), [])
            if seen.took_effect:
                self.idle[fault.kind, fault.group] = None
            elif reasons is not None:
                reasons.append(seen.evidence)
            is_alone = self.sizes.get(fault.group) == 1
            if is_alone and fault.kind in NETWORK_KINDS and not seen.took_effect:
                self.quiet.add(fault.group)

    def learn_times(self, trial: Trial) -> None:
        """Record the group sizes, failover times and recovery times of any finished run."""
        self.sizes |= {app: count for app, count in trial.pods if count}
        for role, seconds in trial.failovers:
            self.failovers[role] = [*self.failovers.get(role, ()), seconds][-FAILOVERS_MAX:]
        if trial.result is Result.PASS:
            self.slowest_settling = max(self.slowest_settling, trial.settling_seconds)
            self.slowest_recovery = max(self.slowest_recovery, trial.recovery_seconds)

    @property
    def settle_seconds(self) -> float:
        """The timeout for the application to serve again between two faults."""
        if not self.sizes or not self.slowest_settling:
            return FIRST_SETTLE_SECONDS
        return round(
            max(SETTLE_SECONDS_MIN, SETTLE_MARGIN * self.slowest_settling, self.short_wait)
        )

    @property
    def short_wait(self) -> float:
        """A shortened recovery timeout, after which a recovery is unlikely."""
        slowest = max(self.slowest_recovery, self.slowest_settling)
        return round(max(SHORT_WAIT_SECONDS_MIN, RECOVERY_MARGIN * slowest))

    def futile(self) -> dict[tuple[str, str], str]:
        """Return the (kind, group) pairs that never take effect, each with the reason."""
        found = {key: why[-1] for key, why in self.idle.items() if why and len(why) >= FUTILE_TRIES}
        for group in (name for name, size in self.sizes.items() if size == 1):
            # A single pod with only local clients has no traffic. One try is enough to see that.
            tries = [self.idle.get((kind, group), []) for kind in NETWORK_KINDS]
            if None not in tries and (why := next(filter(None, tries), None)):
                found |= {(kind, group): why[-1] for kind in NETWORK_KINDS}
        return found

    def failover_seconds(self, group: str) -> float | None:
        """The median duration of a group's failovers, or None if it has had none."""
        times = sorted(self.failovers.get(group, ()))
        return times[(len(times) - 1) // 2] if times else None


def _is_risky_pair(first: PlannedFault, second: PlannedFault) -> bool:
    who = "one" if second.aim == "same" else "all" if first.role == "majority" else first.role
    return (who, first.link, second.aim) in RISKY_PAIRS


def single_feature(fault: PlannedFault) -> Feature:
    """Return the key under which a fault is counted regardless of its predecessor."""
    return fault.kind, fault.group, fault.aim


def features_of(
    earlier: Sequence[PlannedFault], fault: PlannedFault
) -> Iterator[tuple[Feature, float]]:
    """Yield the features that a fault adds to a schedule, each with its value when untried.

    Risky pairs are worth more, so that a short search tries them first.
    """

    def coarse(each: PlannedFault) -> Feature:
        return profile_of(each.kind).family, each.group, "shape" if each.aim in SHAPES else each.aim

    worth = (profile_of(fault.kind).weight * WEIGHTS.roles[fault.aim]) ** WEIGHTS.damping
    yield single_feature(fault), worth * (WEIGHTS.leader if fault.aim == "leader" else 1)
    if earlier:
        last = earlier[-1]
        # Overlapping risky pairs get no bonus, or schedules would consist of nothing else.
        is_first = len(earlier) < 2 or not _is_risky_pair(earlier[-2], last)
        worth *= WEIGHTS.risky_pair if is_first and _is_risky_pair(last, fault) else 1
        yield (coarse(last), last.link, coarse(fault)), worth
