"""What each fault does to a simulated cluster, and how it shows that it took effect.

An effect is a context manager: the fault lasts as long as its block. It yields a function that
gives its evidence. All effects are counted, so overlapping faults can end in any order.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from typing import Any, Final

import trio

from k8slite.cluster.health.reasons import listed
from k8slite.lab.base.fields import DURATION
from k8slite.lab.clusters.simulated.components import Components
from k8slite.lab.clusters.simulated.config import BALANCER_HOST
from k8slite.lab.clusters.simulated.links import Carries, ShapedLinks, carries_of, end_of
from k8slite.lab.clusters.simulated.nodes import SimNode
from k8slite.lab.clusters.simulated.process import SimProcess
from k8slite.lab.faults import values as faults
from k8slite.lab.faults.effects import LinkState, combine
from k8slite.lab.faults.injection import Evidence
from k8slite.lab.faults.resolution import NoTarget, Resolved

__all__ = ["EFFECTS", "TOO_FEW_MEMBERS", "Effect", "Observe", "counted", "named", "shape"]

Observe = Callable[[], Evidence]
Effect = AbstractContextManager[Observe]

TOO_FEW_MEMBERS: Final = "lose-disk needs a store of at least three members"
STOPPED_SECONDS: Final = 0.05
DOWN: Final = Evidence(False, "it was down")


def named(verb: str, names: Sequence[str], otherwise: str) -> Evidence:
    """Evidence such as "killed raftkv-1"."""
    if not names:
        return Evidence(False, otherwise)
    return Evidence(True, f"{verb} {listed(names)}", {verb: len(names)})


def counted(verb: str, count: int, thing: str, otherwise: str) -> Evidence:
    """Evidence such as "dropped 12 packets"."""
    text = f"{verb} {count} {thing}{'' if count == 1 else 's'}" if count else otherwise
    return Evidence(count > 0, text, {verb: count})


def _processes(components: Components, resolved: Resolved) -> list[SimProcess]:
    return [components.process(name) for name in resolved.hit.components]


# Processes


@contextmanager
def _kill(components: Components, resolved: Resolved) -> Iterator[Observe]:
    processes, power = _processes(components, resolved), resolved.fault.kind == "power-loss"
    nodes = [components.nodes[name] for name in resolved.hit.nodes]
    running = [process.name for process in processes if process.is_up]
    for node in nodes:
        node.power_off()  # also a killed node answers no packets
    for process in processes:
        process.kill(power=power)
    yield lambda: named("powered off" if power else "killed", running, "it was down already")
    for node in nodes:
        node.release()
    for process in processes:
        process.release()


@contextmanager
def _pause(components: Components, resolved: Resolved) -> Iterator[Observe]:
    processes = _processes(components, resolved)
    nodes = [components.nodes[name] for name in resolved.hit.nodes]
    pods = [(node, pod) for node in nodes for pod in node.pods.values()]
    running = [process.name for process in processes if process.is_up]
    stopped: list[SimProcess | SimNode] = [*processes, *nodes]
    for each in stopped:
        each.pause()
    for node, pod in pods:
        node.pause_pod(pod)
    yield lambda: named("paused", running, "it was down")
    for node, pod in pods:
        node.resume_pod(pod)
    for each in stopped:
        each.resume()


@contextmanager
def _restart(components: Components, resolved: Resolved) -> Iterator[Observe]:
    processes = _processes(components, resolved)
    running = {process: process.starts for process in processes if process.is_up}
    for process in processes:
        process.terminate()

    def observe() -> Evidence:
        ended = [p.name for p, starts in running.items() if not p.is_up or p.starts > starts]
        return named("stopped", ended, "it has not stopped yet" if running else "it was down")

    async def wait_stopped() -> None:
        while any(p.is_up and p.starts == starts for p, starts in running.items()):
            await trio.sleep(STOPPED_SECONDS)

    components.in_background(wait_stopped)
    yield observe
    for process in processes:
        process.release()


@contextmanager
def _skew(components: Components, resolved: Resolved) -> Iterator[Observe]:
    assert isinstance(resolved.fault, faults.Skew)
    processes, by = _processes(components, resolved), resolved.fault.by
    starts = {process: process.starts - process.is_up for process in processes}
    for process in processes:
        process.host.clock_offset += by

    def observe() -> Evidence:
        ran = [process.name for process in processes if process.starts > starts[process]]
        text = f"the clock of {listed(ran or [''])} was {DURATION.write(abs(by))} "
        return Evidence(True, text + ("ahead" if by > 0 else "behind")) if ran else DOWN

    yield observe
    for process in processes:
        process.host.clock_offset -= by


# The network


@contextmanager
def shape(components: Components, carries: Carries, state: LinkState) -> Iterator[Observe]:
    """Add a state to the links that `carries` selects."""
    links = ShapedLinks(components, carries, state)

    def observe() -> Evidence:
        if state.loss and (links.lost or state == LinkState(loss=state.loss)):
            return counted("dropped", links.lost, "packet", "no packet was dropped")
        verb = "delayed" if state.delay or state.jitter else "throttled"
        return counted(verb, links.sent, "packet", "no packet was sent")

    yield observe
    links.end()


def _network(components: Components, resolved: Resolved) -> Effect:
    return shape(components, carries_of(resolved), combine([resolved.fault]))


@contextmanager
def _reset(components: Components, resolved: Resolved) -> Iterator[Observe]:
    assert isinstance(resolved.fault, faults.Reset)
    world, carries, every = components.world, carries_of(resolved), resolved.fault.every
    count, scope = 0, trio.CancelScope()

    def reset() -> None:
        nonlocal count
        for link in world.fabric.links():
            ends = end_of(components, link.source), end_of(components, link.target)
            if link.source < link.target and carries(*ends):
                count += world.reset_connections(link.source, link.target)

    async def repeat() -> None:
        with scope:
            while True:
                await trio.sleep(every)
                reset()

    reset()
    world.host(BALANCER_HOST).start(repeat)
    yield lambda: counted("reset", count, "connection", "there was no connection")
    scope.cancel()


# Disks


@contextmanager
def _disk(components: Components, resolved: Resolved) -> Iterator[Observe]:
    world, fault = components.world, resolved.fault
    hosts = [process.host for process in _processes(components, resolved) if not process.node]
    if not hosts:
        raise NoTarget(f"{resolved.hit.names[0]} has no disk in a simulation: use a store member")
    disks = [disk for host in hosts for disk in host.platters()]

    def count() -> int:
        return sum(d.refused if isinstance(fault, faults.Fill) else d.held_up for d in disks)

    before = count()
    with ExitStack() as stack:
        for host in hosts:
            if isinstance(fault, faults.SlowDisk):
                stack.enter_context(world.slow_disk(host, fault.by))
            elif isinstance(fault, faults.HangDisk):
                stack.enter_context(world.hung_disk(host))
            else:
                stack.enter_context(world.full_disk(host))
        verb = {"slow-disk": "delayed", "hang-disk": "blocked", "fill": "refused"}[fault.kind]
        thing = "write" if isinstance(fault, faults.Fill) else "sync"
        yield lambda: counted(verb, count() - before, thing, "nothing was written")


@contextmanager
def _lose_disk(components: Components, resolved: Resolved) -> Iterator[Observe]:
    processes, erased = _processes(components, resolved), 0
    if components.config.raft_members < 3 and any(each.role == "raftkv" for each in processes):
        raise NoTarget(TOO_FEW_MEMBERS)
    for process in processes:
        process.kill()
        for disk in process.host.platters():
            erased += disk.used
            disk.wipe()

    async def replace(process: SimProcess) -> None:
        if process.role == "raftkv":
            await components.replace_member(process)
        process.release()

    yield lambda: counted("erased", erased, "byte", "the disk was empty")
    for process in processes:
        components.world.host(BALANCER_HOST).start(replace, process)


EFFECTS: Final[dict[type[Any], Callable[[Components, Resolved], Effect]]] = {
    faults.Kill: _kill,
    faults.PowerLoss: _kill,
    faults.Pause: _pause,
    faults.Restart: _restart,
    faults.Skew: _skew,
    faults.Partition: _network,
    faults.Drop: _network,
    faults.Delay: _network,
    faults.Bandwidth: _network,
    faults.Reset: _reset,
    faults.SlowDisk: _disk,
    faults.HangDisk: _disk,
    faults.Fill: _disk,
    faults.LoseDisk: _lose_disk,
}
"""The effect of each fault on components and nodes. Network faults also cover pods."""
