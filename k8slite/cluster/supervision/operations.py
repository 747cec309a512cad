"""Handles requests on the control socket: status, stop, and changes of the cluster."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial

import trio

from k8slite.cluster.control_socket import control
from k8slite.cluster.control_socket.messages import Json
from k8slite.cluster.control_socket.requests import FindOwnListeners, Status, Stop
from k8slite.cluster.egress.own_servers import own_listeners
from k8slite.cluster.supervision import changes
from k8slite.cluster.supervision.observing import observe
from k8slite.cluster.supervision.supervisor import Supervisor

Extension = Callable[[Supervisor, Json], Awaitable[object]]
"""Answers the requests that the supervisor does not know. Raises control.Refused."""


def handler_of(supervisor: Supervisor, stop: trio.Event, extension: Extension) -> control.Handler:
    """The handler for `control.serve`. A request to stop sets `stop`."""

    async def status(request: Status) -> Json:
        return await observe(supervisor, memory=request.memory)

    async def begin_stop(request: Stop) -> None:
        stop.set()

    async def find_own_listeners(request: FindOwnListeners) -> list[str]:
        return own_listeners(supervisor.layout, supervisor.spec, request.port)

    routes: control.Routes = {
        FindOwnListeners: find_own_listeners,
        Status: status,
        Stop: begin_stop,
        **changes.Requests(supervisor).routes(),
    }
    return control.route(routes, partial(extension, supervisor))
