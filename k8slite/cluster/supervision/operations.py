"""Handles requests on the control socket: status, stop, chaos, and changes of the cluster."""

from __future__ import annotations

from typing import Final

import trio

from k8slite.cluster import control
from k8slite.cluster.messages import Json
from k8slite.cluster.requests import Status, Stop
from k8slite.cluster.supervision import changes
from k8slite.cluster.supervision.observing import observe
from k8slite.cluster.supervision.supervisor import Supervisor

__all__ = ["handler_of"]


CHAOS_OPERATIONS: Final = (
    "own", "inject", "inspect", "hold", "takeovers", "injected", "heal", "resume", "kill", "pause",
    "break", "delete-machine", "restore-machine",
)  # fmt: skip


def handler_of(supervisor: Supervisor, stop: trio.Event) -> control.Handler:
    """The handler for `control.serve`. A request to stop sets `stop`."""

    async def status(request: Status) -> Json:
        return await observe(supervisor, memory=request.memory)

    async def begin_stop(request: Stop) -> None:
        stop.set()

    async def chaos(request: Json) -> object:
        """Chaos is imported only now, so that it does not slow down the cluster's start."""
        if request.get("op") not in CHAOS_OPERATIONS:
            return await control.route({})(request)
        from k8slite.lab.injection.processes.injector import FaultInjector
        from k8slite.lab.injection.processes.requests import Requests

        if not isinstance(supervisor.faults, FaultInjector):
            supervisor.faults = FaultInjector(supervisor, supervisor.nursery)
        return await Requests(supervisor, supervisor.faults).handle(request["op"], request)

    routes: control.Routes = {
        Status: status,
        Stop: begin_stop,
        **changes.Requests(supervisor).routes(),
    }
    return control.route(routes, chaos)
