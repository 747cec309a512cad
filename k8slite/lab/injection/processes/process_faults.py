"""Implements the process faults: kill, pause and restart.

A component stays dead or paused for as long as any fault holds it. The pods of a node share the
fate of the node when it is killed or paused as a whole.
"""

from __future__ import annotations

import math
from collections.abc import AsyncIterator, Collection
from contextlib import ExitStack, asynccontextmanager, suppress
from pathlib import Path
from typing import Any, Final

import trio

from k8slite.cluster.control_socket import control
from k8slite.cluster.processes.link import Spawned
from k8slite.cluster.processes.supervised import StartFailed, SupervisedProcess, how_ended
from k8slite.cluster.settings.spec import CONTROL_ROLES
from k8slite.lab.faults.effects import Killed, Paused, ShutDown
from k8slite.lab.faults.injection import Evidence
from k8slite.lab.injection.processes.active import Active, Mechanism, SupervisorView
from k8slite.lab.injection.processes.addresses import is_node
from k8slite.lab.injection.processes.jobs import SignalNodePods
from k8slite.lab.injection.processes.settings import Settings
from k8slite.lab.injection.processes.takeover import wait_for_successor

DONE_SECONDS: Final = 30.0
"""The limit for killing a target. Clients wait longer for the response."""
STOP_SECONDS: Final = 1.0
"""How long a process may take to obey SIGSTOP."""
LOOK_AGAIN_SECONDS: Final = 0.005


def summary_of(kept: SupervisedProcess) -> dict[str, Any]:
    """A component's name, its pid or 0, and the fault that it `was` in before this one."""
    was = "kill" if kept.dead_until is not None else "pause" if kept.paused else ""
    return {"component": kept.name, "pid": kept.process.pid if kept.process else 0, "was": was}


class ProcessFaults(Mechanism):
    """Carries out the effects on processes."""

    def __init__(self, cluster: SupervisorView, settings: Settings, nursery: trio.Nursery) -> None:
        self._cluster = cluster
        self._settings = settings
        self._nursery = nursery
        self._active: list[Active] = []
        self._paused_nodes: set[str] = set()
        self._deleted_nodes: set[str] = set()
        self._dying: list[Collection[str]] = []
        self._shut_down: dict[int, trio.Event] = {}

    @asynccontextmanager
    async def silenced(self, nodes: Collection[str]) -> AsyncIterator[None]:
        """Stop these hosts and cut them off before the block kills them. Call `settle` afterwards.

        The kernel closes the sockets of a killed process, but a dead machine sends no FIN or RST.
        All programs are frozen first and together, or they would commit work that their peers never
        receive, or sync writes that a power loss must take.
        """
        self._dying.append(nodes)
        try:
            for host in nodes:
                if not is_node(host):
                    self._cluster.pause(self._cluster.children[host])
            running = [host for host in nodes if is_node(host) and host not in self._paused_nodes]
            self._paused_nodes.update(running)
            with trio.move_on_after(DONE_SECONDS), suppress(StartFailed):  # kill them anyway
                await self._signal_pods(running, "pause")
            if nodes:
                await self._silence()
            yield
        finally:
            self._dying.remove(nodes)

    async def begin(self, active: Active) -> None:
        active.done = [summary_of(child) for child in active.held.values()]
        async with self.silenced(self._powered_off(active)):
            await self._strike(active)
        await self.settle()
        self._nursery.start_soon(self._follow, active)

    def _nodes_of(self, active: Active) -> tuple[str, ...]:
        """List the nodes whose pods and network share a fault. A fleet stops its own nodes."""
        return () if self._cluster.spec.has_fleet else active.hit.nodes

    def _powered_off(self, active: Active) -> list[str]:
        """List the hosts on the machines that a fault keeps down as a whole.

        A fast cluster hides control plane failures, so a mere kill closes its connections.
        """
        effect = active.fault.effect
        if not isinstance(effect, Killed):
            return []
        back = {p.node for p in active.resolved.hit.processes if p.name not in active.held}
        hosts = [node for node in self._nodes_of(active) if node not in back]
        if effect.power or not self._cluster.timings.protections.shared_endpoint:
            components = [child.component for child in self._cluster.children.values()]
            planes = [component for component in components if component.role in CONTROL_ROLES]
            running = {
                component.number for component in planes if component.name not in active.held
            }
            hosts += [component.name for component in planes if component.number not in running]
        return hosts

    async def _strike(self, active: Active) -> None:
        held = active.held
        processes = {name: child.process for name, child in held.items() if child.process}
        self._active.append(active)
        if isinstance(active.fault.effect, Paused):
            await self._pause(active, processes)
        elif isinstance(active.fault.effect, ShutDown):
            self._shut_down[active.id] = trio.Event()
            self._set_dead_times(held.values())
            self._nursery.start_soon(self._restart, active, processes)
        else:
            await self._kill(list(held.values()), self._nodes_of(active))
            _observe_ends(active, processes)

    async def _follow(self, active: Active) -> None:
        """Release the components that others start during a fault, and reconnect their nodes."""

        async def follow(child: SupervisedProcess) -> None:
            while True:
                changed = child.changed
                self.forget_undone()
                if child.name not in active.held:
                    break
                await changed.wait()
            if active.held:  # otherwise the fault ends
                self._nursery.start_soon(self._try_to_settle)

        async with trio.open_nursery() as nursery:
            for child in active.held.values():
                nursery.start_soon(follow, child)
            await active.ended.wait()
            nursery.cancel_scope.cancel()

    async def _try_to_settle(self) -> None:
        with suppress(StartFailed):  # the end of the fault tries again
            await self.settle()

    async def end(self, active: Active) -> None:
        if active.id in self._shut_down:
            await self._shut_down[active.id].wait()
            del self._shut_down[active.id]
        self._active.remove(active)
        await self.release(active, list(active.held.values()))

    async def evidence(self, active: Active) -> Evidence:
        words = active.fault.evidence
        counters = {words.counter: len(active.observed)}
        nothing = "it is shutting down" if active.id in self._shut_down else words.nothing
        return Evidence(bool(active.observed), "; ".join(active.observed) or nothing, counters)

    async def release(self, active: Active, components: Collection[SupervisedProcess]) -> None:
        """Undo a fault for components that it no longer holds, unless another fault does."""
        if isinstance(active.fault.effect, Paused):
            for child in components:
                if child.paused and not self._holding(child, Paused):
                    self._cluster.resume(child)
        else:
            self._set_dead_times([child for child in components if child.dead_until is not None])
        await self.settle()

    def reschedule(self, active: Active) -> None:
        """Follow a change of the time at which a fault ends."""
        if isinstance(active.fault.effect, Killed):
            self._set_dead_times([k for k in active.held.values() if k.dead_until is not None])

    def forget_undone(self) -> None:
        """Release the components whose fault was undone otherwise, as by `k8slite restart`."""
        for active in self._active:
            is_pause = isinstance(active.fault.effect, Paused)
            undone = [
                name
                for name, child in active.held.items()
                if not (child.paused if is_pause else child.has_to_be_dead)
            ]
            if undone:
                active.record_release(undone, is_last=len(undone) == len(active.components))
                active.release(undone)

    async def settle(self) -> None:
        """Bring the pods and networks of nodes into line with the faults of their components."""
        self.forget_undone()
        paused = {
            n for a in self._active if isinstance(a.fault.effect, Paused) for n in a.hit.nodes
        }
        for node in sorted(self._paused_nodes - paused.union(*self._dying)):
            self._paused_nodes.discard(node)
            await self._signal_pods([node], "resume")
        await self._silence()

    async def _silence(self) -> None:
        off = (self._deleted_nodes & self._cluster.deleted).union(*self._dying)
        for active in self._active:
            off.update(self._powered_off(active))
        await self._settings.silence(off)

    async def delete_machine(self, node: str, components: list[SupervisedProcess]) -> None:
        """Kill a node that is listed as deleted. This is not a fault, so `heal` leaves it down."""
        self._deleted_nodes.add(node)
        async with self.silenced([node]):
            await self._kill(components, [node])
        await self.settle()

    # --- the three faults -----------------------------------------------------------------------

    def _holding(self, child: SupervisedProcess, effect: type) -> list[Active]:
        return [
            a for a in self._active if isinstance(a.fault.effect, effect) and child.name in a.held
        ]

    def _dead_until(self, child: SupervisedProcess) -> float:
        if child.component.node in self._cluster.deleted or self._holding(child, ShutDown):
            return math.inf
        return max((a.until for a in self._holding(child, Killed)), default=trio.current_time())

    def _set_dead_times(self, components: Collection[SupervisedProcess]) -> None:
        for child in components:
            child.set_dead_until(self._dead_until(child))

    async def _kill(self, components: list[SupervisedProcess], nodes: Collection[str]) -> None:
        with ExitStack() as held, trio.move_on_after(DONE_SECONDS):
            # After a restart, a machine has no processes from before. So no kubelet may start while
            # containers are still being killed.
            for child in components:
                held.enter_context(child.held_dead())
                self._cluster.kill(child, self._dead_until(child) - trio.current_time())
            for child in components:
                await child.wait_ended()  # the kernel may need some time
            for node in nodes:
                self._paused_nodes.discard(node)
                await self._signal_pods([node], "kill")
            return
        if running := [child.name for child in components if child.alive]:
            raise control.Refused(
                f"{' and '.join(running)} did not end within {DONE_SECONDS:g} s of SIGKILL, "
                "perhaps because of a slow disk; restarts wait for that"
            )
        raise control.Refused(_pods_not_reached(nodes, "kill"))

    async def _pause(self, active: Active, processes: dict[str, Spawned]) -> None:
        nodes = self._nodes_of(active)
        for child in active.held.values():
            self._cluster.pause(child)
        with trio.move_on_after(DONE_SECONDS) as patience:
            self._paused_nodes.update(nodes)
            await self._signal_pods(nodes, "pause")
        if patience.cancelled_caught:
            raise control.Refused(_pods_not_reached(nodes, "pause"))
        with trio.move_on_after(STOP_SECONDS):
            for name, process in processes.items():
                while not _is_stopped(process.pid):  # only its parent is told
                    await trio.sleep(LOOK_AGAIN_SECONDS)
                active.observed.append(f"{name} (pid {process.pid}) was stopped by SIGSTOP")

    async def _restart(self, active: Active, processes: dict[str, Spawned]) -> None:
        """Shut the components down. That takes seconds for an API server, so it is a task."""
        done = self._shut_down[active.id]
        components = list(active.held.values())
        leaders = [each for each in active.hit.processes if each.leading]
        with ExitStack() as held:
            async with trio.open_nursery() as nursery:
                for child in components:
                    held.enter_context(child.held_dead())
                    nursery.start_soon(child.end, True)
            _observe_ends(active, processes)
            # A former leader would take its Lease back before the others look at it again.
            for leader in leaders:
                if leader.role != "raftkv":
                    await wait_for_successor(self._cluster, leader, active.began)
        done.set()

    async def _signal_pods(self, nodes: Collection[str], action: str) -> None:
        if nodes:
            await self._cluster.job(SignalNodePods(tuple(nodes), action))


def _observe_ends(active: Active, processes: dict[str, Spawned]) -> None:
    active.observed += [
        f"{name} (pid {process.pid}) {how_ended(process.code)}"
        for name, process in processes.items()
        if process.ended.is_set()
    ]


def _is_stopped(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] in "Tt"
    except OSError:
        return False


def _pods_not_reached(nodes: Collection[str], action: str) -> str:
    names = " and ".join(nodes)
    return f"not all pods of {names} were reached within {DONE_SECONDS:g} s: {action} it again"
