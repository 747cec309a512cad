"""Defines a schedule, the timed faults of one trial, and converts it to scenario steps. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Final

import attrs

from k8slite.lab.scenario import steps as s
from k8slite.lab.tools.search.fault_kinds import profile_of
from k8slite.lab.tools.search.planned_fault import (
    SHAPES,
    SINGLE_ROLES,
    TAIL_SECONDS,
    PlannedFault,
    Seen,
    Stage,
)

REST_SECONDS_MAX: Final = 5.0
WORDS_FAULTS_MAX: Final = 4
"""A sentence about more faults would be unreadable."""
ORDINALS: Final = ("first", "second", "third")


@attrs.frozen
class Schedule:
    """Faults in the order of their start. The first begins after `lead` seconds of load."""

    lead: float
    faults: tuple[PlannedFault, ...] = ()
    short_wait: float = attrs.field(default=0.0, eq=False)
    """If nonzero, a recovery timeout that replaces the scenario's longer one."""

    @property
    def seconds(self) -> float:
        """How long it lasts, without the waits for failovers, points and recoveries."""
        return self.lead + sum(each.seconds for each in self.faults)

    def steps(self, *, named: bool = False) -> tuple[s.Step, ...]:
        """Convert the schedule to scenario steps. With `named`, every fault's step gets a name."""
        referred = {each.same_as for each in self.faults}
        is_at_first_start = self.faults and self.faults[0].stage is Stage.FIRST_START
        steps: list[s.Step] = [] if is_at_first_start else [s.Wait(self.lead)]
        to_heal: dict[str, float] = {}
        for each in self.faults:
            if each.moment:
                steps += each.steps_at(each.moment)
            else:
                needs_name = named or each.patience or each.settle or each.id in referred
                steps += _steps_of(each, each.name if needs_name else "", to_heal)
            if each is self.faults[-1] and steps[-1] == each.until_served():
                steps.pop()  # the run waits for the recovery anyway
            steps += _waiting(each.gap, to_heal)
        return (*steps, *_healing_all(to_heal))

    def without(self, ids: Collection[int], *, keep_lead: bool = False) -> Schedule:
        """Return a copy without these faults.

        The other faults keep their spacing, but long pauses are shortened. With `keep_lead`, the
        first remaining fault also keeps its start time, for failures that need a certain amount of
        data.
        """
        kept: list[PlannedFault] = []
        lead = self.lead
        for each in _relinked(self.faults, ids):
            if each.id not in ids:
                kept.append(each)
            elif kept and not kept[-1].settle:
                last = kept[-1]
                gap = min(last.gap + each.seconds, last.hold + REST_SECONDS_MAX)
                kept[-1] = attrs.evolve(last, gap=round(max(last.gap, gap), 2))
            elif keep_lead and not kept:
                lead = round(lead + each.seconds, 2)
        return Schedule(lead, tuple(kept)).with_tail()

    def with_tail(self) -> Schedule:
        """Return a copy whose load continues for TAIL_SECONDS after the last fault ends."""
        if not self.faults:
            return self
        last = self.faults[-1]
        gap = round(TAIL_SECONDS + (0.0 if last.settle else last.hold), 2)
        return Schedule(self.lead, (*self.faults[:-1], attrs.evolve(last, gap=gap)))

    def with_wait_for(self, fault: PlannedFault, seconds: float) -> Schedule:
        """Return a copy with one fault replaced by a wait, and all other timing unchanged."""
        index = [each.id for each in self.faults].index(fault.id)
        faults = _relinked(self.faults, [fault.id])
        before = Schedule(self.lead, tuple(faults[:index])).prolonged(seconds)
        return Schedule(before.lead, (*before.faults, *faults[index + 1 :]))

    def prolonged(self, seconds: float) -> Schedule:
        """Return a copy whose load runs `seconds` longer after the last fault."""
        if not self.faults:
            return Schedule(round(self.lead + seconds, 1))
        last = self.faults[-1]
        return self.replacing(attrs.evolve(last, gap=round(last.gap + seconds, 1)))

    def replacing(self, *others: PlannedFault) -> Schedule:
        """Return a copy in which these faults replace the faults with the same IDs."""
        by_id = {each.id: each for each in others}
        return Schedule(self.lead, tuple(by_id.get(each.id, each) for each in self.faults))

    def words(self, pods: Iterable[tuple[str, int]] = (), seen: Sequence[Seen] = ()) -> str:
        """Describe the faults, as in "a follower is paused, and then the leader is killed".

        `pods` gives each application's number of pods, and `seen` the faults' outcomes in a run.
        """
        alone = [app for app, count in pods if count == 1]
        clauses = [self._clause(index, alone, seen) for index in range(len(self.faults))]
        parts = clauses[:1]
        for index, before in enumerate(self.faults[:-1], 1):
            overlaps = before.link == "overlap"
            if index < len(seen):
                overlaps = seen[index].start < seen[index - 1].end
            part = f"{'meanwhile' if overlaps else 'then'} {clauses[index]}"
            if clauses[index] == clauses[index - 1] and before.role == "all":
                part += " again"
            parts.append(f"and {part}" if index == len(clauses) - 1 else part)
        return ", ".join(parts)

    def _clause(self, index: int, alone: Collection[str], seen: Sequence[Seen]) -> str:
        fault = self.faults[index]
        who = fault.who(len({each.group for each in self.faults}) > 1, fault.group in alone)
        if fault.same_as and not fault.members:
            who = self._earlier_target(index) or who
        if index >= len(seen):
            return fault.clause(who)
        if self._hits_new_leader(index, seen):
            who = who.replace("the leader", "the new leader")
        own = seen[index]
        clause = fault.clause(who, "one" if 0 < own.reached < len(own.members) else "it")
        if own.lost_volumes:
            clause += f", which deletes the emptyDir {' and '.join(own.lost_volumes)}"
        return clause

    def _earlier_target(self, index: int) -> str:
        """Name the earlier fault whose pods are hit, or return "" if "that pod" is unambiguous."""
        fault, before = self.faults[index], self.faults[index - 1]
        if fault.same_as in (before.id, before.same_as):
            return ""
        position = [each.id for each in self.faults].index(fault.same_as)
        noun = "pod" if fault.role in SINGLE_ROLES else "side"
        if position < len(ORDINALS):
            return f"the {noun} of the {ORDINALS[position]} fault"
        return f"the {noun} of fault {position + 1}"

    def _hits_new_leader(self, index: int, seen: Sequence[Seen]) -> bool:
        """Whether the leader has changed since the previous fault that was aimed at a leader."""
        leaders = [
            own.members
            for fault, own in zip(self.faults[: index + 1], seen, strict=False)
            if fault.aim == "leader" and fault.group == self.faults[index].group
            if own.members and not fault.members
        ]
        return len(leaders) > 1 and leaders[-1] != leaders[-2]


def _steps_of(fault: PlannedFault, name: str, to_heal: dict[str, float]) -> Iterator[s.Step]:
    """Yield the steps of a timed fault, adding it to `to_heal` if it needs a heal step."""
    yield fault.starting(name)
    if fault.patience:
        yield s.WaitUntil(s.FailedOver(fault.group), fault.patience, required=False)
        to_heal[name] = fault.hold
    if fault.settle:
        yield from _healing_all(to_heal)
        if not (fault.task or fault.patience):
            yield s.WaitUntil(s.Ended(name), required=False)
        yield fault.until_served()


def _relinked(faults: Sequence[PlannedFault], leaving: Collection[int]) -> list[PlannedFault]:
    """Redirect `same_as` references away from the faults that are being removed.

    The first fault that referred to a removed fault now chooses the pods, and the others refer to
    it.
    """
    successors = dict[int, int]()
    changed = []
    for each in faults:
        if each.same_as in leaving and each.id not in leaving:
            changed.append(
                _without_shape(attrs.evolve(each, same_as=successors.get(each.same_as, 0)))
            )
            successors.setdefault(each.same_as, each.id)
        else:
            changed.append(each)
    return changed


def _healing_all(to_heal: dict[str, float]) -> Iterator[s.Step]:
    return _waiting(max(to_heal.values(), default=0.0), to_heal)


def _without_shape(fault: PlannedFault) -> PlannedFault:
    """Aim the fault at a minority if it inherited a partition shape that it cannot have."""
    is_misfit = fault.aim in SHAPES and not profile_of(fault.kind).has_shapes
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
