"""The injector, which owns the ids, timers, owners and evidence of the faults of one cluster.

Real, light and simulated clusters each have a subclass that carries out the effects.
"""

from __future__ import annotations

import abc
import collections
import itertools
import math
import time
from collections import Counter
from collections.abc import Callable, Collection
from typing import Any, Final, Generic, TypeVar

import attrs
import trio

from k8slite.lab.faults.injection import Injection, Release
from k8slite.lab.faults.values import Fault, Resolved
from k8slite.lab.targets.resolution import Hit, NoTarget, flows_without

C = TypeVar("C")
"""The type that represents a component in one kind of cluster."""

ENDED_MAX: Final = 1000
"""How many faults are remembered after their end, with their evidence."""


@attrs.define(eq=False)
class Active(Generic[C]):
    """A fault from its beginning to its end. Times are on trio's clock."""

    injection: Injection
    resolved: Resolved
    """The fault with its targets, unless its mechanism finds them, as for pods and the API."""
    seed: int = 0
    owner: int | None = None
    began: float = attrs.field(factory=trio.current_time)
    until: float = math.inf
    held: dict[str, C] = attrs.field(factory=dict)
    """The components that the fault still holds, by name. They can be healed one by one."""
    counters: Counter[str] = attrs.field(factory=Counter)
    observed: list[str] = attrs.field(factory=list)
    """Evidence in words, such as "raftkv-1 (pid 7) was killed by SIGKILL"."""
    done: list[dict[str, Any]] = attrs.field(factory=list)
    """What was done to each process, as `k8slite chaos kill -o json` lists it."""
    has_begun: bool = False
    timer: trio.CancelScope = attrs.field(factory=trio.CancelScope)
    ended: trio.Event = attrs.field(factory=trio.Event)
    hosted: frozenset[str] = frozenset()
    """Like `held`, for components without a process of their own: the kubelets of a fleet."""

    @property
    def id(self) -> int:
        return self.injection.id

    @property
    def fault(self) -> Fault:
        return self.injection.fault

    @property
    def components(self) -> set[str]:
        """The names of all components that the fault still holds."""
        return {*self.held, *self.hosted}

    @property
    def hit(self) -> Hit:
        """The processes and nodes that the fault still holds."""
        whole = self.resolved.hit
        components = self.components
        processes = tuple(process for process in whole.processes if process.name in components)
        nodes = {process.node for process in processes}
        return Hit(processes, tuple(node for node in whole.nodes if node in nodes))

    def update(self, **fields: Any) -> None:
        """Change fields of the fault's `Injection` record."""
        self.injection = attrs.evolve(self.injection, **fields)

    def note(self, *notes: str) -> None:
        self.update(notes=(*self.injection.notes, *notes))

    def last_for(self, seconds: float) -> None:
        """Make the fault end this many seconds from now, unless it is healed earlier.

        The time of a fault that waits for a point does not run yet.
        """
        left = math.inf if self.injection.is_armed else seconds
        self.until = self.timer.deadline = trio.current_time() + left
        self.update(seconds=seconds)

    def heal(self) -> None:
        """Make the fault end now. If it is still beginning, it ends right afterwards."""
        self.until = min(self.until, trio.current_time())
        self.timer.cancel()

    def release(self, components: Collection[str]) -> None:
        """Release these components from the fault, and heal it if none remain."""
        self.held = {name: each for name, each in self.held.items() if name not in components}
        self.hosted = self.hosted.difference(components)
        if not self.components:
            self.heal()

    def withdraw(self, hosts: Collection[str]) -> list[C]:
        """Take hosts out of the fault, which continues for the others. Returns their components."""
        before = self.resolved.flows
        gone = [process for process in self.hit.processes if process.host in hosts]
        ends = {host for flow in before for host in (*flow.sources, *flow.destinations)}
        left = [host for host in hosts if host in ends or any(p.host == host for p in gone)]
        if not left:
            return []
        components = [self.held[process.name] for process in gone if process.name in self.held]
        flows = flows_without(before, hosts)
        is_last = len(gone) == len(self.components) or bool(before and not flows)
        self.record_release(left, is_last=is_last)
        if is_last:
            self.heal()
        else:
            self.release([process.name for process in gone])
            self.resolved = attrs.evolve(self.resolved, flows=flows)
            self.update(targets=self.hit.names, components=self.hit.components, flows=flows)
        return components

    def record_release(self, hosts: Collection[str], *, is_last: bool) -> None:
        """Record that hosts leave the fault although nobody has healed it, so a verdict says so."""
        if self.has_begun and trio.current_time() < self.until:
            release = Release(time.time(), tuple(sorted(hosts)), is_last)
            self.update(releases=(*self.injection.releases, release))


class Injector(abc.ABC, Generic[C]):
    """The faults of one cluster, by id. `clock` gives the seconds since 1970.

    A subclass calls `_add`, puts the fault into effect, and runs `_expire` in a task.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._ids = itertools.count(1)
        self._active: dict[int, Active[C]] = {}
        self._ended: collections.deque[Active[C]] = collections.deque(maxlen=ENDED_MAX)
        self._owners: set[int] = set()
        self._owner_ids = itertools.count(1)

    @abc.abstractmethod
    async def _undo(self, active: Active[C]) -> None:
        """Undo the effect of a fault, take its final evidence, and call `_retire`."""

    def _add(self, fault: Fault, resolved: Resolved, takeover_seconds: float) -> Active[C]:
        """Register a fault with an ID and an end time. Its roles may be resolved to names."""
        active = Active[C](Injection.of(next(self._ids), resolved, math.inf), resolved)
        active.update(fault=fault, began=self._clock())
        active.last_for(resolved.fault.duration(takeover_seconds))
        self._active[active.id] = active
        return active

    async def _expire(self, active: Active[C]) -> None:
        with active.timer:
            await trio.sleep_forever()
        await self._undo(active)

    def _retire(self, active: Active[C]) -> None:
        active.update(active=False, ended=self._clock())
        self._ended.append(self._active.pop(active.id))
        active.ended.set()

    def find(self, number: int) -> Active[C]:
        """Look up an active or ended fault by ID. Raises NoTarget."""
        found = self._active.get(number) or next((a for a in self._ended if a.id == number), None)
        if found is None:
            raise NoTarget(f"there is no fault with the id {number}")
        return found

    def active(self) -> list[Active[C]]:
        """List the faults that have not ended, including any that are still starting."""
        return list(self._active.values())

    def since(self, time: float) -> list[Active[C]]:
        """List the faults that have been active at any point since `time`."""
        ended = itertools.takewhile(lambda a: a.injection.ended >= time, reversed(self._ended))
        return sorted((a for a in (*self.active(), *ended) if a.has_begun), key=lambda a: a.id)

    def hold(self, active: Active[C]) -> None:
        """Make a fault last until it is healed, unless it is already ending."""
        if trio.current_time() < active.until:
            active.last_for(math.inf)

    def add_owner(self) -> int:
        owner = next(self._owner_ids)
        self._owners.add(owner)
        return owner

    def adopt(self, active: Active[C], owner: int) -> None:
        """Make a fault end with this owner; at once if that is gone."""
        active.owner = owner
        if owner not in self._owners:
            active.heal()

    def remove_owner(self, owner: int) -> None:
        """End the faults of an owner that is gone."""
        self._owners.discard(owner)
        for active in self._active.values():
            if active.owner == owner:
                active.heal()
