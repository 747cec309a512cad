"""Keeps the components of a light cluster running, each in a task."""

from __future__ import annotations

import logging
import math
import os
import secrets
import socket
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager
from typing import Any, Final

import attrs
import trio

from k8slite.apiserver.server import Apiserver
from k8slite.apiserver.store.memory import MemoryStore
from k8slite.client.client import Client
from k8slite.cluster.components.context import Hooks, Running
from k8slite.cluster.health.probe import probe
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec, Component, components
from k8slite.cluster.state.layout import Layout
from k8slite.kubelet.fleet_machine import FakeMachine
from k8slite.lab.injection.processes.faulty_host import FaultyHost
from k8slite.lab.worlds.light.clock import MovableClock
from k8slite.lab.worlds.light.components import (
    OPENERS,
    LightContext,
    inner_addresses,
    open_server,
)
from k8slite.lab.worlds.light.network import LightNet
from raftkv.base.nursery import open_background

log = logging.getLogger(__name__)

LOOK_AGAIN_SECONDS: Final = 0.01


@attrs.define(eq=False)
class Member:
    """A component, and whether it is killed."""

    component: Component
    running: Running | None = None
    restarts: int = 0
    dead_until: float = -math.inf
    started_at: float = 0.0
    life: trio.CancelScope = attrs.field(factory=trio.CancelScope)
    death: trio.CancelScope = attrs.field(factory=trio.CancelScope)

    @property
    def is_killed(self) -> bool:
        return self.dead_until > trio.current_time()

    def stay_dead_until(self, time: float) -> None:
        """Set the time of the cluster at which the component starts again after a `kill`."""
        self.dead_until = self.death.deadline = time

    async def kill(self) -> None:
        """End the component."""
        life = self.life
        life.cancel()
        while self.running is not None and self.life is life:
            await trio.sleep(LOOK_AGAIN_SECONDS)


class _FleetMachine(FakeMachine):
    """Runs a fleet's node unless its member is killed."""

    def __init__(self, member: Member) -> None:
        super().__init__()
        self._member = member

    @property
    def has_fault(self) -> bool:
        return self._member.is_killed

    async def run(self, kubelet: Callable[[], Awaitable[None]]) -> None:
        member = self._member
        while True:
            if not member.is_killed:
                with trio.CancelScope() as member.life:
                    await kubelet()
            self.registered.set()
            self.started.set()
            with trio.CancelScope(deadline=member.dead_until) as member.death:
                await trio.sleep_forever()


class _FleetHooks(Hooks):
    def __init__(self, kubelets: Iterable[Member]) -> None:
        self._by_node = {member.component.node: member for member in kubelets}

    def fake_machine(self, node: str) -> FakeMachine:
        return _FleetMachine(self._by_node[node])


class Members:
    """The components of a running light cluster. Created by `open_members`."""

    def __init__(
        self,
        layout: Layout,
        spec: ClusterSpec,
        place: Place,
        api: socket.socket,
        store: MemoryStore,
        clock: MovableClock,
    ) -> None:
        self.layout, self.spec, self.place, self.clock = layout, spec, place, clock
        self.by_name = {each.name: Member(each) for each in components(spec)}
        numbers = spec.node_numbers if spec.has_fleet else []
        in_fleet = [Member(spec.component("kubelet", number)) for number in numbers]
        self.targets = self.by_name | {member.component.name: member for member in in_fleet}
        """What faults can hit: also the kubelets inside a fleet."""
        self._hooks = _FleetHooks(in_fleet)
        self.server: Apiserver | None = None
        """The API server; None while it is killed."""
        self.served = trio.Event()
        self.started_at = time.time()
        self._store = store
        self._secret = secrets.token_hex(16)
        self._net = LightNet(inner_addresses(spec, place), api)
        self._host = FaultyHost(spec.name, clock=clock.now)
        self._host.net = self._net

    async def advance(self, seconds: float, step: float | None = None) -> None:
        """Move the cluster's time forward."""
        await self.clock.advance(seconds, self._net.waits_for_others, step)

    async def wait_started(self) -> None:
        """Wait until all components that are not killed run. None can start without the API."""
        members = self.by_name.values()
        server = self.by_name["apiserver-1"]
        while not (server.is_killed or all(each.running or each.is_killed for each in members)):
            await trio.sleep(LOOK_AGAIN_SECONDS)

    def _context(self, member: Member) -> LightContext:
        return LightContext(
            member.component,
            self.spec,
            self.place,
            self.layout,
            self._host,
            hooks=self._hooks,
            secret=self._secret,
        )

    def client(self) -> Client:
        """A new client of the API with all permissions."""
        return Client(self._context(self.by_name["apiserver-1"]).client("admin"), self._host)

    async def keep(self, member: Member) -> None:
        """Run a component, and again after each kill. Its errors end the cluster."""
        role = member.component.role
        context = self._context(member)
        if role != "apiserver":
            await self.served.wait()
        while True:
            opening = self._server(context) if role == "apiserver" else OPENERS[role](context)
            with member.life:
                async with opening as member.running:
                    member.started_at = trio.current_time()
                    await trio.sleep_forever()
            log.warning("killed component=%s", member.component.name)
            member.running = None
            with trio.CancelScope(deadline=member.dead_until) as member.death:
                await trio.sleep_forever()
            member.life, member.restarts = trio.CancelScope(), member.restarts + 1

    @asynccontextmanager
    async def _server(self, context: LightContext) -> AsyncIterator[Running]:
        async with open_server(context, self._store) as server:
            self.server = server
            self.served.set()
            try:
                yield Running(server.status, probe=lambda: probe(server, self.spec))
            finally:
                self.server = None

    async def rows(self) -> dict[str, dict[str, Any]]:
        """The state of each component, as in `k8slite status -o json`."""
        return {name: await _row(member) for name, member in self.by_name.items()}


async def _row(member: Member) -> dict[str, Any]:
    running = member.running
    now = trio.current_time()
    starts_in = max(0.0, member.dead_until - now)
    row = {
        "role": member.component.role,
        "node": member.component.node,
        "state": "running" if running else "killed",
        "pid": os.getpid() if running else 0,
        "restarts": member.restarts,
        "last_code": None,
        "last_exit": "" if running else "was killed",
        "last_words": "",
        "seconds": now - member.started_at if running else 0.0,
        "starts_in_seconds": None if starts_in == math.inf else starts_in,
        "status": running.status() if running else {},
        "memory": 0,
    }
    if member.component.role == "apiserver":
        row["probe"] = await running.probe() if running else {}
    return row


@asynccontextmanager
async def open_members(
    layout: Layout,
    spec: ClusterSpec,
    place: Place,
    api: socket.socket,
    store: MemoryStore,
    clock: MovableClock,
) -> AsyncIterator[Members]:
    """Run a cluster on the listening socket `api`. On entry, the API server answers."""
    members = Members(layout, spec, place, api, store, clock)
    async with open_background() as nursery:
        for name, member in members.by_name.items():
            nursery.start_soon(members.keep, member, name=name)
        await members.served.wait()
        yield members
