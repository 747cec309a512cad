"""Handles the requests of `k8slite chaos` and `k8slite cloud` on the control socket."""

from __future__ import annotations

import logging
import math
from typing import Any, Final

import attrs
import trio

from k8slite.cluster import control
from k8slite.cluster.chaos import targets
from k8slite.cluster.chaos.faults import Fault, hosts_of
from k8slite.cluster.chaos.process_faults import entry, kind_of, process_faults
from k8slite.cluster.nodes import machines
from k8slite.cluster.supervision.supervisor import StartFailed, Supervisor

__all__ = ["OPERATIONS", "Requests"]

log = logging.getLogger(__name__)

FAULTS: Final = ("loss", "delay", "disk_full")
DUE_SECONDS: Final = 0.001
"""Allows for rounding in the times at which faults end."""
OPERATIONS: Final = (*targets.ACTIONS, "break", "heal", "delete-machine", "restore-machine")


@attrs.frozen
class Requests:
    supervisor: Supervisor

    async def handle(self, operation: str, request: dict[str, Any]) -> dict[str, Any]:
        """Carry out one of OPERATIONS. Raises control.Refused."""
        names = [str(name) for name in request.get("targets", [])]
        try:
            if operation in targets.ACTIONS:
                answer = await self._chaos(operation, request)
            elif operation == "heal":
                answer = await self._heal(names)
            elif operation == "break":
                answer = await self._break(names, request)
            else:
                answer = await self._machine(operation, str(request.get("target", "")))
        except (targets.NoTarget, targets.NotDone, StartFailed) as error:
            raise control.Refused(str(error)) from error
        return {**answer, "faults": self.supervisor.breaker.listed()}

    async def _chaos(self, operation: str, request: dict[str, Any]) -> dict[str, Any]:
        supervisor = self.supervisor
        seconds = supervisor.timings.chaos_dead if operation == "kill" else math.inf
        if "seconds" in request:
            seconds = _seconds(request["seconds"])
        target = await targets.find(supervisor, operation, str(request.get("target", "")))
        if away := {k.component.node for k in target.kept} & supervisor.deleted:
            raise control.Refused(f"the machine is deleted: k8slite cloud restore {min(away)}")
        before = {kept.name: kind_of(kept) for kept in target.kept}
        done = await self._apply(operation, target, seconds)
        log.warning("chaos %s target=%s done=%s", operation, request.get("target"), done)
        done = [{**each, "was": before[each["component"]]} for each in done]
        return {"done": done, "seconds": _finite(seconds)}

    async def _apply(
        self, action: str, target: targets.Target, seconds: float
    ) -> list[dict[str, Any]]:
        """Kill, pause or resume, and arrange for the end of the fault."""
        breaker = self.supervisor.breaker
        until = trio.current_time() + seconds
        for kept in target.kept:
            breaker.paused_until[kept.name] = until if action == "pause" else math.inf
        if target.node:
            breaker.paused_nodes -= {target.node}
            breaker.paused_nodes |= {target.node} if action == "pause" else set()
        try:
            done = await targets.apply(self.supervisor, action, target, seconds)
            if target.node and action == "kill":
                try:
                    await breaker.set_killed({*breaker.killed_nodes, target.node})
                except StartFailed as error:
                    log.warning("%s is killed, but still forwards packets: %s", target.node, error)
        finally:
            breaker.after(max(0.0, until - trio.current_time()), self._end_due)
        await self._end_due()
        return done

    async def _end_due(self) -> None:
        """End the pauses whose time is over, and the faults of nodes whose components are back."""
        supervisor, breaker, now = self.supervisor, self.supervisor.breaker, trio.current_time()
        components = list(supervisor.kept.values())
        for kept in components:
            if kept.paused and breaker.paused_until.get(kept.name, math.inf) <= now + DUE_SECONDS:
                supervisor.resume(kept)
        held = {k.component.node for k in components if kind_of(k) == "pause"}
        for node in sorted(breaker.paused_nodes - held):
            breaker.paused_nodes.discard(node)
            arguments = {"root": str(supervisor.layout.root), "node": node, "action": "resume"}
            await supervisor.job("node-pods", arguments)
        on = {k.component.node for k in components if (k.dead_until or 0) <= now + DUE_SECONDS}
        if breaker.killed_nodes & on:
            await breaker.set_killed(breaker.killed_nodes - on)

    async def _machine(self, operation: str, node: str) -> dict[str, Any]:
        """Delete a node's machine permanently, as in a cloud, or restore it."""
        supervisor = self.supervisor
        names = machines.node_names(supervisor.spec)
        if node not in names:
            raise control.Refused(f"there is no machine {node!r}; there are {', '.join(names)}")
        if supervisor.spec.has_fleet:
            raise control.Refused(
                f"{node} cannot be deleted: with --runtime fake, all nodes are one process"
            )
        away = operation == "delete-machine"
        if away == (node in supervisor.deleted):
            raise control.Refused(f"machine {node} is {'already' if away else 'not'} deleted")
        supervisor.deleted ^= {node}
        machines.write(supervisor.layout, supervisor.spec, supervisor.place, supervisor.deleted)
        action = "kill" if away else "resume"
        done = await self._apply(action, await targets.find(supervisor, action, node), math.inf)
        log.warning("%s node=%s", operation, node)
        return {"done": done}

    async def _heal(self, names: list[str]) -> dict[str, Any]:
        """End all faults of a target, or of the whole cluster."""
        supervisor, breaker = self.supervisor, self.supervisor.breaker
        concerned = list(supervisor.kept.values())
        if names:
            concerned = await targets.find_broken(supervisor, names[0])
        concerned = [k for k in concerned if k.component.node not in supervisor.deleted]
        stopped = process_faults(concerned, breaker.paused_until, trio.current_time())
        for kept in concerned:
            if kept.paused:
                supervisor.resume(kept)
            if kept.dead_until is not None:
                kept.set_dead_until(None)
        hosts = {kept.component.node or kept.name for kept in concerned}
        healed = await breaker.heal(hosts if names else None)
        await self._end_due()
        log.warning("chaos heal hosts=%s faults=%s", names, healed)
        return {"done": [*(entry(fault, fault.kind, 0.0) for fault in healed), *stopped]}

    async def _break(self, names: list[str], request: dict[str, Any]) -> dict[str, Any]:
        """Begin a fault of the network or of a disk."""
        supervisor, spec = self.supervisor, self.supervisor.spec
        hosts, *groups = [await targets.find_hosts(supervisor, name) for name in names]
        others = list(dict.fromkeys(other for group in groups for other in group))
        if both := [host for host in hosts if host in others]:
            raise control.Refused(f"there is no network between {both[0]} and itself")
        what = {kind: request[kind] for kind in FAULTS if kind in request}
        if len(hosts) > 1 and what.get("disk_full"):
            hosts = [host for host in hosts if host.startswith("raftkv-")] or hosts
        elif len(hosts) > 1 and not others:  # the parts of a control plane still reach each other
            others = [host for host in hosts_of(spec) if host not in hosts]
        faults = [Fault(host, tuple(others), **what) for host in hosts]
        seconds, before = _seconds(request.get("seconds")), supervisor.breaker.faults
        for fault in faults:
            targets.check(fault, spec)
            await supervisor.breaker.begin(fault, seconds)
            log.warning("chaos fault=%s seconds=%s", fault, seconds)
        notes = targets.limits_of(faults[0], spec)
        if any(faults[0].repeats(each) for each in before):
            notes.append("this replaces the earlier fault of the same kind between them")
        done = [entry(fault, fault.kind, seconds) for fault in faults]
        return {"done": done, "seconds": _finite(seconds), "notes": notes}


def _seconds(given: Any) -> float:
    """None means infinity, which JSON lacks. Raises Refused."""
    if given is not None and not isinstance(given, (int, float)):
        raise control.Refused(f"seconds {given!r} is not a number")
    return math.inf if given is None else float(given)


def _finite(seconds: float) -> float | None:
    return seconds if math.isfinite(seconds) else None
