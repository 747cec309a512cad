"""Injects and heals network faults: stores them, and sends them to the affected processes.

A process always gets the complete list of its faults, so a process that starts later gets the same
ones.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Awaitable, Callable, Collection
from functools import partial
from typing import TYPE_CHECKING, Any

import trio

from k8slite.cluster.chaos.faults import Fault, links_of, switch_rules
from k8slite.cluster.chaos.process_faults import entry, process_faults
from k8slite.cluster.processes.supervised import SupervisedProcess

if TYPE_CHECKING:
    from k8slite.cluster.supervision.supervisor import Supervisor

__all__ = ["FaultInjector"]

log = logging.getLogger(__name__)


class FaultInjector:
    """Keeps the active faults."""

    def __init__(self, supervisor: Supervisor, nursery: trio.Nursery) -> None:
        self.faults: list[Fault] = []
        self._supervisor = supervisor
        self._nursery = nursery
        self._turn = trio.Lock()
        self._rules = ""
        self._until: dict[Fault, float] = {}
        self.paused_until: dict[str, float] = {}
        """When paused components continue, by name."""
        self.paused_nodes: set[str] = set()
        """Nodes whose pods are paused."""
        self.killed_nodes: set[str] = set()
        """Nodes that are off: their network would otherwise still forward packets."""

    def listed(self) -> list[dict[str, Any]]:
        """The active faults, as `status` shows them. A deleted machine is no fault."""
        supervisor, now = self._supervisor, trio.current_time()
        there = [k for k in supervisor.kept.values() if k.component.node not in supervisor.deleted]
        return [
            *(entry(f, f.kind, self._until.get(f, math.inf) - now) for f in self.faults),
            *process_faults(there, self.paused_until, now),
        ]

    def after(self, seconds: float, action: Callable[[], Awaitable[object]]) -> None:
        """Call `action` after this time, unless that is infinite. Its failure is logged."""

        async def later() -> None:
            from k8slite.cluster.supervision.supervisor import StartFailed  # imports this module

            await trio.sleep(seconds)
            try:
                await action()
            except StartFailed as error:  # `heal` tries again
                log.error("a fault did not end: %s", error)

        if math.isfinite(seconds):
            self._nursery.start_soon(later)

    async def begin(self, fault: Fault, seconds: float) -> None:
        """Add a fault for this many seconds, in place of one that it repeats. It is active on
        return. Raises StartFailed if it cannot be applied; then nothing has changed.
        """
        replaced = [each for each in self.faults if fault.repeats(each)]
        self.faults = [*(each for each in self.faults if each not in replaced), fault]
        try:
            await self._tell()
        except BaseException:
            self.faults = [*(each for each in self.faults if each is not fault), *replaced]
            raise
        self._until = {each: until for each, until in self._until.items() if each in self.faults}
        self._until[fault] = trio.current_time() + seconds
        self.after(seconds, partial(self._end, fault))

    async def _end(self, fault: Fault) -> None:
        self.faults = [each for each in self.faults if each is not fault]
        await self._tell()

    async def set_killed(self, nodes: Collection[str]) -> None:
        """Make these nodes silent, and no others. Raises StartFailed."""
        before, self.killed_nodes = self.killed_nodes, set(nodes)
        try:
            await self._tell()
        except BaseException:
            self.killed_nodes = before
            raise

    async def heal(self, hosts: Collection[str] | None = None) -> list[Fault]:
        """Remove faults that affect one of the hosts (None: all), and return them. Raises
        StartFailed.
        """
        healed = [
            fault
            for fault in self.faults
            if hosts is None or not {fault.host, *fault.others}.isdisjoint(hosts)
        ]
        self.faults = [f for f in self.faults if f not in healed]
        await self._tell()
        return healed

    async def renew(self) -> None:
        """Restore the faults after the nodes' network was created again. Raises StartFailed."""
        self._rules = ""
        await self._tell()

    async def _tell(self) -> None:
        supervisor = self._supervisor
        async with self._turn:
            faults = [*self.faults, *(Fault(n, loss=1.0) for n in sorted(self.killed_nodes))]
            rules = switch_rules(faults, supervisor.spec) if supervisor.spec.bridged else ""
            if rules != self._rules:
                network = supervisor.layout.network(supervisor.spec.name)
                await supervisor.job("switch", {"cluster": network, "rules": rules})
                self._rules = rules
            async with trio.open_nursery() as nursery:
                for kept in supervisor.kept.values():
                    told = self._for(kept)
                    if told != kept.faults:
                        has_room = kept.faults.get("disk_full") and not told.get("disk_full")
                        if has_room and kept.state == "crashed":
                            kept.set_dead_until(None)  # without waiting for its restart delay
                        kept.faults = told
                        nursery.start_soon(kept.send_faults)

    def _for(self, kept: SupervisedProcess) -> dict[str, Any]:
        """The message for a process: see `child.take_faults`. Empty without faults."""
        component, spec = kept.component, self._supervisor.spec
        host = component.node or component.name
        told: dict[str, Any] = {}
        links = links_of(host, self.faults, spec)
        if links:
            told["links"] = {peer: [link.loss, link.delay] for peer, link in links.items()}
        if any(fault.disk_full and fault.host == host for fault in self.faults):
            told["disk_full"] = True
        return told
