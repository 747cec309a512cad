"""The fault injector for light clusters, which supports component kills and API faults."""

from __future__ import annotations

import os
import random
from collections.abc import Collection
from typing import Final

import trio

from k8slite.cluster.control_socket.control import Refused
from k8slite.cluster.nodes.machines import zone_of
from k8slite.lab.faults.effects import ApiDisturbance, Effect, Killed, Scripted
from k8slite.lab.faults.injection import Evidence
from k8slite.lab.faults.kinds.calls import awaited_moment
from k8slite.lab.faults.pods import hits_pods
from k8slite.lab.faults.values import Fault, resolve
from k8slite.lab.injection.injector import Active
from k8slite.lab.injection.processes.api import ApiFaults
from k8slite.lab.injection.served import Mechanism, ServedInjector
from k8slite.lab.targets.notation import Target
from k8slite.lab.targets.resolution import Hit, Process, Snapshot, resolve_target
from k8slite.lab.worlds.light.running import Member, Members

DEAD_SECONDS: Final = 1.0
"""How long a killed component stays dead by default. There is no standby to wait for."""
NEEDS_PROCESSES: Final = (
    "a light cluster is a single process whose components can only be killed; ask for real "
    "processes, for example with store='raftkv' or control_planes=3"
)


class LightInjector(ServedInjector[Member]):
    """The faults of one light cluster. Their durations count in the cluster's time."""

    def __init__(self, members: Members, nursery: trio.Nursery) -> None:
        super().__init__(nursery)
        self._members = members
        self._mechanisms: dict[Effect, Mechanism[Member]] = {
            Killed(): _Kills(members),
            ApiDisturbance(): ApiFaults(members.client, None),
            Scripted(): Mechanism(),
        }

    async def _aim(self, fault: Fault, seed: int) -> Active[Member]:
        if fault.effect not in self._mechanisms:
            raise Refused(f"{fault.kind}: {NEEDS_PROCESSES}")
        if at := awaited_moment(fault):
            raise Refused(f"{fault.kind} {at}: {NEEDS_PROCESSES}")
        if hits_pods(fault):
            raise Refused(f"{fault.kind} of pods: {NEEDS_PROCESSES}; or delete the pods")
        resolved = resolve(fault, self._snapshot(), random.Random(seed))
        active = self._add(fault, resolved, DEAD_SECONDS)
        active.held = {name: self._members.targets[name] for name in resolved.hit.components}
        return active

    def _mechanism(self, active: Active[Member]) -> Mechanism[Member]:
        return self._mechanisms[active.fault.effect]

    async def resolve(self, target: Target) -> Hit:
        return resolve_target(target, self._snapshot(), random.Random())

    def _snapshot(self) -> Snapshot:
        processes = []
        for name, member in self._members.targets.items():
            role, node, runs = member.component.role, member.component.node, not member.is_killed
            zone = zone_of(self._members.spec, member.component.number) if node else ""
            processes.append(Process(name, role, node, zone, running=runs, leading=runs))
        return Snapshot(tuple(processes))


class _Kills(Mechanism[Member]):
    """Keeps each component dead until the last of its kills ends."""

    def __init__(self, members: Members) -> None:
        self._members = members
        self._active: list[Active[Member]] = []

    async def begin(self, active: Active[Member]) -> None:
        self._active.append(active)
        active.done = [{"component": name, "pid": os.getpid()} for name in active.held]
        self.reschedule(active)
        for member in active.held.values():
            await member.kill()

    async def end(self, active: Active[Member]) -> None:
        self._active.remove(active)
        await self.release(active, active.held.values())

    async def evidence(self, active: Active[Member]) -> Evidence:
        return Evidence(True, f"{', '.join(active.injection.components)} stopped")

    async def release(self, active: Active[Member], components: Collection[Member]) -> None:
        self._set_dead_times(components)
        await self._members.wait_started()

    def reschedule(self, active: Active[Member]) -> None:
        self._set_dead_times(active.held.values())

    def _set_dead_times(self, members: Collection[Member]) -> None:
        for member in members:
            ends = (each.until for each in self._active if member.component.name in each.held)
            member.stay_dead_until(max(ends, default=trio.current_time()))
