"""A whole journal in memory, as checkers and views read it. Pure."""

from __future__ import annotations

import contextlib
import gc
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cached_property
from itertools import chain
from operator import itemgetter
from typing import Any, Final, NamedTuple, TypeVar

from k8slite.lab.journal.cluster_records import Readiness
from k8slite.lab.journal.fault_records import EndedEarly
from k8slite.lab.journal.former_traits import former_traits
from k8slite.lab.journal.records import (
    End,
    FaultEnded,
    FaultEvidence,
    FaultStarted,
    Observation,
    Op,
    Phase,
    Record,
    Run,
)
from k8slite.lab.journal.traits import FaultTraits, Trait

MOMENT_SECONDS: Final = 0.25
R = TypeVar("R", bound=Record)
T = TypeVar("T")


@contextlib.contextmanager
def without_collector() -> Iterator[None]:
    """Pause the garbage collector, which would visit millions of records again and again."""
    collecting = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if collecting:
            gc.enable()


class Damage(NamedTuple):
    """A line that could not be read."""

    line: int
    problem: str
    cut: bool = False
    """Whether the file ends within this line, as it may if its writer was killed."""


class FaultSpan(NamedTuple):
    """A fault from its start to its end, or to the end of the journal if it was not `healed`."""

    fault: FaultStarted
    end: float
    healed: bool
    evidence: Sequence[FaultEvidence]
    in_force: tuple[float, float] | None = None
    """From when the fault was wholly injected until its healing began, if that is known."""

    @property
    def start(self) -> float:
        return self.fault.t

    @property
    def traits(self) -> Trait:
        """What the fault does to its targets."""
        return former_traits(self.fault)

    def has(self, traits: Trait) -> bool:
        """Whether the fault has any of these traits."""
        return bool(self.traits & traits)

    @property
    def once(self) -> bool:
        """Whether it acted in one moment, such as the deletion of a pod."""
        return self.healed and self.end - self.start < MOMENT_SECONDS

    @property
    def text(self) -> str:
        """The fault with its targets, such as "kill raft-leader (raft-2)"."""
        text, targets = self.fault.text, self.fault.targets
        if all(target in text for target in targets):
            return text
        more = f" and {len(targets) - 4} more" if len(targets) > 4 else ""
        return f"{text} ({', '.join(targets[:4])}{more})"


class _SpanWithTraits(FaultSpan):
    """A span with recorded traits. Programs unpack a `FaultSpan`, so it cannot gain a field."""

    recorded: FaultTraits | None = None

    @cached_property
    def traits(self) -> Trait:
        return self.recorded.traits if self.recorded else super().traits


class Journal:
    """The records of a run, by type and in order of time. It does not change."""

    def __init__(self, records: Iterable[Record | Damage]) -> None:
        self._records: dict[type, list[Any]] = {}
        self._derived: dict[object, Any] = {}
        for record in records:
            self._records.setdefault(type(record), []).append(record)
        self.damage: Sequence[Damage] = self._records.pop(Damage, [])
        for same in self._records.values():
            same.sort(key=itemgetter(0))

    def with_records(self, added: Iterable[Record]) -> Journal:
        """Return a journal that also has these records."""
        return Journal(chain(*self._records.values(), self.damage, added))

    def of(self, kind: type[R]) -> Sequence[R]:
        """All records of one type, ordered by `t`, and as they were written where that is equal."""
        return self._records.get(kind, ())

    def observations(self, topic: str) -> list[Observation]:
        """The observations with this topic, in order of time."""
        return [each for each in self.of(Observation) if each.topic == topic]

    def derived(self, function: Callable[[Journal], T]) -> T:
        """Return `function(self)` and cache it, so that checkers can share expensive results."""
        if function not in self._derived:
            self._derived[function] = function(self)
        found: T = self._derived[function]
        return found

    @property
    def run(self) -> Run:
        """The journal's opening `Run` record, or an empty one if it is missing."""
        return next(iter(self.of(Run)), Run())

    @property
    def end(self) -> End | None:
        """The last record of the run; None if the journal was cut short."""
        return next(iter(self.of(End)), None)

    @property
    def holes(self) -> Sequence[Damage]:
        """The damaged lines, except for a last one that is merely cut short."""
        return [each for each in self.damage if not each.cut]

    @property
    def completed(self) -> bool:
        """Whether the run came to its regular end."""
        return self.end is not None and self.end.reason == "completed" and not self.of(EndedEarly)

    @property
    def complete(self) -> bool:
        """Whether all records of a completed run are here, so that a missing one is a finding."""
        return self.completed and not self.holes

    @cached_property
    def duration(self) -> float:
        """The time of the last record."""
        return max((float(same[-1].t) for same in self._records.values()), default=0.0)

    def phase(self, name: str) -> float | None:
        """Return a phase's start time, or None if the run never reached it."""
        return next((phase.t for phase in self.of(Phase) if phase.name == name), None)

    @cached_property
    def ops(self) -> dict[str, list[Op]]:
        """The operations of each load, ordered by when they were due."""
        found: dict[str, list[Op]] = {}
        for op in self.of(Op):
            found.setdefault(op.load, []).append(op)
        return found

    @cached_property
    def faults(self) -> Sequence[FaultSpan]:
        """All faults, ordered by their start."""
        ends = {ended.id: ended for ended in reversed(self.of(FaultEnded))}
        evidence: dict[int, list[FaultEvidence]] = {}
        for each in self.of(FaultEvidence):
            evidence.setdefault(each.id, []).append(each)
        traits = {record.id: record for record in self.of(FaultTraits)}
        spans = []
        for fault in self.of(FaultStarted):
            id_ = fault.id
            end = ends.get(fault.id) or FaultEnded(self.duration, fault.id)
            span = _SpanWithTraits(fault, end.t, id_ in ends, evidence.get(id_, ()), end.in_force)
            span.recorded = traits.get(id_)
            spans.append(span)
        return spans

    @cached_property
    def hit_pods(self) -> list[str]:
        """The pods outside of kube-system that a fault was aimed at, directly or by their node."""
        aims = {name for span in self.faults for name in span.fault.aims}
        aims.update(pod for each in self.of(FaultEvidence) for pod in (*each.pods, *each.peers))
        pods = (each for each in self.of(Readiness) if each.kind == "pod")
        hit = {each.name for each in pods if each.name in aims or each.place in aims}
        return sorted(pod for pod in hit if not pod.startswith("kube-system/"))
