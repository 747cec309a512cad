"""Answers the requests of `k8slite chaos` and `k8slite cloud` where real processes are needed."""

from __future__ import annotations

import logging

from k8slite.cluster.control_socket import control
from k8slite.cluster.control_socket.messages import Json
from k8slite.cluster.nodes import machines
from k8slite.lab.faults.effects import ProcessEffect
from k8slite.lab.injection import requests as r
from k8slite.lab.injection.handlers import Handlers
from k8slite.lab.injection.processes.active import SupervisorView
from k8slite.lab.injection.processes.fleet_faults import summary_of_kubelet
from k8slite.lab.injection.processes.injector import FaultInjector
from k8slite.lab.injection.processes.inspection.requests import ObservePods
from k8slite.lab.injection.processes.process_faults import summary_of
from k8slite.lab.injection.processes.takeover import takeovers
from k8slite.lab.targets.notation import Role, parse_target

log = logging.getLogger(__name__)


class Requests(Handlers):
    """The handlers of a real cluster."""

    _injector: FaultInjector

    def __init__(self, cluster: SupervisorView, injector: FaultInjector) -> None:
        super().__init__(injector)
        self._cluster = cluster

    def _routes(self) -> control.Routes:
        return {
            **super()._routes(),
            ObservePods: self._injector.inspection.connect,
            r.DeleteMachine: self._machine,
            r.RestoreMachine: self._machine,
        }

    async def _own(self, request: r.Own) -> control.OpenAnswer:
        if request.pods or request.disks:
            await self._injector.pods.prepare(disks=request.disks)
        return await super()._own(request)

    async def _takeovers(self, request: r.WaitForTakeovers) -> r.Takeovers:
        found = await takeovers(self._cluster, self._injector.find(request.id))
        return r.Takeovers(takeovers=tuple(found), faults=self._listed())

    async def _resume(self, request: r.Resume) -> r.Resumed:
        cluster = self._cluster
        target = parse_target(request.target)
        hit, concerned = await self._concerned(target)
        names = dict.fromkeys(hit.components)
        components = [cluster.children[name] for name in names if name in cluster.children]
        stops = [active for active in concerned if isinstance(active.fault.effect, ProcessEffect)]
        hosted = [name for name in names if any(name in active.hosted for active in stops)]
        if components and all(child.component.node in cluster.deleted for child in components):
            node = components[0].component.node
            raise control.Refused(f"the machine is deleted: k8slite cloud restore {node}")
        components = [child for child in components if child.component.node not in cluster.deleted]
        if isinstance(target, Role):
            components = [child for child in components if child.state in ("paused", "killed")]
            if not (components or hosted):
                raise control.Refused(f"nothing to resume: no {target.role} is paused or killed")
        done = (*map(summary_of, components), *map(summary_of_kubelet, hosted))
        answer = await self._let_run(hit, concerned, done)
        for child in components:
            if child.state == "crashed":
                cluster.resume(child)
        return answer

    async def _machine(self, request: r.DeleteMachine | r.RestoreMachine) -> Json:
        cluster, injector, node = self._cluster, self._injector, request.target
        names = machines.node_names(cluster.spec)
        if node not in names:
            raise control.Refused(f"there is no machine {node!r}; there are {', '.join(names)}")
        if cluster.spec.has_fleet:
            raise control.Refused(
                f"{node} cannot be deleted: with --runtime fake, all nodes are one process"
            )
        away = isinstance(request, r.DeleteMachine)
        if away == (node in cluster.deleted):
            raise control.Refused(f"machine {node} is {'already' if away else 'not'} deleted")
        cluster.deleted ^= {node}
        machines.write(cluster.layout, cluster.spec, cluster.place, cluster.deleted)
        components = [child for child in cluster.children.values() if child.component.node == node]
        done = [summary_of(child) for child in components]
        if away:
            await injector.processes.delete_machine(node, components)
            held = [a for a in injector.active() if isinstance(a.fault.effect, ProcessEffect)]
            await injector.release(
                [a for a in held if a.held], [child.name for child in components]
            )
        else:
            for child in components:
                cluster.resume(child)
            await injector.processes.settle()
        log.warning("%s node=%s", request.op, node)
        return {"done": done, "faults": self._listed()}
