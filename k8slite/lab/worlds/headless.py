"""Chooses a pod for each connection to a headless Service, as a client with DNS would."""

from __future__ import annotations

import contextlib
import errno
import math
from collections.abc import Iterator, Sequence
from typing import Final

import attrs
import trio

from k8slite.api import meta
from k8slite.api.helpers.propagation import delay_of
from k8slite.api.kinds import KIND, NODES
from k8slite.api.meta import Obj
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.lab.base.delivery import NO_ENDPOINT, current_delivery
from k8slite.lab.world import World
from raftkv.base.host import Address

SLICES: Final = KIND["endpointslices.discovery.k8s.io"]
POLL_SECONDS: Final = 0.25


@attrs.define
class HeadlessService:
    """The ready endpoints of one port. A propagation delay stands in for a client's DNS cache."""

    _world: World
    _service: Obj
    _port: Obj
    _usable_until: dict[Address, float] = attrs.Factory(dict)
    _first_answer: trio.Event | None = None
    _turn: int = 0

    async def next_address(self) -> Address:
        """Return the endpoints in turn. Raises OSError if there is none."""
        if self._first_answer is None:
            self._first_answer = trio.Event()
            # A world has no nursery, and a lookup within a request would count toward its timeout.
            trio.lowlevel.spawn_system_task(self._follow, self._first_answer)
        await self._first_answer.wait()
        now = trio.current_time()
        usable = sorted(address for address, until in self._usable_until.items() if now < until)
        self._turn += 1
        address = usable[self._turn % len(usable)] if usable else NO_ENDPOINT
        current_delivery().destination = address
        if not usable:
            raise OSError(errno.ECONNREFUSED, "the Service has no ready endpoint")
        return address

    async def _follow(self, answered: trio.Event) -> None:
        """Poll until the run ends. Like DNS, keep the last endpoints while the API is down."""
        try:
            async with self._world.open_api(1) as client:
                while True:
                    with contextlib.suppress(*REQUEST_ERRORS):
                        await self._refresh(client)
                        answered.set()
                    await trio.sleep(POLL_SECONDS)
        finally:
            self._first_answer = None

    async def _refresh(self, client: Client) -> None:
        label = f"kubernetes.io/service-name={meta.name(self._service)}"
        slices = await client.list(SLICES, meta.namespace(self._service), labels=label)
        ready = dict.fromkeys(self._ready_in(slices.items), math.inf)
        now = trio.current_time()
        known = {address: until for address, until in self._usable_until.items() if now < until}
        if lost := [a for a, until in known.items() if until == math.inf and a not in ready]:
            nodes = (await client.list(NODES)).items
            delay = max((delay_of(node, self._world.host.now()) for node in nodes), default=0.0)
            known |= dict.fromkeys(lost, now + delay)
        self._usable_until = known | ready

    def _ready_in(self, slices: Sequence[Obj]) -> Iterator[Address]:
        for part in slices:
            ports = {port.get("name", ""): port.get("port") for port in part.get("ports") or ()}
            number = ports.get(self._port.get("name", "")) or self._port["port"]
            for endpoint in part.get("endpoints") or ():
                if endpoint.get("conditions", {}).get("ready", True):
                    yield Address(endpoint["addresses"][0], number)
