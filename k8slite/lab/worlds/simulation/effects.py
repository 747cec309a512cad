"""Applies faults to a simulated cluster, and collects evidence that they took effect.

An effect is a context manager: it lasts as long as its block, and yields a function that gives its
evidence. Processes count the faults that hold them, and the state of links, disks and clocks is
computed from all active faults. So overlapping faults can end in any order.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, nullcontext
from typing import Final, assert_never

import trio

from k8slite.lab.faults import effects
from k8slite.lab.faults.effect_values import LeaseStall
from k8slite.lab.faults.file_changes import FileChange
from k8slite.lab.faults.injection import SCRIPTED, Evidence
from k8slite.lab.faults.kinds.calls import NO_CALLS
from k8slite.lab.faults.kinds.disks import NO_VOLUMES
from k8slite.lab.faults.kinds.processes import NO_SHUTDOWN
from k8slite.lab.faults.pod_faults import PodFault, Pressure, Shaping
from k8slite.lab.faults.points import Traced
from k8slite.lab.faults.states import clock_offset, disk_state
from k8slite.lab.faults.values import Resolved
from k8slite.lab.targets.resolution import NoTarget
from k8slite.lab.worlds.simulation import mesh
from k8slite.lab.worlds.simulation.api_effects import disturb_api
from k8slite.lab.worlds.simulation.components import Components
from k8slite.lab.worlds.simulation.config import BALANCER_HOST
from k8slite.lab.worlds.simulation.evidence import Observe, Observed, counted, named
from k8slite.lab.worlds.simulation.links import Links, carries_of, end_of
from k8slite.lab.worlds.simulation.nodes import SimNode
from k8slite.lab.worlds.simulation.pod_effects import FaultPods, kill_pods, pause_pods
from k8slite.lab.worlds.simulation.process import SimProcess
from netsim import SimHost

STOPPED_SECONDS: Final = 0.05


class Effects:
    """The effects of the active faults of one simulated cluster."""

    def __init__(self, components: Components) -> None:
        self._components = components
        self._world = components.world
        self._links = Links(components)
        self._active: list[Resolved] = []
        """The faults of disks and clocks."""
        self._disks: dict[SimHost, ExitStack] = {}
        self._offsets: dict[str, float] = {}

    def of(self, resolved: Resolved) -> list[Observed]:
        """The effects of a fault, which have not begun yet. Raises NoTarget."""
        components, fault, hit = self._components, resolved.fault, resolved.hit
        processes = [components.process(name) for name in hit.components]
        match effect := fault.effect:
            case effects.Killed() | effects.Paused():
                is_kill = isinstance(effect, effects.Killed)
                stop, stop_pods = (self._kill, kill_pods) if is_kill else (self._pause, pause_pods)
                found: list[Observed] = [stop(resolved, processes)] if processes else []
                if hit.pods:
                    pods = FaultPods(components, resolved)
                    found.append(pods.listed_in(stop_pods(components, pods.at(hit.pods).includes)))
                return found
            case effects.ShutDown():
                if hit.pods:
                    raise NoTarget(NO_SHUTDOWN)
                return [self._shut_down(resolved, processes)]
            case effects.LinkState():
                self._require_pod_network(resolved.on_pods)
                pods = FaultPods(components, resolved)
                return [pods.listed_in(self._links.shaped(carries_of(resolved, pods), effect))]
            case effects.Resets():
                self._require_pod_network(resolved.on_pods)
                pods = FaultPods(components, resolved)
                return [pods.listed_in(self._reset(resolved, pods, effect.every))]
            case effects.DiskState():
                return [self._change_disks(resolved, processes, effect)]
            case effects.DiskLoss():
                return [self._lose_disks(resolved, processes)]
            case effects.ClockOffset() if hit.pods:
                raise NoTarget(f"{hit.pods[0]} is a simulated pod, which has no clock to skew")
            case effects.ClockOffset():
                return [self._change_clocks(resolved, processes)]
            case PodFault():
                self._require_pod_network(isinstance(effect.effect, Shaping))
                return [mesh.effect_of(components, self._links, effect, resolved)]
            case effects.ApiDisturbance():
                return [disturb_api(components, fault)]
            case effects.Scripted():
                return [nullcontext(lambda: SCRIPTED)]
            case effects.DnsFailure():
                raise NoTarget("the simulation has no DNS")
            case Traced():
                raise NoTarget(NO_CALLS)
            case FileChange():
                raise NoTarget(NO_VOLUMES)
            case effects.DiskPreparation() | Pressure() | LeaseStall():
                raise NoTarget(fault.unavailable["simulation"])
            case _:
                assert_never(effect)

    def _require_pod_network(self, is_needed: bool) -> None:
        if is_needed and not self._components.config.complete:
            raise NoTarget("pods have no network in this cluster: use ClusterConfig.like_up()")

    # Processes

    @contextmanager
    def _kill(self, resolved: Resolved, processes: list[SimProcess]) -> Iterator[Observe]:
        nodes = [self._components.nodes[name] for name in resolved.hit.nodes]
        running = [process.name for process in processes if process.is_up]
        for node in nodes:
            node.power_off()  # also a killed node answers no packets
        for process in processes:
            process.kill(power=resolved.fault.effect == effects.Killed(power=True))
        words = resolved.fault.evidence
        yield lambda: named(words.verb, running, words.nothing)
        for node in nodes:
            node.release()
        for process in processes:
            process.release()

    @contextmanager
    def _pause(self, resolved: Resolved, processes: list[SimProcess]) -> Iterator[Observe]:
        nodes = [self._components.nodes[name] for name in resolved.hit.nodes]
        pods = [(node, pod) for node in nodes for pod in node.pods.values()]
        running = [process.name for process in processes if process.is_up]
        stopped: list[SimProcess | SimNode] = [*processes, *nodes]
        for each in stopped:
            each.pause()
        for node, pod in pods:
            node.pause_pod(pod)
        words = resolved.fault.evidence
        yield lambda: named(words.verb, running, words.nothing)
        for node, pod in pods:
            node.resume_pod(pod)
        for each in stopped:
            each.resume()

    @contextmanager
    def _shut_down(self, resolved: Resolved, processes: list[SimProcess]) -> Iterator[Observe]:
        running = {process: process.starts for process in processes if process.is_up}
        words = resolved.fault.evidence
        for process in processes:
            process.terminate()

        def observe() -> Evidence:
            ended = [p.name for p, starts in running.items() if not p.is_up or p.starts > starts]
            return named(words.verb, ended, "it has not stopped yet" if running else words.nothing)

        async def wait_stopped() -> None:
            while any(p.is_up and p.starts == starts for p, starts in running.items()):
                await trio.sleep(STOPPED_SECONDS)

        self._components.in_background(wait_stopped)
        yield observe
        for process in processes:
            process.release()

    # Connections

    @contextmanager
    def _reset(self, resolved: Resolved, pods: FaultPods, every: float) -> Iterator[Observe]:
        world, words = self._world, resolved.fault.evidence
        carries = carries_of(resolved, pods)
        count, scope = 0, trio.CancelScope()

        def reset() -> None:
            nonlocal count
            for link in world.fabric.links():
                ends = end_of(self._components, link.source), end_of(self._components, link.target)
                if link.source < link.target and carries(*ends):
                    count += world.reset_connections(link.source, link.target)

        async def repeat() -> None:
            with scope:
                while True:
                    await trio.sleep(every)
                    reset()

        reset()
        world.host(BALANCER_HOST).start(repeat)
        yield lambda: counted(words.verb, count, "connection", words.nothing)
        scope.cancel()

    # Disks and clocks

    @contextmanager
    def _applied(self, resolved: Resolved, processes: list[SimProcess]) -> Iterator[None]:
        """Count a fault as active during the block."""
        self._active.append(resolved)
        self._apply(processes)
        yield
        self._active.remove(resolved)
        self._apply(processes)

    def _apply(self, processes: list[SimProcess]) -> None:
        """Bring the disks and clocks of these processes into line with the active faults."""
        for process in processes:
            host = process.host
            offset = clock_offset(self._active, process.name)
            host.clock_offset += offset - self._offsets.get(process.name, 0.0)
            self._offsets[process.name] = offset
            state = disk_state(self._active, process.name)
            with self._disks.pop(host, ExitStack()):  # ends last, so that a hang has no gap
                stack = self._disks[host] = ExitStack()
                if state.delay:
                    stack.enter_context(self._world.slow_disk(host, state.delay))
                if state.hangs:
                    stack.enter_context(self._world.hung_disk(host))
                if state.full:
                    stack.enter_context(self._world.full_disk(host))

    @contextmanager
    def _change_disks(
        self, resolved: Resolved, processes: list[SimProcess], state: effects.DiskState
    ) -> Iterator[Observe]:
        processes = [process for process in processes if not process.node]
        if not processes:
            name = resolved.hit.names[0]
            raise NoTarget(f"{name} has no disk in a simulation: use a store member")
        disks = [disk for process in processes for disk in process.host.sim_disks()]

        def count() -> int:
            return sum(disk.refused if state.full else disk.held_up for disk in disks)

        before = count()
        words = resolved.fault.evidence
        thing = "write" if state.full else "sync"
        with self._applied(resolved, processes):
            yield lambda: counted(words.verb, count() - before, thing, words.nothing)

    @contextmanager
    def _change_clocks(self, resolved: Resolved, processes: list[SimProcess]) -> Iterator[Observe]:
        starts = {process: process.starts - process.is_up for process in processes}
        words = resolved.fault.evidence

        def observe() -> Evidence:
            ran = [process.name for process in processes if process.starts > starts[process]]
            return named(words.verb, ran, words.nothing)

        with self._applied(resolved, processes):
            yield observe

    @contextmanager
    def _lose_disks(self, resolved: Resolved, processes: list[SimProcess]) -> Iterator[Observe]:
        erased, words = 0, resolved.fault.evidence
        for process in processes:
            process.kill()
            for disk in process.host.sim_disks():
                erased += disk.used
                disk.wipe()

        async def replace(process: SimProcess) -> None:
            if process.role == "raftkv":
                await self._components.replace_member(process)
            process.release()

        yield lambda: counted(words.verb, erased, "byte", words.nothing)
        for process in processes:
            self._world.host(BALANCER_HOST).start(replace, process)
