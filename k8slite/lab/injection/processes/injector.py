"""The injector in the supervisor of a real cluster, which has a mechanism for each effect."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import assert_never

import trio

from k8slite.cluster.control_socket import control
from k8slite.cluster.processes.supervised import SupervisedProcess
from k8slite.lab.faults import effects
from k8slite.lab.faults.effect_values import LeaseStall
from k8slite.lab.faults.file_changes import FileChange
from k8slite.lab.faults.kinds.calls import awaited_moment
from k8slite.lab.faults.pod_faults import PodFault, Pressure
from k8slite.lab.faults.pods import acts_outside_pods, hits_pods, needs_disks
from k8slite.lab.faults.points import Traced
from k8slite.lab.faults.values import Fault, Resolved
from k8slite.lab.injection.processes import targets
from k8slite.lab.injection.processes.active import Active, Mechanism, SupervisorView
from k8slite.lab.injection.processes.addresses import hosts_of
from k8slite.lab.injection.processes.api import ApiFaults
from k8slite.lab.injection.processes.delegates import OnPods
from k8slite.lab.injection.processes.fleet_faults import FleetFaults
from k8slite.lab.injection.processes.inspection.service import InspectionService
from k8slite.lab.injection.processes.lease_stall import LeaseStalls
from k8slite.lab.injection.processes.lost_disk import LostDisks
from k8slite.lab.injection.processes.moments import AtMoments
from k8slite.lab.injection.processes.node_power import NodePower
from k8slite.lab.injection.processes.process_faults import ProcessFaults
from k8slite.lab.injection.processes.settings import Settings
from k8slite.lab.injection.served import ServedInjector
from k8slite.lab.targets.notation import Target
from k8slite.lab.targets.resolution import Hit


class FaultInjector(ServedInjector[SupervisedProcess]):
    """The faults of one real cluster."""

    def __init__(self, cluster: SupervisorView, nursery: trio.Nursery) -> None:
        super().__init__(nursery)
        self._cluster = cluster
        self._settings = Settings(cluster, nursery)
        self.processes = ProcessFaults(cluster, self._settings, nursery)
        self._fleet = FleetFaults(self._settings, self.processes)
        self.pods = OnPods(cluster, nursery)
        self.inspection = InspectionService(cluster, nursery)
        self._node_power = NodePower(cluster, self.pods.delegate, self.processes)
        self._lost_disks = LostDisks(cluster, nursery)
        self._lease_stalls = LeaseStalls(cluster, nursery)
        self._api = ApiFaults(lambda: targets.api_client(cluster), nursery)
        self._moments = AtMoments(cluster, nursery, self._fire)

    async def _aim(self, fault: Fault, seed: int) -> Active:
        cluster = self._cluster
        if reason := targets.why_not(fault, cluster.spec):
            raise control.Refused(reason)
        if awaited_moment(fault):
            await self._moments.check_targets(fault)
            resolved = Resolved(fault)
        else:
            resolved = await targets.aim(cluster, fault, seed)
        if isinstance(fault.effect, effects.DiskPreparation) and resolved.hit.nodes:
            await self.pods.prepare(disks=True)
        elif needs_disks(fault) or (hits_pods(resolved.fault) and not acts_outside_pods(fault)):
            await self.pods.prepare()  # takes seconds the first time, which are not the fault's
        active = self._add(fault, resolved, cluster.timings.chaos_dead)
        self._take_hold(active)
        return active

    def _take_hold(self, active: Active) -> None:
        children = self._cluster.children
        active.held = {n: children[n] for n in active.resolved.hit.components if n in children}
        if self._cluster.spec.has_fleet:
            active.hosted = frozenset(p.name for p in active.resolved.hit.processes if p.node)
        active.note(*targets.limits_of(active.resolved, self._cluster.spec))
        self._cluster.starvation.update()

    def _fire(self, active: Active, resolved: Resolved) -> Mechanism:
        """Give an armed fault its targets and start its time. Returns its effect's mechanism."""
        hit = resolved.hit
        active.resolved, active.began = resolved, trio.current_time()
        active.update(targets=hit.names, components=hit.components, choices=dict(resolved.choices))
        active.update(is_armed=False, fired=self._clock())
        active.last_for(active.injection.seconds)
        self._take_hold(active)
        return self._effect_mechanism(active)

    def _mechanism(self, active: Active) -> Mechanism:
        return self._moments if awaited_moment(active.fault) else self._effect_mechanism(active)

    def _effect_mechanism(self, active: Active) -> Mechanism:
        match effect := active.fault.effect:
            case effects.Scripted():
                return Mechanism()
            case effects.ApiDisturbance():
                return self._api
            case LeaseStall():
                return self._lease_stalls
            case effects.DiskPreparation() if active.resolved.hit.nodes:
                return self.processes  # a node mounts its disk when it boots
            case effects.DnsFailure() | effects.DiskPreparation() | FileChange():
                return self.pods
            case Pressure() | PodFault() | Traced():
                return self.pods
            case _ if active.resolved.on_pods and not active.injection.components:
                return self.pods
            case effects.Killed() | effects.Paused() | effects.ShutDown() if self._hits_fleet(
                active
            ):
                return self._fleet
            case effects.Killed(power=True) if active.resolved.hit.nodes:
                return self._node_power
            case effects.Killed() | effects.Paused() | effects.ShutDown():
                return self.processes
            case effects.LinkState() | effects.Resets():
                return self._settings
            case effects.DiskState() | effects.ClockOffset():
                return self._settings
            case effects.DiskLoss():
                return self._lost_disks
            case _:
                assert_never(effect)

    def _hits_fleet(self, active: Active) -> bool:
        hits_node = any(process.node for process in active.resolved.hit.processes)
        return hits_node and self._cluster.spec.has_fleet

    async def resolve(self, target: Target) -> Hit:
        return await targets.find(self._cluster, target)

    def _hosts(self) -> Sequence[str]:
        return hosts_of(self._cluster.spec)

    def active(self) -> list[Active]:
        self.processes.forget_undone()
        return super().active()

    async def end(self, some: Collection[Active]) -> None:
        await super().end(some)
        await self._settings.apply()  # in case that has failed, so that the caller learns why

    async def heal(self, hosts: Collection[str]) -> None:
        """Take hosts that are replaced or removed out of all faults."""
        await self.withdraw(hosts)

    async def renew(self) -> None:
        """Apply the faults again after the nodes' network has changed."""
        await self._settings.renew()
