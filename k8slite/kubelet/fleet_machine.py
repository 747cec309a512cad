"""The machine of one node in a fleet: its power, its clock and its link to the API.

A fleet's nodes share a process, so signals and packet filters cannot hit one of them. The lab
subclasses `FakeMachine` instead, and the fleet passes each node's traffic through it.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import trio

from k8slite.api.meta import Obj
from k8slite.client.api import Api
from k8slite.client.informer import Handler
from raftkv.base.host import Host


class FakeMachine:
    """A machine that never fails."""

    def __init__(self) -> None:
        self.registered = trio.Event()
        self.started = trio.Event()
        """The fleet's start waits for both events. A fault sets them, as it may last forever."""
        self.handlers: list[Handler] = []
        """The running kubelet's handlers for the pods of this node."""

    @property
    def has_fault(self) -> bool:
        """Whether a fault may keep the node from reaching the API."""
        return False

    def api(self, shared: Api) -> Api:
        """Return the fleet's client as this node reaches it."""
        return shared

    def host(self, shared: Host) -> Host:
        """Return the fleet's host with this node's clock."""
        return shared

    def deliver(self, old: Obj | None, new: Obj | None) -> None:
        """Pass a change of one of the node's pods to its kubelet."""
        for handler in self.handlers:
            handler(old, new)

    async def run(self, kubelet: Callable[[], Awaitable[None]]) -> None:
        """Run the kubelet whenever the machine is on, until cancelled."""
        await kubelet()
