"""Begins and ends the faults of a simulated cluster, and keeps their records."""

from __future__ import annotations

import math
import random
from contextlib import ExitStack
from typing import Any

import attrs
import trio

from k8slite.chaos import faults
from k8slite.chaos.effects import duration_of
from k8slite.chaos.faults import Fault, TargetedFault
from k8slite.chaos.injection import Evidence, Injection
from k8slite.chaos.resolution import NoTarget, Resolved, Snapshot, resolve
from k8slite.chaos.vocabulary import describe
from k8slite.cluster.timings import DEFAULT
from k8slite.testing.simulated.components import Components
from k8slite.testing.simulated.config import BALANCER_HOST
from k8slite.testing.simulated.effects import EFFECTS, Effect, Observe
from k8slite.testing.simulated.links import pods_of
from k8slite.testing.simulated.pod_effects import kill_pods, pause_pods

__all__ = ["Injector", "why_not"]


def why_not(fault: Any) -> str:
    """Why no simulation can do this fault; "" if one can."""
    if isinstance(fault, faults.FailDns):
        return "simulated pods run no programs, so they send no DNS queries"
    if type(fault) not in EFFECTS:
        return f"the simulation has no fault {fault.kind}"
    return ""


@attrs.define
class _Entry:
    injection: Injection
    effects: ExitStack
    observers: list[Observe]
    timer: trio.CancelScope = attrs.field(factory=trio.CancelScope)


class Injector:
    """The faults of one cluster, by their ids."""

    def __init__(self, components: Components) -> None:
        self._components = components
        self._world = components.world
        self._entries: dict[int, _Entry] = {}

    @property
    def active(self) -> list[Injection]:
        return [entry.injection for entry in self._entries.values() if entry.injection.active]

    def begin(self, fault: Fault, snapshot: Snapshot, rng: random.Random) -> Injection:
        """Begin a fault, which ends by itself after its duration. Raises NoTarget and NotNow."""
        if reason := why_not(fault):
            raise NoTarget(reason)
        assert isinstance(fault, TargetedFault)
        resolved = resolve(fault, snapshot, rng)
        takeover = (self._components.config.timings or DEFAULT).chaos_dead
        seconds = duration_of(fault, takeover if resolved.hit.processes else 0.0)
        injection = Injection.of(len(self._entries) + 1, resolved, seconds)
        self._world.note(f"{describe(fault)} begins on {', '.join(injection.targets)}")
        effects = ExitStack()
        observers = [effects.enter_context(each) for each in self._effects(resolved)]
        entry = self._entries[injection.id] = _Entry(injection, effects, observers)
        if seconds < math.inf:
            self._world.host(BALANCER_HOST).start(self._expire, entry)
        return injection

    def _effects(self, resolved: Resolved) -> list[Effect]:
        components, fault, hit = self._components, resolved.fault, resolved.hit
        effects = []
        if hit.processes or isinstance(fault, faults.NetworkFault):
            effects.append(EFFECTS[type(fault)](components, resolved))
        if hit.pods and isinstance(fault, faults.Kill | faults.Pause):
            act = kill_pods if isinstance(fault, faults.Kill) else pause_pods
            effects.append(act(components, pods_of(fault.target, hit.pods)))
        return effects

    async def _expire(self, entry: _Entry) -> None:
        with entry.timer:
            await trio.sleep(entry.injection.seconds)
            self.end(entry.injection.id)

    def hold(self, number: int) -> None:
        """Make a fault last until it is ended."""
        entry = self._entries[number]
        entry.timer.cancel()
        entry.injection = attrs.evolve(entry.injection, seconds=math.inf)

    def inspect(self, number: int) -> Injection:
        """The record of a fault, with its evidence until now."""
        entry = self._entries[number]
        injection = entry.injection
        # A graceful stop goes on after its fault has ended.
        if injection.active or isinstance(injection.fault, faults.Restart):
            evidence = _joined([observe() for observe in entry.observers])
            if injection.active or evidence.took_effect:
                entry.injection = attrs.evolve(injection, evidence=evidence)
        return entry.injection

    def end(self, number: int) -> Injection:
        """End a fault unless it has ended, and return its record."""
        entry, injection = self._entries[number], self.inspect(number)
        if injection.active:
            entry.timer.cancel()
            entry.injection = attrs.evolve(injection, active=False)
            self._world.note(f"{describe(injection.fault)} ends: {injection.evidence.text}")
            entry.effects.close()
        return entry.injection


def _joined(parts: list[Evidence]) -> Evidence:
    parts = [part for part in parts if part.took_effect] or parts
    counters: dict[str, float] = {}
    for part in parts:
        for name, count in part.counters.items():
            counters[name] = counters.get(name, 0) + count
    return Evidence(parts[0].took_effect, "; ".join(part.text for part in parts), counters)
