"""Handles requests on the control socket: status, stop, chaos, and changes of the cluster."""

from __future__ import annotations

from typing import Any, Final

import attrs
import trio

from k8slite.cluster import control
from k8slite.cluster.changes import requests as changes
from k8slite.cluster.supervision.observing import observe
from k8slite.cluster.supervision.supervisor import Supervisor

__all__ = ["Operations"]


CHAOS_OPERATIONS: Final = (
    "own", "inject", "inspect", "hold", "takeovers", "injected", "heal", "resume", "kill", "pause",
    "break", "delete-machine", "restore-machine",
)  # fmt: skip


@attrs.frozen
class Operations:
    """`handle` is for `control.serve`."""

    supervisor: Supervisor
    stop: trio.Event
    _changes: changes.Requests = attrs.field(init=False)

    @_changes.default
    def _make_changes(self) -> changes.Requests:
        return changes.Requests(self.supervisor)

    async def handle(self, request: dict[str, Any]) -> dict[str, Any]:
        """Raises control.Refused."""
        operation = request.get("op")
        if operation == "status":
            return await observe(self.supervisor, memory=bool(request.get("memory", True)))
        if operation == "stop":
            self.stop.set()
            return {"stopping": True}
        if operation in CHAOS_OPERATIONS:
            return await self._chaos(operation, request)
        if operation in changes.OPERATIONS:
            return await self._changes.handle(operation, request)
        raise control.Refused(
            f"unknown request {operation!r}: the cluster runs an older k8slite; stop and start it"
        )

    async def _chaos(self, operation: str, request: dict[str, Any]) -> dict[str, Any]:
        """Chaos is imported only now, so that it does not slow down the cluster's start."""
        from k8slite.lab.injection.processes.injector import FaultInjector
        from k8slite.lab.injection.processes.requests import Requests

        supervisor = self.supervisor
        if not isinstance(supervisor.faults, FaultInjector):
            supervisor.faults = FaultInjector(supervisor, supervisor.nursery)
        return await Requests(supervisor, supervisor.faults).handle(operation, request)
