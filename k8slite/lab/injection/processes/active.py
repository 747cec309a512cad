"""What the parts of the fault injector share: an active fault, and their view of the cluster."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from typing import Any, Protocol, TypeVar

import attrs
import trio

from k8slite.cluster.layout import Layout
from k8slite.cluster.messages import Request
from k8slite.cluster.processes.supervised import SupervisedProcess
from k8slite.cluster.spec import ClusterSpec, Place
from k8slite.cluster.timings import Timings
from k8slite.lab.faults.injection import SCRIPTED, Evidence, Injection
from k8slite.lab.faults.values import Fault, Resolved
from k8slite.lab.targets.resolution import Hit

__all__ = ["Active", "Cluster", "Mechanism", "NoEffect"]

T = TypeVar("T")


class Cluster(Protocol):
    """The supervisor, as far as faults need it."""

    layout: Layout
    spec: ClusterSpec
    place: Place
    timings: Timings
    deleted: set[str]

    @property
    def kept(self) -> Mapping[str, SupervisedProcess]: ...
    def kill(self, kept: SupervisedProcess, seconds: float) -> int: ...
    def pause(self, kept: SupervisedProcess) -> int: ...
    def resume(self, kept: SupervisedProcess) -> int: ...
    async def job(self, request: Request[T]) -> T: ...


@attrs.define(eq=False, kw_only=True)
class Active:
    """A fault from its beginning to its end. Times are on trio's clock."""

    injection: Injection
    resolved: Resolved | None
    """None for faults of pods and of the API, whose mechanisms find their own targets."""
    pinned: Fault | None = None
    """For a fault of pods, the same with names in place of roles."""
    mechanism: Mechanism
    seed: int
    owner: int | None
    began: float
    until: float
    is_healed: bool = False
    """Whether it was told to end, which may happen while it is still beginning."""
    held: dict[str, SupervisedProcess] = attrs.field(factory=dict)
    """The components that it still applies to. They can be healed one by one."""
    counters: Counter[str] = attrs.field(factory=Counter)
    observed: list[str] = attrs.field(factory=list)
    """Evidence in words, such as "raftkv-1 (pid 7) was killed by SIGKILL"."""
    done: list[dict[str, Any]] = attrs.field(factory=list)
    """What was done to each process, as `k8slite chaos kill -o json` lists it."""
    changed: trio.Event = attrs.field(factory=trio.Event)
    ended: trio.Event = attrs.field(factory=trio.Event)

    @property
    def id(self) -> int:
        return self.injection.id

    @property
    def fault(self) -> Fault:
        return self.injection.fault

    @property
    def hit(self) -> Hit:
        """The part of its target that it still applies to."""
        whole = self.resolved.hit if self.resolved else Hit()
        processes = tuple(each for each in whole.processes if each.name in self.held)
        return Hit(processes, tuple(n for n in whole.nodes if any(p.node == n for p in processes)))

    def end_at(self, when: float) -> None:
        self.until = when
        changed, self.changed = self.changed, trio.Event()
        changed.set()

    def heal(self) -> None:
        """Make it end now."""
        self.is_healed = True
        self.end_at(min(self.until, trio.current_time()))

    def release(self, components: Collection[str]) -> None:
        """Stop applying to these components. Without any left, it ends."""
        self.held = {name: kept for name, kept in self.held.items() if name not in components}
        if not self.held:
            self.heal()

    def note(self, *notes: str) -> None:
        self.injection = attrs.evolve(self.injection, notes=(*self.injection.notes, *notes))


class Mechanism(Protocol):
    """Carries out some kinds of faults. Its methods raise control.Refused or StartFailed."""

    async def begin(self, active: Active) -> None:
        """Put a fault into effect. If this fails, `end` is called all the same."""

    async def end(self, active: Active) -> None:
        """Undo a fault, even if its targets are gone."""

    async def evidence(self, active: Active) -> Evidence:
        """What was observed until now. Called once more after `end`."""


class NoEffect:
    """The `Mechanism` for scripted faults, which the process that has injected them carries out."""

    async def begin(self, active: Active) -> None:
        pass

    async def end(self, active: Active) -> None:
        pass

    async def evidence(self, active: Active) -> Evidence:
        return SCRIPTED
