"""Begins and ends the faults of a simulated cluster, and keeps their records."""

from __future__ import annotations

import math
import random
from contextlib import ExitStack

import attrs
import trio

from k8slite.cluster.timings import DEFAULT
from k8slite.lab.clusters.simulated import mesh
from k8slite.lab.clusters.simulated.components import Components
from k8slite.lab.clusters.simulated.config import BALANCER_HOST
from k8slite.lab.clusters.simulated.effects import Effects
from k8slite.lab.clusters.simulated.evidence import Observe
from k8slite.lab.faults.api_faults import ApiFault
from k8slite.lab.faults.effects import ShutDown
from k8slite.lab.faults.injection import Evidence, Injection
from k8slite.lab.faults.pod_faults import PodFault
from k8slite.lab.faults.values import Fault, Platform, resolve
from k8slite.lab.faults.vocabulary import describe
from k8slite.lab.targets.resolution import NoTarget, Snapshot

__all__ = ["Injector"]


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
        self._effects = Effects(components)
        self._entries: dict[int, _Entry] = {}

    @property
    def active(self) -> list[Injection]:
        return [entry.injection for entry in self._entries.values() if entry.injection.active]

    def begin(self, fault: Fault, snapshot: Snapshot, rng: random.Random) -> Injection:
        """Begin a fault, which ends by itself after its duration. Raises NoTarget and NotNow."""
        config, effect = self._components.config, fault.effect
        if reason := fault.why_not(Platform("simulation", config.raft_members)):
            raise NoTarget(reason)
        if isinstance(effect, PodFault):
            resolved = mesh.aim(fault, effect, snapshot.pods, rng)
        else:
            resolved = resolve(fault, snapshot, rng)
        number, effects = len(self._entries) + 1, self._effects.of(resolved)
        seconds = fault.duration((config.timings or DEFAULT).chaos_dead)
        injection = Injection.of(number, resolved, seconds)
        if isinstance(fault, ApiFault):
            injection = attrs.evolve(injection, targets=(fault.user,))
        if isinstance(effect, PodFault) and any(each.burst for each in effect.shaping.buckets):
            injection = attrs.evolve(injection, notes=(mesh.BURST_NOTE,))
        self._world.note(f"{describe(fault)} begins on {', '.join(injection.targets)}")
        stack = ExitStack()
        observers = [stack.enter_context(each) for each in effects]
        entry = self._entries[number] = _Entry(injection, stack, observers)
        if injection.seconds < math.inf:
            self._world.host(BALANCER_HOST).start(self._expire, entry)
        return injection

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
        # A graceful stop and a deletion go on after their fault has ended.
        if injection.active or injection.fault.effect == ShutDown() or not injection.seconds:
            evidence = _joined([observe() for observe in entry.observers])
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
    last = parts[-1]  # the effect on pods, if there is one
    parts = [part for part in parts if part.took_effect] or parts
    counters: dict[str, float] = {}
    for part in parts:
        for name, count in part.counters.items():
            counters[name] = counters.get(name, 0) + count
    text = "; ".join(part.text for part in parts)
    return attrs.evolve(last, took_effect=parts[0].took_effect, text=text, counters=counters)
