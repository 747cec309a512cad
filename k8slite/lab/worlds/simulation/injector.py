"""The fault injector for simulated clusters, where faults begin and end instantly."""

from __future__ import annotations

import random
import weakref
from contextlib import ExitStack

import attrs

from k8slite.cluster.settings.timings import PROTECTED
from k8slite.lab.faults.api_faults import ApiFault
from k8slite.lab.faults.effects import ShutDown
from k8slite.lab.faults.injection import Evidence, Injection
from k8slite.lab.faults.mesh import ChaosMesh
from k8slite.lab.faults.pod_faults import PodFault, Shaping
from k8slite.lab.faults.values import Fault, Platform, resolve
from k8slite.lab.injection.injector import Active, Injector
from k8slite.lab.targets.resolution import NoTarget, Snapshot
from k8slite.lab.worlds.simulation import mesh
from k8slite.lab.worlds.simulation.components import Components
from k8slite.lab.worlds.simulation.config import BALANCER_HOST
from k8slite.lab.worlds.simulation.effects import Effects
from k8slite.lab.worlds.simulation.evidence import Observe


class SimInjector(Injector[None]):
    """The faults of one simulated cluster."""

    def __init__(self, components: Components) -> None:
        super().__init__(lambda: components.world.host(BALANCER_HOST).now())
        self._config, self._world = components.config, components.world
        self._effects = Effects(components)
        self._running = weakref.WeakKeyDictionary[Active[None], tuple[ExitStack, list[Observe]]]()

    def begin(self, fault: Fault, snapshot: Snapshot, rng: random.Random) -> Injection:
        """Begin a fault, which ends by itself after its duration. Raises NoTarget and NotNow."""
        effect = fault.effect
        stack = ExitStack()
        if reason := fault.why_not(Platform("simulation", self._config.raft_members)):
            raise NoTarget(reason)
        if isinstance(effect, PodFault):
            resolved = mesh.aim(fault, effect, snapshot.pods, rng)
        else:
            resolved = resolve(fault, snapshot, rng)
        observers = [stack.enter_context(each) for each in self._effects.of(resolved)]
        active = self._add(fault, resolved, (self._config.timings or PROTECTED).chaos_dead)
        self._running[active], active.has_begun = (stack, observers), True
        if isinstance(fault, ApiFault):
            active.update(targets=(fault.user,))
        on_pods = effect.effect if isinstance(effect, PodFault) else None
        if isinstance(on_pods, Shaping) and any(each.burst for each in on_pods.buckets):
            active.note(mesh.BURST_NOTE)
        if isinstance(fault, ChaosMesh):
            active.note(*fault.manifest.remarks)
        self._world.note(f"{fault.label()} begins on {', '.join(active.injection.targets)}")
        self._world.host(BALANCER_HOST).start(self._expire, active)
        return active.injection

    def inspect(self, active: Active[None]) -> Injection:
        """The record of a fault, with its evidence until now."""
        injection = active.injection
        # A graceful stop and a deletion go on after their fault has ended.
        if injection.active or injection.fault.effect == ShutDown() or not injection.seconds:
            active.update(evidence=_joined([observe() for observe in self._running[active][1]]))
        return active.injection

    def end(self, active: Active[None]) -> Injection:
        """End a fault unless it has ended, and return its record."""
        injection = self.inspect(active)
        if injection.active:
            active.heal()
            self._retire(active)
            self._world.note(f"{injection.fault.label()} ends: {injection.evidence.text}")
            self._running[active][0].close()
        return active.injection

    async def _undo(self, active: Active[None]) -> None:
        self.end(active)


def _joined(parts: list[Evidence]) -> Evidence:
    last = parts[-1]  # the effect on pods, if there is one
    parts = [part for part in parts if part.took_effect] or parts
    counters: dict[str, float] = {}
    for part in parts:
        for name, count in part.counters.items():
            counters[name] = counters.get(name, 0) + count
    text = "; ".join(part.text for part in parts)
    return attrs.evolve(last, took_effect=parts[0].took_effect, text=text, counters=counters)
