"""Answers requests on the control socket of a light cluster."""

from __future__ import annotations

import os
from typing import Any

import trio

from k8slite.cluster.control_socket.control import Refused, Routes, route
from k8slite.cluster.control_socket.requests import Status, Stop
from k8slite.cluster.health.verdict import judge
from k8slite.lab.injection.handlers import Handlers
from k8slite.lab.worlds.light.kills import NEEDS_PROCESSES, LightInjector
from k8slite.lab.worlds.light.requests import Advance, ClockReading, ReadClock
from k8slite.lab.worlds.light.running import Members

Message = dict[str, Any]


class Operations:
    """Answers the control requests of a light cluster. Pass `handle` to `control.serve`."""

    def __init__(self, members: Members, nursery: trio.Nursery) -> None:
        self._members = members
        self._injector = LightInjector(members, nursery)
        routes: Routes = {
            Stop: self._stop,
            Status: self._status,
            Advance: self._advance,
            ReadClock: self._now,
        }
        self._handle = route(routes, Handlers(self._injector, self._refuse).handle)

    async def handle(self, request: Message) -> object:
        """Answer a request once the components have started. Raises Refused."""
        await self._members.wait_started()
        return await self._handle(request)

    async def _refuse(self, request: Message) -> None:
        raise Refused(NEEDS_PROCESSES)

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
            "faults": self._injector.listed(),
            "components": await members.rows(),
            "own": {"supervisor": {"pid": os.getpid(), "memory": 0}},
        }
        return {**judge(status).to_json(), **status}

    async def _advance(self, request: Advance) -> ClockReading:
        await self._members.advance(request.seconds, request.step)
        return ClockReading(self._members.clock.now())

    async def _now(self, request: ReadClock) -> ClockReading:
        return ClockReading(self._members.clock.now())
