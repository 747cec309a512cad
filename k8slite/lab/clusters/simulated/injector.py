"""Begins and ends the faults of a simulated cluster, and keeps their records."""

from __future__ import annotations

import math
import random
from contextlib import ExitStack
from typing import Any

import attrs
import trio

from k8slite.cluster.timings import DEFAULT
from k8slite.lab.clusters.simulated import mesh
from k8slite.lab.clusters.simulated.api_effects import disturb_api
from k8slite.lab.clusters.simulated.components import Components
from k8slite.lab.clusters.simulated.config import BALANCER_HOST
from k8slite.lab.clusters.simulated.effects import EFFECTS, Effect, Observe
from k8slite.lab.clusters.simulated.links import pods_of
from k8slite.lab.clusters.simulated.pod_effects import kill_pods, pause_pods
from k8slite.lab.faults import values as faults
from k8slite.lab.faults.api_faults import ApiFault
from k8slite.lab.faults.effects import duration_of
from k8slite.lab.faults.injection import Evidence, Injection
from k8slite.lab.faults.mesh import ChaosMesh
from k8slite.lab.faults.resolution import NoTarget, Resolved, Snapshot, resolve
from k8slite.lab.faults.values import Fault, TargetedFault
from k8slite.lab.faults.vocabulary import describe

__all__ = ["Injector", "why_not"]


def why_not(fault: Any) -> str:
    """Why no simulation can do this fault; "" if one can."""
    if isinstance(fault, faults.FailDns):
        return "simulated pods run no programs, so they send no DNS queries"
    if isinstance(fault, ChaosMesh):
        lack = mesh.lacking(fault.manifest.fault)
        return lack and f"the simulation has no {lack}"
    if type(fault) not in (*EFFECTS, ApiFault):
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
        number = len(self._entries) + 1
        if isinstance(fault, ChaosMesh):
            injection, effects = self._plan_mesh(number, fault, snapshot, rng)
        elif isinstance(fault, ApiFault):
            seconds = duration_of(fault, 0.0)
            injection = Injection(id=number, fault=fault, targets=(fault.user,), seconds=seconds)
            effects = [disturb_api(self._components, fault)]
        else:
            assert isinstance(fault, TargetedFault)
            injection, effects = self._plan(number, resolve(fault, snapshot, rng))
        self._world.note(f"{describe(fault)} begins on {', '.join(injection.targets)}")
        stack = ExitStack()
        observers = [stack.enter_context(each) for each in effects]
        entry = self._entries[number] = _Entry(injection, stack, observers)
        if injection.seconds < math.inf:
            self._world.host(BALANCER_HOST).start(self._expire, entry)
        return injection

    def _plan(self, number: int, resolved: Resolved) -> tuple[Injection, list[Effect]]:
        components, fault, hit = self._components, resolved.fault, resolved.hit
        effects = []
        if isinstance(fault, faults.NetworkFault) and resolved.on_pods:
            self._require_pod_network()
        if hit.processes or isinstance(fault, faults.NetworkFault):
            effects.append(EFFECTS[type(fault)](components, resolved))
        if hit.pods and isinstance(fault, faults.Kill | faults.Pause):
            act = kill_pods if isinstance(fault, faults.Kill) else pause_pods
            effects.append(act(components, pods_of(fault.target, hit.pods)))
        takeover = (components.config.timings or DEFAULT).chaos_dead
        return Injection.of(number, resolved, duration_of(fault, takeover)), effects

    def _plan_mesh(
        self, number: int, fault: ChaosMesh, snapshot: Snapshot, rng: random.Random
    ) -> tuple[Injection, list[Effect]]:
        action = fault.manifest.fault
        if action.action == "network":
            self._require_pod_network()
        pods, peers = (mesh.choose(end, snapshot.pods, rng) for end in (action.pods, action.peers))
        injection = Injection(
            id=number,
            fault=fault,
            targets=tuple(pod.key for pod in pods),
            seconds=duration_of(fault, 0.0),
            notes=(mesh.BURST_NOTE,) if any(each.burst for each in action.shaping.buckets) else (),
        )
        return injection, [mesh.effect_of(self._components, action, pods, peers)]

    def _require_pod_network(self) -> None:
        if not self._components.config.complete:
            raise NoTarget("pods have no network in this cluster: use ClusterConfig.like_up()")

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
        if injection.active or isinstance(injection.fault, faults.Restart) or not injection.seconds:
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
    parts = [part for part in parts if part.took_effect] or parts
    counters: dict[str, float] = {}
    for part in parts:
        for name, count in part.counters.items():
            counters[name] = counters.get(name, 0) + count
    return Evidence(parts[0].took_effect, "; ".join(part.text for part in parts), counters)
