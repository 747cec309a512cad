"""Answers requests on the control socket of a light cluster."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable
from typing import Any

from k8slite.cluster.control import Refused, Routes, route
from k8slite.cluster.health.verdict import judge
from k8slite.cluster.requests import Status, Stop
from k8slite.lab.base.fields import Invalid
from k8slite.lab.clusters.light.kills import NEEDS_PROCESSES, Kills
from k8slite.lab.clusters.light.requests import Advance, ClockReading, ReadClock
from k8slite.lab.clusters.light.running import Members
from k8slite.lab.targets.resolution import NoTarget

__all__ = ["Operations"]

Message = dict[str, Any]


class Operations:
    """`handle` is for `control.serve`."""

    def __init__(self, members: Members) -> None:
        self._members = members
        self._kills = kills = Kills(members)
        self._handlers: dict[str, Callable[[Message], Awaitable[Message]]] = {
            "own": kills.own,
            **dict.fromkeys(("inject", "kill", "pause", "break"), kills.inject),
            "inspect": kills.inspect,
            "hold": kills.hold,
            "takeovers": kills.takeovers,
            "injected": kills.injected,
            "heal": kills.heal,
            "resume": kills.resume,
        }

    async def handle(self, request: Message) -> object:
        """Raises Refused."""
        await self._members.wait_started()
        routes: Routes = {
            Stop: self._stop,
            Status: self._status,
            Advance: self._advance,
            ReadClock: self._now,
        }
        return await route(routes, self._on_faults)(request)

    async def _on_faults(self, request: Message) -> Message:
        handler = self._handlers.get(str(request.get("op")))
        if handler is None:
            raise Refused(NEEDS_PROCESSES)
        try:
            return await handler(request)
        except (Invalid, NoTarget) as error:
            raise Refused(str(error)) from error

    async def _stop(self, request: Stop) -> None:
        os._exit(0)  # nothing needs to be saved

    async def _status(self, request: Status) -> Message:
        members = self._members
        status = {
            "name": members.layout.owner(),
            "dir": str(members.layout.root),
            "spec": members.spec.to_json(),
            "place": members.place.to_json(),
            "ready_seconds": 0.0,
            "started_at": members.started_at,
            "stopping": False,
            "deleted_machines": [],
            "faults": self._kills.entries(),
            "components": await members.rows(),
            "own": {"supervisor": {"pid": os.getpid(), "memory": 0}},
        }
        return {**judge(status).to_json(), **status}

    async def _advance(self, request: Advance) -> ClockReading:
        await self._members.advance(request.seconds, request.step)
        return ClockReading(self._members.clock.now())

    async def _now(self, request: ReadClock) -> ClockReading:
        return ClockReading(self._members.clock.now())
