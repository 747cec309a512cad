"""Handles the requests of `k8slite chaos` and `k8slite cloud` on the control socket.

| op        | arguments                    | answer                                   |
|-----------|------------------------------|------------------------------------------|
| own       |                              | `owner`, for as long as the line is open |
| inject    | fault, seed, owner, replace  | `injection`, `done`, `seconds`, `notes`  |
| inspect   | id, evidence                 | `injection`                              |
| hold      | id, owner, forever           | `injection`                              |
| takeovers | id                           | `takeovers`                              |
| injected  | evidence                     | `injections`, each with `secondsLeft`    |
| heal      | id, or targets               | `done`, `injections`                     |
| resume    | target                       | `done`                                   |

Every answer also has the active `faults`. The ops `kill`, `pause` and `break` are older forms of
`inject`.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Awaitable, Callable
from typing import Any

import attrs
import trio

from k8slite.cluster import control
from k8slite.cluster.nodes import machines
from k8slite.cluster.processes.supervised import StartFailed
from k8slite.lab.base.fields import Invalid
from k8slite.lab.faults.effects import DiskLoss, ProcessEffect
from k8slite.lab.faults.values import Fault
from k8slite.lab.faults.vocabulary import make_fault, parse_step, targets_of
from k8slite.lab.injection.processes import targets
from k8slite.lab.injection.processes.active import Active, Cluster
from k8slite.lab.injection.processes.injector import FaultInjector
from k8slite.lab.injection.processes.process_faults import summary_of
from k8slite.lab.injection.processes.takeover import takeovers
from k8slite.lab.targets.notation import LeaseHolder, Pods, Role, Target, parse_target, parts_of

__all__ = ["Requests"]

log = logging.getLogger(__name__)

Answer = dict[str, Any]


@attrs.frozen
class Requests:
    cluster: Cluster
    injector: FaultInjector

    async def handle(self, operation: str, request: dict[str, Any]) -> Answer:
        """Carry out a request. Raises control.Refused."""
        injector = self.injector
        if operation == "own":
            if request.get("pods"):
                await injector.delegated.prepare_pods()
            owner = injector.add_owner()
            return control.OpenAnswer({"owner": owner}, lambda: injector.remove_owner(owner))
        handlers: dict[str, Callable[[dict[str, Any]], Awaitable[Answer]]] = {
            "inspect": self._inspect,
            "hold": self._hold,
            "takeovers": self._takeovers,
            "injected": self._injected,
            "heal": self._heal,
            "resume": self._resume,
            "delete-machine": self._machine,
            "restore-machine": self._machine,
        }
        try:
            answer = await handlers.get(operation, self._inject)(request)
        except (targets.NoTarget, Invalid, StartFailed) as error:
            raise control.Refused(str(error)) from error
        return {**answer, "faults": injector.listed()}

    async def _inject(self, request: dict[str, Any]) -> Answer:
        is_old = "fault" not in request and request["op"] != "inject"
        active = await self.injector.begin(
            _old_fault(request) if is_old else parse_step(request.get("fault")),
            seed=_number(request, "seed"),
            owner=_number(request, "owner"),
            replace=is_old or bool(request.get("replace")),
        )
        injection = active.injection
        if active.mechanism is self.injector.processes or not injection.seconds:
            injection = await self.injector.inspect(active)
        return {
            "done": active.done or self.injector.entries([active]),
            "seconds": _finite(injection.seconds),
            "notes": list(injection.notes),
            "injection": injection.to_json(),
        }

    async def _inspect(self, request: dict[str, Any]) -> Answer:
        active = self.injector.find(request.get("id"))
        if request.get("evidence", True):
            await self.injector.inspect(active)
        return {"injection": active.injection.to_json()}

    async def _hold(self, request: dict[str, Any]) -> Answer:
        active, owner = self.injector.find(request.get("id")), _number(request, "owner")
        if request.get("forever"):
            self.injector.hold(active)
        if owner is not None:
            self.injector.adopt(active, owner)
        return {"injection": active.injection.to_json()}

    async def _takeovers(self, request: dict[str, Any]) -> Answer:
        return {"takeovers": await takeovers(self.cluster, self.injector.find(request.get("id")))}

    async def _injected(self, request: dict[str, Any]) -> Answer:
        found = []
        for active in self.injector.active():
            if request.get("evidence"):
                await self.injector.inspect(active)
            left = _finite(max(0.0, active.until - trio.current_time()))
            found.append({**active.injection.to_json(), "secondsLeft": left})
        return {"injections": found}

    async def _heal(self, request: dict[str, Any]) -> Answer:
        """End one fault, those of a target, or all."""
        injector, names = self.injector, None
        if "id" in request:
            concerned = [injector.find(request["id"])]
        elif request.get("targets"):
            target = parse_target(request["targets"])
            names = await self._components_of(target)
            concerned = [*injector.touching(names), *self._on_pods(target)]
        else:
            concerned = injector.active()
        done = [
            {**entry, "seconds": entry["seconds"] if entry["kind"] in ("kill", "pause") else 0.0}
            for active in concerned
            if not active.ended.is_set()
            for entry in injector.entries([_narrowed(active, names)])
        ]
        await (injector.end(concerned) if names is None else injector.release(concerned, names))
        return {"done": done, "injections": [each.injection.to_json() for each in concerned]}

    async def _resume(self, request: dict[str, Any]) -> Answer:
        """End the kills and pauses of a target, and start what waits for its restart."""
        cluster, target = self.cluster, parse_target(request.get("target"))
        names = await self._components_of(target)
        components = [cluster.kept[name] for name in names]
        if components and all(kept.component.node in cluster.deleted for kept in components):
            node = components[0].component.node
            raise control.Refused(f"the machine is deleted: k8slite cloud restore {node}")
        components = [kept for kept in components if kept.component.node not in cluster.deleted]
        if isinstance(target, Role):
            components = [kept for kept in components if kept.state in ("paused", "killed")]
            if not components:
                raise control.Refused(f"nothing to resume: no {target.role} is paused or killed")
        done = [summary_of(kept) for kept in components]
        concerned = [*self.injector.touching(names), *self._on_pods(target)]
        concerned = [a for a in concerned if isinstance(a.fault.effect, ProcessEffect | DiskLoss)]
        await self.injector.release(concerned, names)
        for kept in components:
            if kept.state == "crashed":
                cluster.resume(kept)
        pods = [entry for a in concerned if not a.resolved for entry in a.injection.targets]
        return {"done": done, "seconds": None, "pods": pods}

    async def _components_of(self, target: Target) -> list[str]:
        """The components to heal. What a role or a Lease stands for may have changed since the
        fault began, so a role means all its components, and both also mean their former choice.
        """
        names: list[str] = []
        for part in parts_of(target):
            if isinstance(part, LeaseHolder):
                names += [name for active in self._naming(part) for name in active.held]
            elif not isinstance(part, Pods):
                whole = Role(part.role, "all") if isinstance(part, Role) else part
                names += (await targets.find(self.cluster, whole)).components
        return list(dict.fromkeys(names))

    def _naming(self, part: Target) -> list[Active]:
        return [each for each in self.injector.active() if part in targets_of(each.fault)]

    def _on_pods(self, target: Target) -> list[Active]:
        """The faults of pods that were given this target, or have hit this pod."""
        pods = {name for part in parts_of(target) for name in getattr(part, "names", ())}
        named = [each for part in parts_of(target) for each in self._naming(part)]
        return [
            each
            for each in self.injector.active()
            if not each.resolved and (each in named or pods & set(each.injection.targets))
        ]

    async def _machine(self, request: dict[str, Any]) -> Answer:
        """Delete a node's machine permanently, as in a cloud, or restore it."""
        cluster, node = self.cluster, str(request.get("target", ""))
        names = machines.node_names(cluster.spec)
        if node not in names:
            raise control.Refused(f"there is no machine {node!r}; there are {', '.join(names)}")
        if cluster.spec.has_fleet:
            raise control.Refused(
                f"{node} cannot be deleted: with --runtime fake, all nodes are one process"
            )
        away = request["op"] == "delete-machine"
        if away == (node in cluster.deleted):
            raise control.Refused(f"machine {node} is {'already' if away else 'not'} deleted")
        cluster.deleted ^= {node}
        machines.write(cluster.layout, cluster.spec, cluster.place, cluster.deleted)
        components = [kept for kept in cluster.kept.values() if kept.component.node == node]
        done = [summary_of(kept) for kept in components]
        if away:
            await self.injector.processes.delete_machine(node, components)
            held = [a for a in self.injector.active() if a.mechanism is self.injector.processes]
            await self.injector.release(held, [kept.name for kept in components])
        else:
            for kept in components:
                cluster.resume(kept)
            await self.injector.processes.settle()
        log.warning("%s node=%s", request["op"], node)
        return {"done": done}


def _narrowed(active: Active, components: list[str] | None) -> Active:
    """A copy of a fault that holds only these components, for describing it."""
    if components is None:
        return active
    return attrs.evolve(active, held={n: k for n, k in active.held.items() if n in components})


def _old_fault(request: dict[str, Any]) -> Fault:
    """The fault of a request `kill`, `pause` or `break`. In these, None is an infinite time."""
    seconds = request.get("seconds")
    seconds = math.inf if seconds is None and "seconds" in request else seconds
    if request["op"] != "break":
        return make_fault(request["op"], target=request.get("target"), seconds=seconds)
    target, *peers = request.get("targets") or [""]
    if request.get("disk_full"):
        return make_fault("fill", target=target, seconds=seconds)
    ends = {"target": target, "peers": peers or None, "seconds": seconds}
    if request.get("delay"):
        return make_fault("delay", by=request["delay"], **ends)
    loss = request.get("loss")
    if isinstance(loss, int | float) and loss < 1:
        return make_fault("drop", percent=loss * 100, **ends)
    return make_fault("partition", **ends)


def _number(request: dict[str, Any], key: str) -> int | None:
    value = request.get(key)
    if value is not None and not isinstance(value, int):
        raise control.Refused(f"{key} {value!r} is not a whole number")
    return value


def _finite(seconds: float) -> float | None:
    return seconds if math.isfinite(seconds) else None
