"""Handles fault requests for real and light clusters."""

from __future__ import annotations

from typing import Any

import attrs
import trio

from k8slite.cluster.control_socket import control
from k8slite.cluster.control_socket.messages import Json
from k8slite.cluster.processes.supervised import StartFailed
from k8slite.grammar.fields import Invalid
from k8slite.lab.faults.effects import DiskLoss, ProcessEffect
from k8slite.lab.faults.vocabulary import parse_step
from k8slite.lab.injection import requests as r
from k8slite.lab.injection.injector import Active
from k8slite.lab.injection.served import ServedInjector
from k8slite.lab.targets.notation import Holder, LeaseHolder, Role, Target, parse_target, parts_of
from k8slite.lab.targets.pods import Pods
from k8slite.lab.targets.resolution import Hit, NoTarget


class Handlers:
    """Answers control requests about faults, and passes all other requests to `otherwise`."""

    def __init__(
        self, injector: ServedInjector[Any], otherwise: control.Handler | None = None
    ) -> None:
        self._injector = injector
        self._route = control.route(self._routes(), otherwise)

    def _routes(self) -> control.Routes:
        return {
            r.Own: self._own,
            r.InjectFault: self._inject,
            r.Inspect: self._inspect,
            r.Hold: self._hold,
            r.WaitForTakeovers: self._takeovers,
            r.ListFaults: self._list,
            r.HealFaults: self._heal,
            r.Resume: self._resume,
        }

    async def handle(self, request: Json) -> object:
        """Answer a request. Raises control.Refused."""
        try:
            return await self._route(request)
        except (NoTarget, Invalid, StartFailed) as error:
            raise control.Refused(str(error)) from error

    def _listed(self) -> tuple[Json, ...]:
        return tuple(self._injector.listed())

    async def _own(self, request: r.Own) -> control.OpenAnswer:
        owner = self._injector.add_owner()
        return control.OpenAnswer(r.Owner(owner), lambda: self._injector.remove_owner(owner))

    async def _inject(self, request: r.InjectFault) -> r.Injected:
        injector = self._injector
        fault = parse_step(request.fault)
        active = await injector.begin(
            fault, seed=request.seed, owner=request.owner, replace=request.replace
        )
        injection = active.injection
        if active.done or not injection.seconds:  # its evidence is there at once
            injection = await injector.inspect(active)
        return r.Injected(
            done=tuple(active.done or injector.entries([active])),
            seconds=injection.seconds,
            notes=injection.notes,
            injection=injection,
            faults=self._listed(),
        )

    async def _inspect(self, request: r.Inspect) -> r.FaultRecord:
        active = self._injector.find(request.id)
        if request.evidence:
            await self._injector.inspect(active)
        return r.FaultRecord(injection=active.injection, faults=self._listed())

    async def _hold(self, request: r.Hold) -> r.FaultRecord:
        active = self._injector.find(request.id)
        if request.forever:
            self._injector.hold(active)
        if request.owner is not None:
            self._injector.adopt(active, request.owner)
        return r.FaultRecord(injection=active.injection, faults=self._listed())

    async def _takeovers(self, request: r.WaitForTakeovers) -> r.Takeovers:
        """Report no takeovers, as in a cluster without standbys."""
        return r.Takeovers(takeovers=(), faults=self._listed())

    async def _list(self, request: r.ListFaults) -> r.FaultList:
        found = []
        for active in self._injector.since(request.since):
            if request.evidence:
                await self._injector.inspect(active)
            found.append(r.Listed(active.injection, max(0.0, active.until - trio.current_time())))
        return r.FaultList(injections=tuple(found), faults=self._listed())

    async def _heal(self, request: r.HealFaults) -> r.Healed:
        injector, names = self._injector, None
        if request.id is not None:
            concerned = [injector.find(request.id)]
        elif request.targets:
            hit, concerned = await self._concerned(parse_target(request.targets))
            names = hit.components
        else:
            concerned = injector.active()
        done = tuple(
            {**entry, "seconds": entry["seconds"] if entry["kind"] in ("kill", "pause") else 0.0}
            for active in concerned
            if not active.ended.is_set()
            for entry in injector.entries([_narrowed(active, names)])
        )
        await (injector.end(concerned) if names is None else injector.release(concerned, names))
        injections = tuple(each.injection for each in concerned)
        return r.Healed(done=done, injections=injections, faults=self._listed())

    async def _resume(self, request: r.Resume) -> r.Resumed:
        hit, concerned = await self._concerned(parse_target(request.target))
        held = {name for active in concerned for name in active.components}
        names = [name for name in hit.components if name in held]
        done = tuple({"component": name, "pid": 0} for name in names)
        return await self._let_run(hit, concerned, done)

    async def _let_run(
        self, hit: Hit, concerned: list[Active[Any]], done: tuple[Json, ...]
    ) -> r.Resumed:
        """End any of these faults that are keeping processes from running."""
        holding = [a for a in concerned if isinstance(a.fault.effect, ProcessEffect | DiskLoss)]
        await self._injector.release(holding, hit.components)
        pods = [pod for a in holding if not a.injection.components for pod in a.injection.targets]
        return r.Resumed(done=done, pods=tuple(pods), faults=self._listed())

    async def _concerned(self, target: Target) -> tuple[Hit, list[Active[Any]]]:
        """The components to heal, and the faults of the target.

        What a role or a Lease stands for may have changed since a fault began. So a role means all
        its components, and a Lease or a selector means the faults that were given it.
        """
        hits = []
        parts = list(parts_of(target))
        named = [a for a in self._injector.active() if any(p in a.fault.targets() for p in parts)]
        for part in parts:
            if isinstance(part, LeaseHolder | Holder):
                hits += [each.hit for each in named if part in each.fault.targets()]
            elif not isinstance(part, Pods):
                whole = Role(part.role, "all") if isinstance(part, Role) else part
                hits.append(await self._injector.resolve(whole))
        pods = {name for part in parts if isinstance(part, Pods) for name in part.names}
        on_pods = [
            each
            for each in self._injector.active()
            if not each.injection.components and (each in named or pods & {*each.injection.targets})
        ]
        hit = Hit.union(hits)
        return hit, [*self._injector.touching(hit), *on_pods]


def _narrowed(active: Active[Any], components: tuple[str, ...] | None) -> Active[Any]:
    """A copy of a fault that holds only these components, for describing it."""
    if components is None:
        return active
    held = {name: component for name, component in active.held.items() if name in components}
    return attrs.evolve(active, held=held, hosted=active.hosted.intersection(components))
