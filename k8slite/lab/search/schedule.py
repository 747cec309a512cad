"""A schedule: the faults of one trial with their times, and the steps that it stands for. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from typing import Any, Final, Literal

import attrs

from k8slite.lab.faults.options import LIFETIME
from k8slite.lab.faults.vocabulary import parse_fault
from k8slite.lab.scenario import steps as s

__all__ = ["CONTROL_GROUPS", "SHAPES", "WORDS_FAULTS_MAX", "Link", "PlannedFault", "Schedule"]

Link = Literal["overlap", "return", "rest"]
"""When a fault begins: while the one before lasts, just after its healing, or later."""

CONTROL_GROUPS: Final = ("raft", "apiserver", "scheduler", "controller-manager")
SHAPES: Final = ("halves", "bridge", "ring")
RETURN_SECONDS: Final = 1.25
"""For how long after its healing a target counts as having just come back."""
REST_SECONDS_MAX: Final = 5.0
TAIL_SECONDS: Final = 1.0
WORDS_FAULTS_MAX: Final = 4
"""A sentence about more faults would be unreadable."""

_WHO: Final = {
    "leader": "the leader{of}",
    "follower": "a follower{of}",
    "followers": "all followers{of}",
    "any": "one {member}{of}",
    "minority": "a minority{of}",
    "majority": "a majority{of}",
    "all": "every {member}{of}",
}
_OURS: Final = {
    "raft": "the store",
    "apiserver": "the API servers",
    "scheduler": "the schedulers",
    "controller-manager": "the controller managers",
}
_SPLIT: Final = {"halves": "in halves", "bridge": "around a bridge", "ring": "into a ring"}
_WHAT: Final = {
    "kill": "{be} killed",
    "pause": "{be} paused",
    "restart": "{be} restarted",
    "partition": "{be} cut off",
    "power-loss": "lose{s} power",
    "delay": "get{s} a slow network",
    "slow-disk": "get{s} a slow disk",
    "skew": "get{s} a wrong clock",
    "lose-disk": "lose{s} a disk",
    "corrupt": "get{s} damaged files",
}


@attrs.frozen(kw_only=True)
class PlannedFault:
    """One fault of a schedule. Its times count from its start, or from the failover it awaits."""

    id: int
    kind: str
    group: str
    """The name of an application, or one of CONTROL_GROUPS."""
    role: str
    """Whom of the group it hits, such as `leader` or `all`, or one of SHAPES."""
    same_as: int = 0
    """The id of an earlier fault, whose pods it hits again. `role` is then that fault's."""
    options: tuple[tuple[str, Any], ...] = ()
    hold: float = 0.0
    """The time until it is healed."""
    gap: float = TAIL_SECONDS
    """The time until the next fault begins."""
    patience: float = 0.0
    """If not 0: it first lasts until another pod leads, but at most so long."""

    @property
    def aim(self) -> str:
        """Its role, or `same` if it hits the pods of an earlier fault."""
        return "same" if self.same_as else self.role

    @property
    def link(self) -> Link:
        """How the next fault follows this one."""
        if self.gap < self.hold:
            return "overlap"
        return "return" if self.gap < self.hold + RETURN_SECONDS else "rest"

    def step(self, name: str = "") -> s.Inject:
        """The step that starts it. Raises Invalid."""
        role = "all" if self.role in SHAPES else self.role
        target = f"{'app' if role == 'all' else role}:{self.group}"
        if self.same_as or self.group in CONTROL_GROUPS:
            target = f"hit:{_name(self.same_as)}" if self.same_as else f"{self.group}-{role}"
        body = {"target": target, **dict(self.options)}
        body |= {"shape": self.role} if self.aim in SHAPES else {}
        body["for"] = "inf" if self.patience else LIFETIME.write(self.hold)
        return s.Inject(parse_fault(self.kind, body), name)

    def words(self, with_group: bool, is_alone: bool = False) -> str:
        """What happens, such as "the leader is killed". `is_alone`: its group has one member."""
        is_ours = self.group in CONTROL_GROUPS
        group = _OURS.get(self.group, self.group)
        member, of = "member" if is_ours else "pod", f" of {group}" * (with_group or is_ours)
        if self.aim in SHAPES:
            return f"{group} is split {_SPLIT[self.role]}"
        if self.same_as:
            who = "that pod" if self.role in ("leader", "follower", "any") else "that side"
        else:
            who = ("the {member}{of}" if is_alone else _WHO[self.role]).format(member=member, of=of)
        what = _WHAT.get(self.kind, f"{{be}} hit by {self.kind}")
        forms = {"be": "are", "s": ""} if self.aim == "followers" else {"be": "is", "s": "s"}
        return f"{who} {what.format(**forms)}"


def _name(id_: int) -> str:
    return f"fault-{id_}"


@attrs.frozen
class Schedule:
    """Faults in the order of their start. The first begins after `lead` seconds of load."""

    lead: float
    faults: tuple[PlannedFault, ...] = ()

    @property
    def seconds(self) -> float:
        """How long it lasts, without the waits for failovers."""
        return self.lead + sum(each.gap for each in self.faults)

    def steps(self) -> tuple[s.Step, ...]:
        """The steps of an ordinary scenario."""
        referred = {each.same_as for each in self.faults}
        steps: list[s.Step] = [s.Wait(self.lead)]
        to_heal: dict[str, float] = {}
        for each in self.faults:
            name = _name(each.id) if each.patience or each.id in referred else ""
            steps.append(each.step(name))
            if each.patience:
                steps.append(s.WaitUntil(s.FailedOver(each.group), each.patience, required=False))
                to_heal[name] = each.hold
            steps += _waiting(each.gap, to_heal)
        return (*steps, *_waiting(max(to_heal.values(), default=0.0), to_heal))

    def without(self, ids: Collection[int], *, keep_lead: bool = False) -> Schedule:
        """The schedule without these faults.

        The others keep their distances, except for long idle times. With `keep_lead`, the first
        that is left also keeps its time, for failures that need a certain amount of data.
        """
        kept: list[PlannedFault] = []
        lead, heirs = self.lead, dict[int, int]()
        for each in self.faults:
            if each.id in ids:
                if kept:
                    last = kept[-1]
                    gap = max(last.gap, min(last.gap + each.gap, last.hold + REST_SECONDS_MAX))
                    kept[-1] = attrs.evolve(last, gap=round(gap, 2))
                elif keep_lead:
                    lead = round(lead + each.gap, 2)
            elif each.same_as in ids:  # the first that is left draws the pods for the others
                kept.append(attrs.evolve(each, same_as=heirs.get(each.same_as, 0)))
                heirs.setdefault(each.same_as, each.id)
            else:
                kept.append(each)
        kept = [_without_shape(each) for each in kept]
        if kept:
            kept[-1] = attrs.evolve(kept[-1], gap=round(kept[-1].hold + TAIL_SECONDS, 2))
        return Schedule(lead, tuple(kept))

    def words(self, pods: Iterable[tuple[str, int]] = ()) -> str:
        """Its faults as a clause, such as "a follower is paused, and then the leader is killed".

        `pods` says how many each application has.
        """
        alone = [app for app, count in pods if count == 1]
        with_group = len({each.group for each in self.faults}) > 1
        words = [each.words(with_group, each.group in alone) for each in self.faults]
        parts = words[:1]
        for number, before in enumerate(self.faults[:-1], 1):
            if before.patience and before.group == self.faults[number].group:
                words[number] = words[number].replace("the leader", "the new leader")
            after = "meanwhile" if before.link == "overlap" else "then"
            is_last = number == len(words) - 1
            again = " again" * (words[number] == words[number - 1] and before.role == "all")
            parts.append(f"{'and ' * is_last}{after} {words[number]}{again}")
        return ", ".join(parts)


def _without_shape(fault: PlannedFault) -> PlannedFault:
    """The fault, aimed at a minority if it has inherited a shape, which only partitions have."""
    is_misfit = fault.aim in SHAPES and fault.kind != "partition"
    return attrs.evolve(fault, role="minority") if is_misfit else fault


def _waiting(seconds: float, to_heal: dict[str, float]) -> Iterator[s.Step]:
    """Wait, and meanwhile heal the faults whose time runs out. Updates their remaining times."""
    waited = 0.0
    for name, due in sorted(to_heal.items(), key=lambda pair: pair[1]):
        if due > seconds:
            to_heal[name] = round(due - seconds, 2)
            continue
        if due > waited:
            yield s.Wait(round(due - waited, 2))
        yield s.Heal(name)
        waited = due
        del to_heal[name]
    if seconds > waited:
        yield s.Wait(round(seconds - waited, 2))
