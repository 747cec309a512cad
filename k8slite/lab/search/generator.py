"""Makes the schedule of the next trial from a seed and the earlier trials. Pure.

Each trial draws a subset of the kinds of faults (swarm testing: Groce et al., ISSTA 2012). Each of
its faults is the most promising of a few that are drawn: one that forms singles, pairs and triples
which were tried least, or that has led to new states.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

import attrs

from k8slite.lab.faults.options import LIFETIME
from k8slite.lab.journal.verdict import Result
from k8slite.lab.search.schedule import (
    CONTROL_GROUPS,
    RETURN_SECONDS,
    SHAPES,
    PlannedFault,
    Schedule,
)
from k8slite.lab.search.trials import Trial

__all__ = ["FAIR", "KINDS", "Experience", "Group", "Space", "generate"]


class _Kind(NamedTuple):
    family: str
    """Kinds of one family tend to show the same bugs, so they count alike in pairs and triples."""
    weight: float
    is_fair: bool = True
    """Whether a correct system keeps its data, whomever it hits."""


KINDS: Final[Mapping[str, _Kind]] = {
    "kill": _Kind("crash", 4),
    "restart": _Kind("crash", 1),
    "pause": _Kind("silence", 3),
    "partition": _Kind("silence", 4),
    "delay": _Kind("slowness", 1),
    "power-loss": _Kind("power", 3),
    "slow-disk": _Kind("slowness", 0.7),
    "skew": _Kind("clock", 3, is_fair=False),
    "corrupt": _Kind("damage", 3, is_fair=False),
    "lose-disk": _Kind("damage", 3, is_fair=False),
}
FAIR: Final = tuple(word for word, kind in KINDS.items() if kind.is_fair)
ROLES: Final = {
    "leader": 3.5, "follower": 4, "any": 4, "same": 2, "all": 2.5, "majority": 1,
    "followers": 0.8, "minority": 1, "halves": 0.7, "bridge": 0.8, "ring": 0.7,
}  # fmt: skip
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
SUSPECT_FACTOR: Final = 2.5
LENGTHS: Final = (1, 2, 4, 8)
"""The numbers of faults in the first trials."""
LENGTH_MAX: Final = 18
SECONDS_MAX: Final = 45.0
"""No further fault is added to a schedule that is this long."""
DRAWS: Final = 8
USUAL_FAILOVER_SECONDS: Final = 2.0
FIRST_PATIENCE_SECONDS: Final = 45.0
"""How long a leader is kept away for the first failover, whose duration nobody knows."""
FUTILE_TRIES: Final = 3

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

    def learn(self, trial: Trial) -> None:
        faults = trial.schedule.faults
        self.trials += bool(faults)
        self.sizes |= {app: count for app, count in trial.pods if count}
        for role, seconds in trial.failovers:
            self.failovers[role] = [*self.failovers.get(role, ())[-8:], seconds]
        for index, (fault, seen) in enumerate(zip(faults, trial.seen, strict=False)):
            self.awaited[fault.group] += bool(fault.patience)
            if trial.result is not Result.INCONCLUSIVE:
                self.tried.update(feature for feature, _ in _features(faults[:index], fault))
                self.new_states[_single(fault)] += bool(seen.new_states)
            reasons = self.idle.get((fault.kind, fault.group), [])
            is_idle = reasons is not None and not seen.took_effect
            self.idle[fault.kind, fault.group] = (
                [*(reasons or ()), seen.evidence] if is_idle else None
            )

    def futile(self) -> dict[tuple[str, str], str]:
        """The kinds that never take effect on a group, with the reason. They are not drawn."""
        return {key: why[-1] for key, why in self.idle.items() if why and len(why) >= FUTILE_TRIES}

    def failover_seconds(self, group: str) -> float | None:
        """The median duration of a group's failovers, or None if it has had none."""
        times = sorted(self.failovers.get(group, ()))
        return times[(len(times) - 1) // 2] if times else None


def generate(
    space: Space, experience: Experience, rng: random.Random, pending: Sequence[Schedule] = ()
) -> Schedule:
    """The schedule to run beside the `pending` ones. It has no faults if none can hit anything."""
    futile = experience.futile()
    groups = [
        attrs.evolve(group, size=experience.sizes.get(group.name, group.size))
        for group in space.groups
    ]
    choices = [
        (kind, group)
        for group in groups
        for kind in group.kinds
        if (kind, group.name) not in futile and roles_of(kind, group, space.spares_majority)
    ]
    used = {kind for kind, _ in experience.idle} | {f.kind for e in pending for f in e.faults}
    swarm = _swarm(dict.fromkeys(kind for kind, _ in choices), used, rng)
    choices = [(kind, group) for kind, group in choices if kind in swarm]
    count = experience.trials + len(pending)
    length = LENGTHS[count] if count < len(LENGTHS) else rng.randint(LENGTHS[-1], LENGTH_MAX)
    faults: list[PlannedFault] = []
    tried, seconds = Counter(experience.tried), 0.0
    for others in (each.faults for each in pending):
        for index, fault in enumerate(others):
            tried.update(feature for feature, _ in _features(others[:index], fault))

    def longer(kind: str, group: Group) -> list[PlannedFault]:
        """The schedule with one more fault, which begins at a time that is drawn too."""
        linked = [_with_gap(each, experience, rng) for each in faults[-1:]]
        return [*faults[:-1], *linked, _draw(kind, group, faults, space, experience, rng)]

    def promise(candidate: list[PlannedFault]) -> float:
        *earlier, fault = candidate
        novelty = sum(worth / (1 + tried[each]) ** 2 for each, worth in _features(earlier, fault))
        yields = experience.new_states[_single(fault)] / (1 + tried[_single(fault)])
        return novelty * (1 + yields)

    while choices and len(faults) < length and seconds < SECONDS_MAX:
        pool = [each for each in choices if each[0] not in used] or choices
        weights = [KINDS[kind].weight * group.weight for kind, group in pool]
        faults = max((longer(*each) for each in rng.choices(pool, weights, k=DRAWS)), key=promise)
        used.add(faults[-1].kind)
        tried.update(feature for feature, _ in _features(faults[:-1], faults[-1]))
        waits = (
            min(each.patience, experience.failover_seconds(each.group) or 10) for each in faults
        )
        seconds = sum(each.gap for each in faults) + sum(waits)
    return Schedule(round(rng.uniform(1.0, 2.0), 1), tuple(faults)).without(())


def roles_of(kind: str, group: Group, spares_majority: bool) -> list[str]:
    """Whom of a group a kind of fault can hit."""
    size, is_app = group.size, group.name not in CONTROL_GROUPS
    if not KINDS[kind].is_fair and spares_majority:
        # Only in an application can later faults be aimed at the same members.
        few = ["leader", "follower"] if group.has_leader else ["any"]
        return [*few, *["minority"] * (size >= 5)] if size >= 3 else []
    is_network = kind in ("partition", "delay")
    if size == 1:
        return ["all"]
    roles = ["leader", "follower"] if group.has_leader else ["any"]
    roles += ["all"] * (kind != "partition") + ["same"] * is_app
    roles += ["majority", *["followers"] * group.has_leader] * (size >= 3 and not is_network)
    roles += ["minority"] * (size >= 5)
    if kind == "partition" and (is_app or group.name == "raft"):
        roles += ["bridge"] * (size >= 3) + ["halves", "ring"] * (size >= 4)
    return roles


def _swarm(kinds: Iterable[str], used: set[str], rng: random.Random) -> set[str]:
    """A random subset of the kinds, with one of those that weigh most and some not `used` yet."""
    known = list(kinds)
    swarm = {kind for kind in known if rng.random() < KINDS[kind].weight / 5}
    strong = [kind for kind in known if KINDS[kind].weight >= 3]
    if not swarm.intersection(strong) and (strong or not swarm):
        swarm.update(rng.sample(strong or known, min(1, len(known))))
    # Chance alone would keep a kind out of a short search too often.
    new = [kind for kind in known if kind not in used]
    return swarm.union([kind for kind in new if kind in strong] or new[:1])


def _draw(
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
    role = rng.choices(roles, [ROLES[each] for each in roles])[0]
    fault = PlannedFault(id=len(earlier) + 1, kind=kind, group=group.name, role=role)
    damaged = [each for each in own if not KINDS[each.kind].is_fair]
    if damaged and not KINDS[kind].is_fair and space.spares_majority:
        if group.name in CONTROL_GROUPS:  # components cannot be named again, so one must do
            return _draw("kill", group, earlier, space, experience, rng)
        fault = _again(fault, damaged[0])
    elif role == "same":
        fault = _again(fault, singles[-1])
    fault = attrs.evolve(fault, options=tuple(_options(kind, rng).items()))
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
    family, patience = KINDS[fault.kind].family, 0.0
    ends_process = family in ("crash", "power", "damage")
    deposes = fault.aim in ("leader", "minority") and family not in ("slowness", "clock")
    can_await = group.has_leader and group.name not in CONTROL_GROUPS
    can_await &= known is not None or experience.awaited[group.name] < 2
    if deposes and can_await and (known is None or rng.random() < 0.7):
        patience = round(3 + 1.5 * known if known else FIRST_PATIENCE_SECONDS)
        hold = rng.uniform(1.0, 3.0)
    elif ends_process and (fault.role in ("all", "majority") or rng.random() < 0.4):
        hold = rng.choice([0.0, rng.uniform(0.3, 1.5)])
    elif rng.random() < 0.25:
        hold = rng.uniform(0.5, 1.5)
    else:
        hold = min(failover, 5.0) + rng.uniform(0.5, 2.5)
    return attrs.evolve(fault, hold=round(hold, 1), patience=patience)


def _with_gap(fault: PlannedFault, experience: Experience, rng: random.Random) -> PlannedFault:
    """Draw when the next fault follows this one."""
    hold, is_alone = fault.hold, experience.sizes.get(fault.group) == 1
    stops_all = fault.role in ("all", "majority", "followers") and not is_alone
    link = rng.choices(["overlap", "return", "rest"], [4 * (hold >= 1), 3, 2 + 2 * stops_all])[0]
    if link == "overlap":
        gap = hold * rng.uniform(0.2, 0.85)
    elif link == "return":
        gap = hold + rng.uniform(0.1, RETURN_SECONDS - 0.1)
    else:
        # After the loss of a quorum, the next fault should meet a system that has taken writes.
        election = (experience.failover_seconds(fault.group) or USUAL_FAILOVER_SECONDS) * stops_all
        gap = hold + rng.uniform(RETURN_SECONDS + 0.1, 3.0) + min(election, 5.0)
    return attrs.evolve(fault, gap=round(gap, 1))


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
        return KINDS[each.kind].family, each.group, "shape" if each.aim in SHAPES else each.aim

    worth = (KINDS[fault.kind].weight * ROLES[fault.aim]) ** 0.25
    yield _single(fault), worth * (1.2 if fault.aim == "leader" else 1)
    if earlier:
        last = earlier[-1]
        # The second fault of a suspect pair begins no other, or schedules would be chains of them.
        is_first = len(earlier) < 2 or not _is_suspect(earlier[-2], last)
        worth *= SUSPECT_FACTOR if is_first and _is_suspect(last, fault) else 1
        yield (broadly(last), last.link, broadly(fault)), worth
        yield (last.kind, last.aim, last.link, fault.kind, fault.aim), worth
    if len(earlier) > 1:
        yield (broadly(earlier[-2]), broadly(earlier[-1]), broadly(fault)), worth / 4
