"""Carries out the faults of single nodes inside a fleet's process.

The supervisor computes each node's state (`fake_nodes.py`). A killed node's kubelet is cancelled
with its containers. The requests and pod events of a paused node wait. Those of a node with a
faulty link pass a `Shaper`, as the packets of a real node do.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any, Final, NamedTuple, cast

import orjson
import trio

from k8slite.api.meta import Obj, uid
from k8slite.client.api import Api
from k8slite.kubelet.fleet_machine import FakeMachine
from k8slite.lab.injection.processes.fault_settings import NodeFaults
from k8slite.lab.injection.processes.shaping import Shaper
from raftkv.base.host import Host

REQUESTS: Final = ("get", "list", "create", "update", "patch", "delete", "delete_collection")
HEADER_BYTES: Final = 200
"""About the size of a request without a body."""


class FaultyMachines:
    """The machines of one fleet, by node name."""

    def __init__(self, nursery: trio.Nursery) -> None:
        self._nursery = nursery
        self._machines: dict[str, FaultyMachine] = {}

    def of(self, node: str) -> FaultyMachine:
        if node not in self._machines:
            self._machines[node] = FaultyMachine(self._nursery)
        return self._machines[node]

    def set_faults(self, faults: Mapping[str, NodeFaults]) -> None:
        """Replace the faults of all nodes."""
        for node in {**self._machines, **faults}:
            self.of(node).set_faults(faults.get(node, NodeFaults()))

    def counters(self) -> dict[str, int]:
        """Return how often faults have acted, with keys such as "node-7 stopped"."""
        return {
            f"{node} {event}": count
            for node, machine in self._machines.items()
            for event, count in machine.counters().items()
            if count
        }


class _HeldEvent(NamedTuple):
    old: Obj | None
    new: Obj | None
    sent_at: float


class FaultyMachine(FakeMachine):
    """A fake node's machine that can be killed, paused, cut off or slowed."""

    def __init__(self, nursery: trio.Nursery) -> None:
        super().__init__()
        self.faults = NodeFaults()
        self._nursery = nursery
        self._changed = trio.Event()
        self._boot: trio.CancelScope | None = None
        self._links: tuple[Shaper, Shaper] | None = None
        """To and from the API. Made with the first fault, since most nodes never have one."""
        self._held: dict[str, _HeldEvent] = {}
        """The pod events on their way, merged by pod so that their number is bounded."""
        self._is_delivering = False
        self._counts: Counter[str] = Counter()

    def set_faults(self, faults: NodeFaults) -> None:
        before = self.faults
        self.faults = faults
        if faults == before:
            return
        if self.has_fault:
            self.registered.set()
            self.started.set()
        if self._boot is not None:
            self._counts["stopped"] += faults.is_dead and not before.is_dead
            self._counts["paused"] += faults.is_paused and not before.is_paused
            self._counts["skewed"] += faults.clock_offset not in (0, before.clock_offset)
            if faults.is_dead:
                self._boot.cancel()
        out, back = self._links = self._links or (Shaper(), Shaper())
        out.set(*faults.to_api)
        back.set(*faults.from_api)
        self._changed.set()
        self._changed = trio.Event()

    def counters(self) -> dict[str, int]:
        lost = sum(link.lost_packets for link in self._links or ())
        shaped = sum(link.shaped_bytes for link in self._links or ())
        return {**self._counts, "lost": lost, "shaped": shaped}

    async def run(self, kubelet: Callable[[], Awaitable[None]]) -> None:
        while True:
            while self.faults.is_dead:
                await self._changed.wait()
            with trio.CancelScope() as self._boot:
                await kubelet()
            self._boot = None
            self._held.clear()

    def api(self, shared: Api) -> Api:
        return cast(Api, _NodeApi(shared, self))

    def host(self, shared: Host) -> Host:
        return cast(Host, _NodeHost(shared, self))

    @property
    def has_fault(self) -> bool:
        faults = self.faults
        return bool(faults.is_dead or faults.is_paused or faults.to_api or faults.from_api)

    async def request(self, call: Callable[..., Awaitable[Any]], *args: Any, **kwargs: Any) -> Any:
        """Make a request over this node's link."""
        if self._links is not None and self.has_fault:
            await self._wait_resumed()
            bodies = [argument for argument in args if isinstance(argument, dict)]
            await _cross(self._links[0], bodies, trio.current_time())
        answer = await call(*args, **kwargs)
        if self._links is not None and self.has_fault:
            await _cross(self._links[1], answer, trio.current_time())
            await self._wait_resumed()
        return answer

    async def _wait_resumed(self) -> None:
        while self.faults.is_paused:
            await self._changed.wait()

    def deliver(self, old: Obj | None, new: Obj | None) -> None:
        if not (self.has_fault or self._is_delivering):
            super().deliver(old, new)
        elif self.handlers:
            pod_uid = uid(new or old or {})
            first = self._held.get(pod_uid, _HeldEvent(old, new, trio.current_time()))
            self._held[pod_uid] = first._replace(new=new)
            if not self._is_delivering:
                self._is_delivering = True
                self._nursery.start_soon(self._deliver_held)

    async def _deliver_held(self) -> None:
        assert self._links is not None
        while self._held:
            pod_uid, event = next(iter(self._held.items()))
            await _cross(self._links[1], event.new, event.sent_at)
            await self._wait_resumed()
            latest = self._held.pop(pod_uid, None)
            if latest is not None and (latest.old or latest.new):
                super().deliver(latest.old, latest.new)
        self._is_delivering = False


async def _cross(link: Shaper, message: object, sent_at: float) -> None:
    """Wait until a message has crossed a link."""
    if link.is_active:
        await link.transmit(HEADER_BYTES + len(orjson.dumps(message, default=list)))
        await link.travel(sent_at)
        await link.get_through()


class _NodeApi:
    """The fleet's client, behind one node's link."""

    def __init__(self, shared: Api, machine: FaultyMachine) -> None:
        self._shared = shared
        self._machine = machine

    def __getattr__(self, name: str) -> Any:
        found = getattr(self._shared, name)
        return partial(self._machine.request, found) if name in REQUESTS else found


class _NodeHost:
    """The fleet's host, with one node's clock."""

    def __init__(self, shared: Host, machine: FaultyMachine) -> None:
        self._shared = shared
        self._machine = machine

    def now(self) -> float:
        return self._shared.now() + self._machine.faults.clock_offset

    def __getattr__(self, name: str) -> Any:
        return getattr(self._shared, name)
