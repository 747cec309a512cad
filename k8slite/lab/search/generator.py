"""Makes a schedule of faults at random times, from a seed and the earlier trials. Pure.

Each trial draws a subset of the kinds of faults (swarm testing: Groce et al., ISSTA 2012). Each of
its faults is the most promising of a few that are drawn: one that forms singles and pairs
which were tried least, or that has led to new states.
"""

from __future__ import annotations

import math
import random
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

import attrs

from k8slite.lab.faults.options import LIFETIME
from k8slite.lab.journal.verdict import Result
from k8slite.lab.search.planned import CONTROL_GROUPS, RETURN_SECONDS, SHAPES, PlannedFault
from k8slite.lab.search.schedule import Schedule
from k8slite.lab.search.trials import Trial
from k8slite.lab.search.weights import WEIGHTS

__all__ = ["FAIR", "KINDS", "Experience", "Group", "Space", "generate"]


class _Kind(NamedTuple):
    family: str
    """Kinds of one family tend to show the same bugs, so they count alike in pairs."""
    weight: float
    is_fair: bool = True
    """Whether a correct system keeps its data, whomever it hits."""


KINDS: Final[Mapping[str, _Kind]] = {
    word: _Kind(
        family, WEIGHTS.kinds.get(word, WEIGHTS.strong_kind), family not in ("clock", "damage")
    )
    for word, family in {
        "kill": "crash",
        "restart": "crash",
        "pause": "silence",
        "partition": "silence",
        "delay": "slowness",
        "power-loss": "power",
        "slow-disk": "slowness",
        "skew": "clock",
        "corrupt": "damage",
        "lose-disk": "damage",
    }.items()
}
OF_PLUG_INS: Final = _Kind("plug-in", WEIGHTS.strong_kind)
FAIR: Final = tuple(word for word, kind in KINDS.items() if kind.is_fair)
SUSPECTS: Final = {
    ("leader", "overlap", "leader"),  # a new leader is lost, too
    ("follower", "overlap", "leader"),  # a member is behind when the leader is lost
    ("follower", "return", "leader"),
    ("one", "overlap", "same"),  # a member is hit again before it has caught up
    ("one", "return", "same"),
    ("all", "rest", "leader"),  # what was rebuilt from the disks must survive a failover
}
"""The pairs of faults in which replication tends to go wrong: whom the first hits, how the second
follows, and whom that hits."""
LENGTHS: Final = (1, 2, 4, 8)
"""The numbers of faults in the first trials."""
LENGTH_MAX: Final = 50
SECONDS_MAX: Final = 50.0
"""No further fault is added to a schedule that is this long."""
USUAL_FAILOVER_SECONDS: Final = 2.0
FIRST_PATIENCE_SECONDS: Final = 45.0
"""How long a leader is kept away for the first failover, whose duration nobody knows."""
FUTILE_TRIES: Final = 3
FIRST_SETTLE_SECONDS: Final = 30.0
SETTLE_SECONDS_MIN: Final = 8.0
SHORT_WAIT_SECONDS_MIN: Final = 6.0
SLOW_SECONDS: Final = 8.0
"""A kind of fault is slow if it takes so much longer than planned, as a restart of a program does
that ignores SIGTERM."""
NETWORK_KINDS: Final = ("partition", "delay")
WIDE_ROLES: Final = ("all", "majority", "followers")
"""The roles without which no quorum is left."""

Feature = tuple[object, ...]


@attrs.frozen
class Group:
    """An application, or a part of the control plane, with the kinds of faults that can hit it."""

    name: str
    kinds: tuple[str, ...]
    size: int = 0
    """The number of its members, unless a trial has seen another."""
    has_leader: bool = False
    weight: float = 1.0
    point_kinds: tuple[str, ...] = ()
    """The kinds of faults that are aimed at its points."""
    tasks: tuple[str, ...] = ()
    """The tasks of maintenance that must succeed without faults."""
    tasks_in_pods: tuple[str, ...] = ()
    """Those of the tasks that run in one pod."""
    routines: tuple[str, ...] = ()
    """What Kubernetes does to it, such as an eviction."""
    options: tuple[tuple[str, tuple[tuple[str, Any], ...]], ...] = ()
    """The options for each kind of fault of a plug-in."""

    def without(self, words: Collection[str]) -> Group:
        """The group without these kinds of faults and these tasks."""

        def others(names: tuple[str, ...]) -> tuple[str, ...]:
            return tuple(name for name in names if name not in words)

        return attrs.evolve(
            self,
            kinds=others(self.kinds),
            # All faults at points end with a kill or worse.
            point_kinds=() if "kill" in words else others(self.point_kinds),
            tasks=others(self.tasks),
            routines=others(self.routines),
        )


@attrs.frozen
class Space:
    """All that schedules are made of."""

    groups: tuple[Group, ...]
    spares_majority: bool = True
    """Whether the unfair faults of a trial hit only one minority of each group."""


@attrs.define
class Experience:
    """What the earlier trials have taught. Its size is bounded by that of the space."""

    trials: int = 0
    tried: Counter[Feature] = attrs.Factory(Counter)
    new_states: Counter[Feature] = attrs.Factory(Counter)
    sizes: dict[str, int] = attrs.Factory(dict)
    failovers: dict[str, list[float]] = attrs.Factory(dict)
    """The durations of the latest failovers, by group."""
    awaited: Counter[str] = attrs.Factory(Counter)
    """By group, how often a failover was awaited."""
    idle: dict[tuple[str, str], list[str] | None] = attrs.Factory(dict)
    """By kind and group, why such faults had no effect. None once one has had an effect."""
    slow: set[str] = attrs.Factory(set)
    """The kinds of faults that have taken much longer than planned."""
    slowest_settling: float = 0.0
    slowest_recovery: float = 0.0
    quiet: set[str] = attrs.Factory(set)
    """The groups of one pod on which a fault of the network has met no packet. Their clients run
    beside them, so such faults hit little but probes, and a schedule gets one of each kind."""

    def learn(self, trial: Trial) -> None:
        """Take note of a trial whose schedule `generate` has made."""
        faults = trial.schedule.faults
        if faults:
            self.trials += 1
        self.learn_times(trial)
        for index, (fault, seen) in enumerate(zip(faults, trial.seen, strict=False)):
            if fault.patience:
                self.awaited[fault.group] += 1
            elif fault.kind == "restart" and seen.end - seen.start > fault.hold + SLOW_SECONDS:
                self.slow.add(fault.kind)
            if trial.result is not Result.INCONCLUSIVE:
                self.tried.update(feature for feature, _ in _features(faults[:index], fault))
                self.new_states[_single(fault)] += min(seen.new_states, 1)
            reasons = self.idle.setdefault((fault.kind, fault.group), [])
            if seen.took_effect:
                self.idle[fault.kind, fault.group] = None
            elif reasons is not None:
                reasons.append(seen.evidence)
            is_alone = self.sizes.get(fault.group) == 1
            if is_alone and fault.kind in NETWORK_KINDS and not seen.took_effect:
                self.quiet.add(fault.group)

    def learn_times(self, trial: Trial) -> None:
        """Take note of the sizes and durations that any trial shows."""
        self.sizes |= {app: count for app, count in trial.pods if count}
        for role, seconds in trial.failovers:
            self.failovers[role] = [*self.failovers.get(role, ())[-8:], seconds]
        if trial.result is Result.PASS:
            self.slowest_settling = max(self.slowest_settling, trial.settling_seconds)
            self.slowest_recovery = max(self.slowest_recovery, trial.recovery_seconds)

    @property
    def settle_seconds(self) -> float:
        """How long a schedule waits for the application between two faults."""
        if not self.sizes or not self.slowest_settling:
            return FIRST_SETTLE_SECONDS
        return round(max(SETTLE_SECONDS_MIN, 2.5 * self.slowest_settling, self.short_wait))

    @property
    def short_wait(self) -> float:
        """A wait after which the application is unlikely to recover any more."""
        return round(
            max(SHORT_WAIT_SECONDS_MIN, 1.5 * self.slowest_recovery, 1.5 * self.slowest_settling)
        )

    def futile(self) -> dict[tuple[str, str], str]:
        """The kinds that never take effect on a group, with the reason. They are not drawn."""
        found = {key: why[-1] for key, why in self.idle.items() if why and len(why) >= FUTILE_TRIES}
        for group in (name for name, size in self.sizes.items() if size == 1):
            # A single pod whose clients run beside it has no traffic, which one try shows.
            tries = [self.idle.get((kind, group), []) for kind in NETWORK_KINDS]
            if None not in tries and (why := next(filter(None, tries), None)):
                found |= {(kind, group): why[-1] for kind in NETWORK_KINDS}
        return found

    def failover_seconds(self, group: str) -> float | None:
        """The median duration of a group's failovers, or None if it has had none."""
        times = sorted(self.failovers.get(group, ()))
        return times[(len(times) - 1) // 2] if times else None


def kind_of(word: str) -> _Kind:
    return KINDS.get(word, OF_PLUG_INS)


def generate(
    space: Space, experience: Experience, rng: random.Random, pending: Sequence[Schedule] = ()
) -> Schedule:
    """The schedule to run beside the `pending` ones. It has no faults if none can hit anything."""
    count = experience.trials + len(pending)
    draft = _Draft(space, experience, rng, pending, is_brisk=count >= len(LENGTHS) - 1)
    length = LENGTHS[count] if count < len(LENGTHS) else LENGTH_MAX
    while len(draft.faults) < length and draft.seconds < SECONDS_MAX and draft.choices():
        draft.add_fault()
    return Schedule(round(rng.uniform(1.0, 2.0), 1), tuple(draft.faults)).with_tail()


class _Draft:
    """A schedule that grows by one fault at a time.

    A brisk one has shorter faults, and rests only until its application serves again.
    """

    def __init__(
        self,
        space: Space,
        experience: Experience,
        rng: random.Random,
        pending: Sequence[Schedule],
        is_brisk: bool,
    ) -> None:
        self._space, self._experience, self._rng, self._is_brisk = space, experience, rng, is_brisk
        self.faults: list[PlannedFault] = []
        self._used = {kind for kind, _ in experience.idle}
        self._tried = Counter(experience.tried)
        for others in (each.faults for each in pending):
            for index, fault in enumerate(others):
                self._count(others[:index], fault)
        possible = list(_possible(space, experience))
        usual = (kind for kind, group in possible if not self._is_rare(kind, group))
        swarm = _swarm(dict.fromkeys(usual), self._used, rng)
        self._possible = [each for each in possible if each[0] in swarm or self._is_rare(*each)]

    @property
    def seconds(self) -> float:
        """How long the faults will probably take."""
        settling = self._experience.slowest_settling / 2
        failovers = sum(map(self._failover_wait, self.faults))
        recoveries = sum(min(each.settle, settling) for each in self.faults)
        return sum(each.seconds for each in self.faults) + failovers + recoveries

    def choices(self) -> list[tuple[str, Group]]:
        """The kinds and groups for the next fault. Kinds that no trial has used come first."""
        allowed = [each for each in self._possible if self._may_follow(*each)]
        return [each for each in allowed if each[0] not in self._used] or allowed

    def add_fault(self) -> None:
        """Draw a few faults, and keep the most promising."""
        choices = self.choices()
        weights = [kind_of(kind).weight * group.weight for kind, group in choices]
        drawn = self._rng.choices(choices, weights, k=WEIGHTS.draws)
        self.faults = max((self._longer(*each) for each in drawn), key=self._promise)
        self._count(self.faults[:-1], self.faults[-1])

    def _failover_wait(self, fault: PlannedFault) -> float:
        return min(fault.patience, self._experience.failover_seconds(fault.group) or 10)

    def _is_rare(self, kind: str, group: Group) -> bool:
        return kind in NETWORK_KINDS and group.name in self._experience.quiet

    def _may_follow(self, kind: str, group: Group) -> bool:
        own = [each.kind for each in self.faults if each.group == group.name]
        if kind in own and (kind in self._experience.slow or self._is_rare(kind, group)):
            return False
        if kind_of(kind).is_fair or not self._space.spares_majority:
            return True
        # A later fault cannot be aimed at the same components, so it might hit a majority.
        return group.name not in CONTROL_GROUPS or all(kind_of(each).is_fair for each in own)

    def _count(self, earlier: Sequence[PlannedFault], fault: PlannedFault) -> None:
        self._used.add(fault.kind)
        self._tried.update(feature for feature, _ in _features(earlier, fault))

    def _longer(self, kind: str, group: Group) -> list[PlannedFault]:
        """The faults with one more, which begins at a time that is drawn too."""
        linked = [self._with_gap(each) for each in self.faults[-1:]]
        fault = draw_fault(kind, group, self.faults, self._space, self._experience, self._rng)
        if self._is_brisk and group.name not in CONTROL_GROUPS and not self._is_rare(kind, group):
            fault = _briefer(fault, self._rng)
        return [*self.faults[:-1], *linked, fault]

    def _promise(self, faults: list[PlannedFault]) -> float:
        *earlier, fault = faults
        tried = self._tried
        novelty = sum(worth / (1 + tried[each]) ** 2 for each, worth in _features(earlier, fault))
        yields = self._experience.new_states[_single(fault)] / (1 + tried[_single(fault)])
        # A fault that awaits a failover takes the time of several others.
        seconds = 1 + min(self._failover_wait(fault), 3.0) if self._is_brisk else 1.0
        return novelty * (1 + yields) / math.sqrt(seconds)

    def _with_gap(self, fault: PlannedFault) -> PlannedFault:
        """Draw when the next fault follows the last one."""
        rng, experience, hold = self._rng, self._experience, fault.hold
        stops_all = fault.role in WIDE_ROLES and experience.sizes.get(fault.group) != 1
        is_brisk = self._is_brisk and fault.group not in CONTROL_GROUPS
        links = WEIGHTS.links
        if is_brisk and fault.role in WIDE_ROLES:
            links = WEIGHTS.links_after_outage
        if hold < (0.5 if is_brisk else 1) or self._is_second_outage(fault):
            links = links._replace(overlap=0.0)
        link = rng.choices(("overlap", "return", "rest"), links)[0]
        if link == "overlap":
            gap = hold * rng.uniform(0.2, 0.85)
        elif link == "return":
            gap = hold + rng.uniform(0.1, RETURN_SECONDS - 0.1)
        elif is_brisk:
            fault, gap = (
                attrs.evolve(fault, settle=experience.settle_seconds),
                rng.uniform(0.0, 0.3),
            )
        else:
            gap = hold + rng.uniform(RETURN_SECONDS + 0.1, 3.0)
            if stops_all:  # the next fault should meet a system that has taken writes again
                gap += min(experience.failover_seconds(fault.group) or USUAL_FAILOVER_SECONDS, 5.0)
        return attrs.evolve(fault, gap=round(gap, 1))

    def _is_second_outage(self, fault: PlannedFault) -> bool:
        """Whether the last fault overlaps another, and only a later step heals one of them.

        A third fault would then wait for a leader that cannot be elected.
        """
        before = self.faults[-2:-1]
        return any(e.link == "overlap" and (e.patience or fault.patience) for e in before)


def _possible(space: Space, experience: Experience) -> Iterator[tuple[str, Group]]:
    """Each kind of fault with each group that it can hit."""
    futile = experience.futile()
    for each in space.groups:
        group = attrs.evolve(each, size=experience.sizes.get(each.name, each.size))
        for kind in group.kinds:
            if (kind, group.name) not in futile and roles_of(kind, group, space.spares_majority):
                yield kind, group


def roles_of(kind: str, group: Group, spares_majority: bool) -> list[str]:
    """Whom of a group a kind of fault can hit."""
    size, is_app = group.size, group.name not in CONTROL_GROUPS
    roles = ["leader", "follower"] if group.has_leader else ["any"]
    minority = ["minority"] if size >= 5 else []
    if not kind_of(kind).is_fair and spares_majority:
        return roles + minority if size >= 3 else []
    if size == 1 or "target" in dict(dict(group.options).get(kind, ())):
        return ["all"]
    if kind != "partition":
        roles.append("all")
    if is_app:
        roles.append("same")
    if size >= 3 and kind not in NETWORK_KINDS:
        roles += ["majority", "followers"] if group.has_leader else ["majority"]
    roles += minority
    if kind == "partition" and (is_app or group.name == "raft") and size >= 3:
        roles += ["bridge", "halves", "ring"] if size >= 4 else ["bridge"]
    return roles


def _swarm(kinds: Iterable[str], used: set[str], rng: random.Random) -> set[str]:
    """A random subset of the kinds, with one of those that weigh most and some not `used` yet."""
    known = list(kinds)
    swarm = {kind for kind in known if rng.random() < kind_of(kind).weight / WEIGHTS.certain_kind}
    strong = [kind for kind in known if kind_of(kind).weight >= WEIGHTS.strong_kind]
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
    experience: Experience,
    rng: random.Random,
) -> PlannedFault:
    """A fault of this kind on this group, with a role and times."""
    own = [each for each in earlier if each.group == group.name]
    singles = [each for each in own if each.role not in ("all", "ring")]
    roles = [r for r in roles_of(kind, group, space.spares_majority) if r != "same" or singles]
    role = rng.choices(roles, [WEIGHTS.roles[each] for each in roles])[0]
    fault = PlannedFault(id=len(earlier) + 1, kind=kind, group=group.name, role=role)
    damaged = [each for each in own if not kind_of(each.kind).is_fair]
    if damaged and not kind_of(kind).is_fair and space.spares_majority:
        fault = _again(fault, damaged[0])
    elif role == "same":
        fault = _again(fault, singles[-1])
    options = dict(group.options).get(kind) or tuple(_options(kind, rng).items())
    fault = attrs.evolve(fault, options=options)
    return _timed(fault, group, experience, rng)


def _again(fault: PlannedFault, earlier: PlannedFault) -> PlannedFault:
    return attrs.evolve(fault, role=earlier.role, same_as=earlier.same_as or earlier.id)


def _options(kind: str, rng: random.Random) -> dict[str, Any]:
    if kind in ("delay", "slow-disk"):
        return {"by": LIFETIME.write(rng.choice([0.1, 0.3, 1.0]))}
    if kind == "skew":
        return {"by": rng.choice(["", "-"]) + rng.choice(["2s", "30s", "5m"])}
    return {"truncate": 100} if kind == "corrupt" and rng.random() < 0.5 else {}


def _timed(
    fault: PlannedFault, group: Group, experience: Experience, rng: random.Random
) -> PlannedFault:
    """Draw how long a fault lasts."""
    known = experience.failover_seconds(group.name)
    failover = min(known or USUAL_FAILOVER_SECONDS, FIRST_PATIENCE_SECONDS)
    family, patience = kind_of(fault.kind).family, 0.0
    ends_process = family in ("crash", "power", "damage")
    deposes = fault.aim in ("leader", "minority") and family not in ("slowness", "clock")
    can_await = group.has_leader and group.name not in CONTROL_GROUPS
    can_await &= known is not None or experience.awaited[group.name] < 2
    if deposes and can_await and (known is None or rng.random() < WEIGHTS.awaits_failover):
        patience = round(3 + 1.5 * known if known else FIRST_PATIENCE_SECONDS)
        hold = rng.uniform(1.0, 3.0)
    elif ends_process and (
        fault.role in ("all", "majority") or rng.random() < WEIGHTS.returns_at_once
    ):
        hold = rng.choice([0.0, rng.uniform(0.3, 1.5)])
    else:
        hold = min(failover, 5.0) + rng.uniform(0.5, 2.5)
    return attrs.evolve(fault, hold=round(hold, 1), patience=patience)


def _briefer(fault: PlannedFault, rng: random.Random) -> PlannedFault:
    """Mostly, the fault with a fraction of its duration. Some stay long enough for timeouts."""
    stops_service = fault.role in WIDE_ROLES
    if rng.random() < WEIGHTS.stays_long:
        return fault
    if stops_service and kind_of(fault.kind).family in ("crash", "power"):
        return attrs.evolve(fault, hold=0.0)
    longest = 0.6 if stops_service else 1.2
    return attrs.evolve(fault, hold=min(fault.hold, round(rng.uniform(longest / 2, longest), 1)))


def _is_suspect(first: PlannedFault, second: PlannedFault) -> bool:
    who = "one" if second.aim == "same" else "all" if first.role == "majority" else first.role
    return (who, first.link, second.aim) in SUSPECTS


def _single(fault: PlannedFault) -> Feature:
    return fault.kind, fault.group, fault.aim


def _features(
    earlier: Sequence[PlannedFault], fault: PlannedFault
) -> Iterator[tuple[Feature, float]]:
    """The combinations that a fault completes, each with what it is worth when it is new.

    The usual suspects are worth more, so that a short search tries them first.
    """

    def broadly(each: PlannedFault) -> Feature:
        return kind_of(each.kind).family, each.group, "shape" if each.aim in SHAPES else each.aim

    worth = (kind_of(fault.kind).weight * WEIGHTS.roles[fault.aim]) ** WEIGHTS.damping
    yield _single(fault), worth * (WEIGHTS.leader if fault.aim == "leader" else 1)
    if earlier:
        last = earlier[-1]
        # The second fault of a suspect pair begins no other, or schedules would be chains of them.
        is_first = len(earlier) < 2 or not _is_suspect(earlier[-2], last)
        worth *= WEIGHTS.suspect if is_first and _is_suspect(last, fault) else 1
        yield (broadly(last), last.link, broadly(fault)), worth
