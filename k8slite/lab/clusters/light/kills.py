"""Kills components of a light cluster, for the requests of `cluster/chaos/requests.py`."""

from __future__ import annotations

import math
import os
import random
from typing import Any, Final

import attrs
import trio

from k8slite.cluster.control import OpenAnswer, Refused
from k8slite.cluster.nodes.machines import zone_of
from k8slite.lab.clusters.light.running import Member, Members
from k8slite.lab.faults.injection import Evidence, Injection
from k8slite.lab.faults.kinds.processes import Kill
from k8slite.lab.faults.values import resolve
from k8slite.lab.faults.vocabulary import parse_step
from k8slite.lab.injection.processes.entries import entries_of
from k8slite.lab.targets.notation import Pods, Role, Target, parse_target, parts_of
from k8slite.lab.targets.resolution import Hit, NoTarget, Process, Snapshot, resolve_target

__all__ = ["NEEDS_PROCESSES", "Kills"]

Message = dict[str, Any]

DEAD_SECONDS: Final = 1.0
"""How long a killed component stays dead by default. There is no standby to wait for."""
NEEDS_PROCESSES: Final = (
    "a light cluster is a single process whose components can only be killed; ask for real "
    "processes, for example with store='raftkv' or control_planes=3"
)


@attrs.define
class _Kill:
    injection: Injection
    hit: Hit
    owner: int | None = None


class Kills:
    """The kills so far. Its methods answer requests, and raise Refused, Invalid and NoTarget.

    A kill of a component replaces an earlier one.
    """

    def __init__(self, members: Members) -> None:
        self._members = members
        self._kills: dict[int, _Kill] = {}
        self._latest: dict[str, int] = {}
        """By component, the id of its last kill."""
        self._owners = 0

    async def own(self, request: Message) -> Message:
        owner = self._owners = self._owners + 1

        def release() -> None:
            for kill in self._kills.values():
                for member in self._dead_by(kill) if kill.owner == owner else ():
                    member.resume()

        return OpenAnswer({"owner": owner}, release)

    async def inject(self, request: Message) -> Message:
        fault = parse_step(request.get("fault"))
        if not isinstance(fault, Kill):
            raise Refused(f"{fault.kind}: {NEEDS_PROCESSES}")
        if any(isinstance(part, Pods) for part in parts_of(fault.target)):
            raise Refused(f"kill of pods: {NEEDS_PROCESSES}; or delete the pods")
        resolved = resolve(fault, self._snapshot(), random.Random(request.get("seed")))
        seconds, names = fault.duration(DEAD_SECONDS), resolved.hit.components
        injection = attrs.evolve(
            Injection.of(len(self._kills) + 1, resolved, seconds),
            evidence=Evidence(True, f"{', '.join(names)} stopped"),
        )
        kill = self._kills[injection.id] = _Kill(injection, resolved.hit, request.get("owner"))
        for name in names:
            self._latest[name] = injection.id
            await self._members.by_name[name].kill(seconds)
        done = [{"component": name, "pid": os.getpid()} for name in names]
        return self._answer(done=done, seconds=_finite(seconds), injection=self._record(kill))

    async def inspect(self, request: Message) -> Message:
        return self._answer(injection=self._record(self._find(request)))

    async def hold(self, request: Message) -> Message:
        kill = self._find(request)
        kill.owner = request.get("owner", kill.owner)
        for member in self._dead_by(kill) if request.get("forever") else ():
            await member.kill(math.inf)
        return self._answer(injection=self._record(kill))

    async def takeovers(self, request: Message) -> Message:
        return self._answer(takeovers=[])

    async def injected(self, request: Message) -> Message:
        return self._answer(
            injections=[
                {**self._record(kill), "secondsLeft": _finite(self._seconds_left(kill))}
                for kill in self._active()
            ]
        )

    async def heal(self, request: Message) -> Message:
        kills = [self._find(request)] if "id" in request else self._active()
        dead = [member for kill in kills for member in self._dead_by(kill)]
        if request.get("targets"):
            dead = self._dead_of(parse_target(request["targets"]))
        before = self.entries()
        await self._start(dead)
        left = {(entry["id"], entry["host"]) for entry in self.entries()}
        done = [entry for entry in before if (entry["id"], entry["host"]) not in left]
        return self._answer(done=done, injections=[self._record(kill) for kill in kills])

    async def resume(self, request: Message) -> Message:
        dead = self._dead_of(parse_target(request.get("target")))
        await self._start(dead)
        return self._answer(done=[{"component": m.component.name, "pid": 0} for m in dead], pods=[])

    def entries(self) -> list[Message]:
        """The active faults, as in `k8slite status -o json`."""
        return [
            entry
            for kill in self._active()
            for entry in entries_of(kill.injection, kill.hit, (), self._seconds_left(kill))
        ]

    async def _start(self, members: list[Member]) -> None:
        for member in members:
            member.resume()
        await self._members.wait_started()

    def _answer(self, **fields: Any) -> Message:
        return {**fields, "faults": self.entries()}

    def _find(self, request: Message) -> _Kill:
        if request.get("id") not in self._kills:
            raise NoTarget(f"there is no fault {request.get('id')}")
        return self._kills[request["id"]]

    def _active(self) -> list[_Kill]:
        return [kill for kill in self._kills.values() if self._dead_by(kill)]

    def _dead_by(self, kill: _Kill) -> list[Member]:
        names = [name for name in kill.hit.components if self._latest[name] == kill.injection.id]
        return [member for name in names if (member := self._members.by_name[name]).is_killed]

    def _dead_of(self, target: Target) -> list[Member]:
        snapshot, names = self._snapshot(), list[str]()
        for part in parts_of(target):
            whole = Role(part.role, "all") if isinstance(part, Role) else part
            names += resolve_target(whole, snapshot, random.Random()).components
        return [m for name, m in self._members.by_name.items() if name in names and m.is_killed]

    def _seconds_left(self, kill: _Kill) -> float:
        return max(member.dead_until for member in self._dead_by(kill)) - trio.current_time()

    def _record(self, kill: _Kill) -> Message:
        return attrs.evolve(kill.injection, active=bool(self._dead_by(kill))).to_json()

    def _snapshot(self) -> Snapshot:
        processes = []
        for name, member in self._members.by_name.items():
            role, node, runs = member.component.role, member.component.node, not member.is_killed
            zone = zone_of(self._members.spec, member.component.number) if node else ""
            processes.append(Process(name, role, node, zone, running=runs, leading=runs))
        return Snapshot(tuple(processes))


def _finite(seconds: float) -> float | None:
    return seconds if math.isfinite(seconds) else None
