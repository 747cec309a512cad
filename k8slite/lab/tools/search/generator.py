"""Generates schedules of faults at random times, from a seed and the earlier trials. Pure.

Each schedule uses a random subset of the fault kinds (swarm testing: Groce et al., ISSTA 2012). For
each position, several faults are drawn, and the one with the best `_Draft._score` is kept.
"""

from __future__ import annotations

import math
import random
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

import attrs

from k8slite.lab.tools.search.fault_kinds import NETWORK_KINDS, profile_of
from k8slite.lab.tools.search.planned_fault import (
    CONTROL_GROUPS,
    OUTAGE_ROLES,
    RETURN_SECONDS,
    PlannedFault,
)
from k8slite.lab.tools.search.schedule import Schedule
from k8slite.lab.tools.search.space import Group, Space, roles_of
from k8slite.lab.tools.search.trial_stats import TrialStats, features_of, single_feature
from k8slite.lab.tools.search.weights import WEIGHTS

LENGTHS: Final = (1, 2, 4, 8)
"""The numbers of faults in the first trials."""
LENGTH_MAX: Final = 50
SECONDS_MAX: Final = 50.0
"""No further fault is added to a schedule that is this long."""
USUAL_FAILOVER_SECONDS: Final = 2.0
FIRST_PATIENCE_SECONDS: Final = 45.0
"""How long to wait for a new leader before any failover has been measured."""
FAILOVER_WAITS_MAX: Final = 2
"""Schedules stop waiting for a group's failover if this many waits have never seen one."""
UNKNOWN_WAIT_SECONDS: Final = 10
"""The time that a schedule budgets for a failover before any has been measured."""
FAILOVER_ALLOWANCE_SECONDS_MAX: Final = 5.0
"""The most time that a fixed duration includes for a failover."""
COST_SECONDS_MAX: Final = 3.0
"""Caps the score penalty for a failover, so that slow elections are still tested."""


def generate(
    space: Space, experience: TrialStats, rng: random.Random, pending: Sequence[Schedule] = ()
) -> Schedule:
    """Generate a schedule that complements the earlier trials and the `pending` schedules.

    The schedule is empty if no fault can hit any group.
    """
    count = experience.trials + len(pending)
    draft = _Draft(space, experience, rng, pending, is_dense=count >= len(LENGTHS) - 1)
    length = LENGTHS[count] if count < len(LENGTHS) else LENGTH_MAX
    while len(draft.faults) < length and draft.seconds < SECONDS_MAX and draft.choices():
        draft.add_fault()
    return Schedule(round(rng.uniform(1.0, 2.0), 1), tuple(draft.faults)).with_tail()


class _Draft:
    """A schedule under construction.

    From the fourth trial on, schedules are *dense*: to fit in more faults, most faults are short,
    and a pause lasts only until the application serves again.
    """

    def __init__(
        self,
        space: Space,
        stats: TrialStats,
        rng: random.Random,
        pending: Sequence[Schedule],
        is_dense: bool,
    ) -> None:
        self._space, self._stats, self._rng, self._is_dense = space, stats, rng, is_dense
        self.faults: list[PlannedFault] = []
        self._used = {kind for kind, _ in stats.idle}
        self._tried = Counter(stats.tried)
        for others in (each.faults for each in pending):
            for index, fault in enumerate(others):
                self._count(others[:index], fault)
        possible = list(_possible(space, stats))
        usual = (kind for kind, group in possible if not self._has_little_traffic(kind, group))
        swarm = _swarm(dict.fromkeys(usual), self._used, rng)
        self._possible = [
            each for each in possible if each[0] in swarm or self._has_little_traffic(*each)
        ]

    @property
    def seconds(self) -> float:
        """The estimated duration so far, including the waits for failovers and recoveries."""
        settling = self._stats.slowest_settling / 2
        failovers = sum(map(self._failover_wait, self.faults))
        recoveries = sum(min(each.settle, settling) for each in self.faults)
        return sum(each.seconds for each in self.faults) + failovers + recoveries

    def choices(self) -> list[tuple[str, Group]]:
        """List the (kind, group) pairs allowed next. While any kind is unused, list only those."""
        allowed = [each for each in self._possible if self._may_follow(*each)]
        return [each for each in allowed if each[0] not in self._used] or allowed

    def add_fault(self) -> None:
        """Draw several candidates for the next fault, and append the one that scores best."""
        choices = self.choices()
        weights = [profile_of(kind).weight * group.weight for kind, group in choices]
        drawn = self._rng.choices(choices, weights, k=WEIGHTS.draws)
        self.faults = max((self._extended(*each) for each in drawn), key=self._score)
        self._count(self.faults[:-1], self.faults[-1])

    def _failover_wait(self, fault: PlannedFault) -> float:
        return min(
            fault.patience, self._stats.failover_seconds(fault.group) or UNKNOWN_WAIT_SECONDS
        )

    def _has_little_traffic(self, kind: str, group: Group) -> bool:
        return kind in NETWORK_KINDS and group.name in self._stats.quiet

    def _may_follow(self, kind: str, group: Group) -> bool:
        own = [each.kind for each in self.faults if each.group == group.name]
        if kind in own and (kind in self._stats.slow or self._has_little_traffic(kind, group)):
            return False
        if profile_of(kind).is_fair or not self._space.spares_majority:
            return True
        # A later fault cannot be aimed at the same components, so it might hit a majority.
        return group.name not in CONTROL_GROUPS or all(profile_of(each).is_fair for each in own)

    def _count(self, earlier: Sequence[PlannedFault], fault: PlannedFault) -> None:
        self._used.add(fault.kind)
        self._tried.update(feature for feature, _ in features_of(earlier, fault))

    def _extended(self, kind: str, group: Group) -> list[PlannedFault]:
        """Return the faults so far plus a new one, with a random gap before it."""
        linked = [self._with_gap(each) for each in self.faults[-1:]]
        fault = draw_fault(kind, group, self.faults, self._space, self._stats, self._rng)
        if (
            self._is_dense
            and group.name not in CONTROL_GROUPS
            and not self._has_little_traffic(kind, group)
        ):
            fault = _shortened(fault, self._rng)
        return [*self.faults[:-1], *linked, fault]

    def _score(self, faults: list[PlannedFault]) -> float:
        """Rate the last of these faults by how much it is likely to reveal.

        `novelty` falls quadratically with the number of times that the fault was tried, alone or
        after its predecessor. `discovery_rate` is the fraction of its tries that reached a new
        state, and can nearly double the score. `cost` penalizes waiting for a failover, but only by
        its square root, so that such faults are still chosen.
        """
        *earlier, fault = faults
        tried = self._tried
        novelty = sum(worth / (1 + tried[each]) ** 2 for each, worth in features_of(earlier, fault))
        discovery_rate = self._stats.new_states[single_feature(fault)] / (
            1 + tried[single_feature(fault)]
        )
        # A fault that awaits a failover takes the time of several others.
        cost = 1 + min(self._failover_wait(fault), COST_SECONDS_MAX) if self._is_dense else 1.0
        return novelty * (1 + discovery_rate) / math.sqrt(cost)

    def _with_gap(self, fault: PlannedFault) -> PlannedFault:
        """Return the fault with a random gap between its start and the start of the next fault."""
        rng, stats, hold = self._rng, self._stats, fault.hold
        stops_all = fault.role in OUTAGE_ROLES and stats.sizes.get(fault.group) != 1
        is_dense = self._is_dense and fault.group not in CONTROL_GROUPS
        links = WEIGHTS.links
        if is_dense and fault.role in OUTAGE_ROLES:
            links = WEIGHTS.links_after_outage
        is_too_short_to_overlap = hold < (0.5 if is_dense else 1)
        if is_too_short_to_overlap or self._is_second_outage(fault):
            links = links._replace(overlap=0.0)
        link = rng.choices(("overlap", "return", "rest"), links)[0]
        if link == "overlap":
            gap = hold * rng.uniform(0.2, 0.85)
        elif link == "return":
            gap = hold + rng.uniform(0.1, RETURN_SECONDS - 0.1)
        elif is_dense:
            fault = attrs.evolve(fault, settle=stats.settle_seconds)
            gap = rng.uniform(0.0, 0.3)
        else:
            gap = hold + rng.uniform(RETURN_SECONDS + 0.1, 3.0)
            if stops_all:  # let the system accept writes again before the next fault
                gap += min(
                    stats.failover_seconds(fault.group) or USUAL_FAILOVER_SECONDS,
                    FAILOVER_ALLOWANCE_SECONDS_MAX,
                )
        return attrs.evolve(fault, gap=round(gap, 1))

    def _is_second_outage(self, fault: PlannedFault) -> bool:
        """Whether the last fault overlaps another, and only a later step heals one of them.

        A third fault would then wait for a leader that cannot be elected.
        """
        before = self.faults[-2:-1]
        return any(e.link == "overlap" and (e.patience or fault.patience) for e in before)


def _possible(space: Space, stats: TrialStats) -> Iterator[tuple[str, Group]]:
    """Yield each kind of fault with each group that it can hit."""
    futile = stats.futile()
    for each in space.groups:
        group = attrs.evolve(each, size=stats.sizes.get(each.name, each.size))
        for kind in group.kinds:
            if (kind, group.name) not in futile and roles_of(kind, group, space.spares_majority):
                yield kind, group


def _swarm(kinds: Iterable[str], used: set[str], rng: random.Random) -> set[str]:
    """Draw the subset of fault kinds for one schedule.

    Where possible, it includes a high-weight kind and a kind that has not been `used` yet.
    """
    known = list(kinds)
    swarm = {
        kind for kind in known if rng.random() < profile_of(kind).weight / WEIGHTS.certain_kind
    }
    strong = [kind for kind in known if profile_of(kind).weight >= WEIGHTS.strong_kind]
    if not swarm.intersection(strong) and (strong or not swarm):
        swarm.update(rng.sample(strong or known, min(1, len(known))))
    # Chance alone would keep a kind out of a short search too often.
    new = [kind for kind in known if kind not in used]
    return swarm.union([kind for kind in new if kind in strong] or new[:1])


def draw_fault(
    kind: str,
    group: Group,
    earlier: Sequence[PlannedFault],
    space: Space,
    stats: TrialStats,
    rng: random.Random,
) -> PlannedFault:
    """Draw the target role, options and duration for a fault of this kind on this group."""
    own = [each for each in earlier if each.group == group.name]
    singles = [each for each in own if each.role not in ("all", "ring")]
    roles = [r for r in roles_of(kind, group, space.spares_majority) if r != "same" or singles]
    role = rng.choices(roles, [WEIGHTS.roles[each] for each in roles])[0]
    fault = PlannedFault(id=len(earlier) + 1, kind=kind, group=group.name, role=role)
    damaged = [each for each in own if not profile_of(each.kind).is_fair]
    if damaged and not profile_of(kind).is_fair and space.spares_majority:
        fault = _again(fault, damaged[0])
    elif role == "same":
        fault = _again(fault, singles[-1])
    options = dict(group.options).get(kind) or tuple(profile_of(kind).draw_options(rng).items())
    fault = attrs.evolve(fault, options=options)
    return _timed(fault, group, stats, rng)


def _again(fault: PlannedFault, earlier: PlannedFault) -> PlannedFault:
    """Aim a fault at the pods that an earlier fault hit."""
    return attrs.evolve(fault, role=earlier.role, same_as=earlier.same_as or earlier.id)


def _timed(
    fault: PlannedFault, group: Group, stats: TrialStats, rng: random.Random
) -> PlannedFault:
    """Draw a fault's duration.

    It lasts until shortly after a new leader is elected, or ends before the peers notice, or lasts
    slightly longer than a typical failover.
    """
    known = stats.failover_seconds(group.name)
    failover = min(known or USUAL_FAILOVER_SECONDS, FIRST_PATIENCE_SECONDS)
    profile = profile_of(fault.kind)
    patience = 0.0
    deposes = fault.aim in ("leader", "minority") and profile.causes_failover
    can_await = group.has_leader and group.name not in CONTROL_GROUPS
    can_await &= known is not None or stats.awaited[group.name] < FAILOVER_WAITS_MAX
    if deposes and can_await and (known is None or rng.random() < WEIGHTS.awaits_failover):
        patience = _failover_timeout(known)
        hold = rng.uniform(1.0, 3.0)
    elif profile.ends_process and (
        fault.role in ("all", "majority") or rng.random() < WEIGHTS.returns_at_once
    ):
        hold = rng.choice([0.0, rng.uniform(0.3, 1.5)])
    else:
        hold = min(failover, FAILOVER_ALLOWANCE_SECONDS_MAX) + rng.uniform(0.5, 2.5)
    return attrs.evolve(fault, hold=round(hold, 1), patience=patience)


def _failover_timeout(usual_seconds: float | None) -> int:
    """Return how long to wait for a new leader: the usual time, plus 50% and 3 s of margin."""
    return round(3 + 1.5 * usual_seconds if usual_seconds else FIRST_PATIENCE_SECONDS)


def _shortened(fault: PlannedFault, rng: random.Random) -> PlannedFault:
    """Shorten a fault for a dense schedule. A few stay long enough to trigger timeouts."""
    stops_service = fault.role in OUTAGE_ROLES
    if rng.random() < WEIGHTS.stays_long:
        return fault
    if stops_service and profile_of(fault.kind).family in ("crash", "power"):
        return attrs.evolve(fault, hold=0.0)
    longest = 0.6 if stops_service else 1.2
    return attrs.evolve(fault, hold=min(fault.hold, round(rng.uniform(longest / 2, longest), 1)))
