"""Implements network, disk and clock faults by changing component settings.

The settings are computed from all active faults, and a process always gets all of its own. So
faults can end in any order, and a process that starts later gets the same ones. In return, the
processes report counters, which become the evidence of the faults.
"""

from __future__ import annotations

import logging
import math
from collections import Counter
from collections.abc import Collection, Iterator
from typing import Any, Final

import attrs
import trio

from k8slite.cluster.processes.supervised import StartFailed, SupervisedProcess
from k8slite.lab.faults.effects import ClockOffset, DiskState, LinkState, Resets
from k8slite.lab.faults.injection import Evidence
from k8slite.lab.faults.kinds.network import Partition
from k8slite.lab.faults.states import clock_offset, disk_state
from k8slite.lab.faults.values import Resolved
from k8slite.lab.injection.processes.active import Active, Mechanism, SupervisorView
from k8slite.lab.injection.processes.addresses import hosts_of, is_node
from k8slite.lab.injection.processes.fake_nodes import FLEET, evidence_keys, node_faults
from k8slite.lab.injection.processes.fault_settings import SetFaults
from k8slite.lab.injection.processes.faulty_net import UNKNOWN_PEER, can_filter
from k8slite.lab.injection.processes.hooks import ReadCounters, ResetConnections
from k8slite.lab.injection.processes.jobs import SetSwitchRules
from k8slite.lab.injection.processes.links import (
    cut_off_from_users,
    dropped_by_switch,
    links_of,
    switch_cuts,
    switch_rules,
    unlearned_ports,
)
from k8slite.lab.targets.resolution import OTHERS, Flow
from k8slite.network.cuts import Cut

log = logging.getLogger(__name__)

COUNT_SECONDS: Final = 0.25
"""How often counters are fetched, since they are lost with their socket or their process."""
NO_SPACE: Final = "No space left on device"


class Settings(Mechanism):
    """Carries out the effects on links, connections, disks and clocks."""

    def __init__(self, cluster: SupervisorView, nursery: trio.Nursery) -> None:
        self._cluster = cluster
        self._nursery = nursery
        self._turn = trio.Lock()
        self._wanted: list[Active] = []
        self._applied: list[Active] = []
        self._silent: set[str] = set()
        self._rules = ""
        self._switch_counts: dict[int, int] = {}
        self._counts: dict[str, tuple[int, Counter[str]]] = {}
        """By component, the pid and the counters that it last reported."""
        self._is_counting = False

    async def begin(self, active: Active) -> None:
        self._wanted.append(active)
        await self.apply()
        if isinstance(effect := active.fault.effect, Resets):
            await self._reset(active)
            self._nursery.start_soon(self._keep_resetting, active, effect.every)
        if not self._is_counting:
            self._is_counting = True
            self._nursery.start_soon(self._keep_counting)

    async def end(self, active: Active) -> None:
        self._wanted = [each for each in self._wanted if each is not active]
        await self.apply()

    async def evidence(self, active: Active) -> Evidence:
        if active in self._applied:
            async with self._turn:
                await self._count()
                if f"fault-{active.id} " in self._rules:
                    await self._run_switch(None)
        name, _, nothing = active.fault.evidence
        count = active.counters[name]
        text = f"{name}: {count}" if count else nothing
        return Evidence(count > 0, text, {name: count} | dict(active.counters))

    async def silence(self, nodes: Collection[str]) -> None:
        """Cut off these hosts, which are off: their kernel would otherwise still answer packets.

        A failure is only logged.
        """
        before, self._silent = self._silent, set(nodes)
        try:
            if before != self._silent:
                await self.apply()
        except StartFailed as error:
            self._silent &= before
            log.warning("a killed node still forwards packets: %s", error)

    async def renew(self) -> None:
        """Apply the faults again after the nodes' network has changed. Raises StartFailed."""
        self._rules = ""
        await self.apply()

    async def apply(self) -> None:
        """Make the switch and all processes agree with the active faults. Raises StartFailed."""
        cluster = self._cluster
        async with self._turn:
            await self._count()  # on behalf of the faults that were active until now
            wanted = list(self._wanted)
            resolved = {each.id: attrs.evolve(each.resolved, hit=each.hit) for each in wanted}
            active = list(resolved.values())
            # The switch silences nodes, but components also reach each other without it.
            if components := [host for host in self._silent if not is_node(host)]:
                active.append(_isolation(components))
            if cluster.spec.bridged:
                on_switch = resolved | {0: _isolation(self._silent)}
                rules = switch_rules(on_switch, cluster.spec, cluster.place)
                if rules != self._rules:
                    cuts = switch_cuts(on_switch, cluster.spec, cluster.place)
                    await self._run_switch(rules, cuts)
            cluster.endpoint.cut_off(cut_off_from_users(active, cluster.spec))
            # What is counted while the settings change may be the work of old or new faults.
            self._applied = list(dict.fromkeys([*self._applied, *wanted]))
            async with trio.open_nursery() as nursery:
                for child in cluster.children.values():
                    nursery.start_soon(self._tell, child, self._message_for(child, active))
            self._applied = wanted

    async def _tell(self, child: SupervisedProcess, told: SetFaults) -> None:
        before = child.settings if isinstance(child.settings, SetFaults) else SetFaults()
        if told == before:
            return
        if before.disk_full and not told.disk_full and child.state == "crashed":
            child.set_dead_until(None)  # without waiting for its restart delay
        await child.configure(told)
        await self._count_at(child)

    def _message_for(self, child: SupervisedProcess, active: list[Resolved]) -> SetFaults:
        """The settings that the active faults give a process."""
        host = _host_of(child)
        links = links_of(host, active, self._cluster.spec) if active else {}
        disk = disk_state(active, host)
        return SetFaults(
            links={peer: _link_message(*states) for peer, states in links.items()},
            disk_full=disk.full,
            sync_delay=disk.delay,
            syncs_hang=disk.hangs,
            clock_offset=clock_offset(active, child.name),
            nodes=node_faults(active, self._cluster.spec) if child.name == FLEET else {},
        )

    async def _run_switch(self, rules: str | None, cuts: tuple[Cut, ...] = ()) -> None:
        """Read the counters of the switch, and replace its rules unless they are None."""
        unlearned = unlearned_ports(cuts, self._cluster.spec)
        job = SetSwitchRules(rules, bool(self._rules), cuts, unlearned)
        counts = dropped_by_switch(await self._cluster.job(job))
        for active in self._applied:
            if more := counts.get(active.id, 0) - self._switch_counts.get(active.id, 0):
                active.counters[active.fault.evidence.counter] += max(0, more)
        self._switch_counts = counts if rules is None else {}
        self._rules = self._rules if rules is None else rules

    # --- resets ---------------------------------------------------------------------------------

    async def _reset(self, active: Active) -> None:
        resolved = active.resolved
        hosts = hosts_of(self._cluster.spec)

        async def reset(child: SupervisedProcess) -> None:
            peers = [peer for peer in hosts if resolved.carries(_host_of(child), peer)]
            count = await child.ask(ResetConnections(tuple(peers)))
            active.counters[active.fault.evidence.counter] += count or 0

        async with trio.open_nursery() as nursery:
            for child in active.held.values():
                nursery.start_soon(reset, child)

    async def _keep_resetting(self, active: Active, every: float) -> None:
        while True:
            with trio.move_on_after(every):
                await active.ended.wait()
            if active not in self._wanted or trio.current_time() >= active.until:
                return
            await self._reset(active)

    # --- counters -------------------------------------------------------------------------------

    async def _keep_counting(self) -> None:
        while self._wanted:
            await trio.sleep(COUNT_SECONDS)
            await self._count()
        self._is_counting = False

    async def _count(self) -> None:
        """Credit the active faults with what the processes have counted since the last time."""
        async with trio.open_nursery() as nursery:
            for child in self._cluster.children.values():
                if child.settings not in (None, SetFaults()):
                    nursery.start_soon(self._count_at, child)

    async def _count_at(self, child: SupervisedProcess) -> None:
        process = child.process
        answer = await child.ask(ReadCounters())
        last_pid, last = self._counts.get(child.name, (0, Counter[str]()))
        pid = process.pid if process and answer else last_pid
        last = last if last_pid == pid else Counter[str]()
        counts = Counter[str](answer.counters if answer else {}) | last
        self._counts[child.name], new = (pid, counts), counts - last
        for active in self._applied:
            name, effect = active.fault.evidence.counter, active.fault.effect
            active.counters[name] += (
                sum(new[key] for key in self._keys(active, child)) if new else 0
            )
            if child.name not in active.held:
                continue
            if isinstance(effect, ClockOffset) and answer and answer.clock_offset:
                _observe_once(active, name, child.name)
                active.counters["clock readings"] += new["clock"]
            # A store member exits at its first failed write, and takes its counters with it.
            has_exited = child.process is None and child.ended_at >= active.began
            is_full = isinstance(effect, DiskState) and effect.full
            if is_full and has_exited and NO_SPACE in child.last_words:
                _observe_once(active, name, f"{child.name} {child.restarts}")

    def _keys(self, active: Active, child: SupervisedProcess) -> Iterator[str]:
        """The counters of a process that a fault can have raised."""
        effect = active.fault.effect
        resolved = active.resolved
        host = _host_of(child)
        if isinstance(effect, DiskState) and child.name in active.held:
            yield "full" if effect.full else "syncs"
        if child.name == FLEET:
            yield from evidence_keys(resolved, self._cluster.spec)
        peers = hosts_of(self._cluster.spec) if resolved.flows else []
        senders = [peer for peer in peers if resolved.carries(peer, host)]
        links = [f"from {peer}" for peer in senders]
        links += [f"to {peer}" for peer in peers if resolved.carries(host, peer)]
        if isinstance(effect, LinkState) and not effect.loss:
            yield from links
        elif isinstance(effect, LinkState):
            yield from (f"lost {link}" for link in links)
            if senders:
                yield from (f"dropped {peer}" for peer in (*senders, UNKNOWN_PEER))


def _isolation(hosts: Collection[str]) -> Resolved:
    ends = [((host,), OTHERS) for host in sorted(hosts)]
    return Resolved(
        Partition(), flows=tuple(flow for a, b in ends for flow in (Flow(a, b), Flow(b, a)))
    )


def _observe_once(active: Active, counter: str, event: str) -> None:
    if event not in active.observed:
        active.observed.append(event)
        active.counters[counter] += 1


def _host_of(child: SupervisedProcess) -> str:
    return child.component.node or child.name


def _link_message(out: LinkState, back: LinkState) -> dict[str, Any]:
    """A link as `FaultyNet.set_links` reads it.

    With filters, the peer drops what is lost on the way out. Without, the process that has opened
    a connection loses packets in both directions.
    """
    message: dict[str, Any] = {"loss": back.loss} if back.loss and can_filter() else {}
    for direction, state in (("to", out), ("from", back)):
        loss = 0.0 if can_filter() else state.loss
        if loss or state.delay or state.rate < math.inf:
            rate = state.rate if state.rate < math.inf else None
            message[direction] = [state.delay, state.jitter, rate, loss]
    return message
