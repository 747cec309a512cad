"""Handles requests on the control socket: status, stop, chaos, and changes of the cluster."""

from __future__ import annotations

from typing import Any

import attrs
import trio

from k8slite.cluster import control
from k8slite.cluster.changes import requests as changes
from k8slite.cluster.chaos import requests as chaos
from k8slite.cluster.supervision.observing import observe
from k8slite.cluster.supervision.supervisor import Supervisor

__all__ = ["Operations"]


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
        if operation in chaos.OPERATIONS:
            return await chaos.Requests(self.supervisor).handle(operation, request)
        if operation in changes.OPERATIONS:
            return await self._changes.handle(operation, request)
        raise control.Refused(
            f"unknown request {operation!r}: the cluster runs an older k8slite; stop and start it"
        )
