"""Finds the pods that a fault applies to in a simulated cluster, and kills or pauses them."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager

from k8slite.lab.faults.injection import Evidence
from k8slite.lab.faults.values import Resolved
from k8slite.lab.targets.affected import AffectedPods
from k8slite.lab.targets.notation import Target, parse_target, parts_of
from k8slite.lab.targets.pods import PodInfo, Pods
from k8slite.lab.worlds.simulation.components import Components
from k8slite.lab.worlds.simulation.evidence import Observe, Observed, named
from k8slite.lab.worlds.simulation.nodes import SimNode, SimPod

IsHit = Callable[[PodInfo], bool]
NOT_RUNNING = "no container of these pods was running"


class FaultPods:
    """The pods at each end of one fault. An end is known by the names that it began with."""

    def __init__(self, components: Components, resolved: Resolved) -> None:
        self._nodes = components.nodes.values()
        self._known = resolved.known_pods
        fault, hit, peers = resolved.fault, resolved.hit, resolved.peers
        groups = list(dict.fromkeys(g for f in resolved.flows for g in (f.sources, f.destinations)))
        targets: dict[Sequence[str], Target | None] = {}
        if named_groups := getattr(fault, "groups", ()):
            targets.update(zip(groups, named_groups, strict=True))
        elif not resolved.flows:
            groups = [hit.pods]
            targets[hit.pods] = parse_target(fault.targets())
        else:
            targets[*hit.hosts, *hit.pods] = getattr(fault, "target", None)
            targets[*peers.hosts, *peers.pods] = getattr(fault, "peers", None)
        self._ends = {group: self._begin(targets.get(group), group) for group in groups}
        self._peers = (*peers.hosts, *peers.pods)

    def _begin(self, target: Target | None, names: tuple[str, ...]) -> AffectedPods:
        parts = [part for part in parts_of(target) if isinstance(part, Pods) and part.follows]
        matched = {pod.key for pod in self._known if any(part.matches(pod) for part in parts)}
        if drawn := tuple(name for name in names if name not in matched):
            parts.append(Pods(names=drawn))
        affected = AffectedPods.at_start(parts, self._known)
        known = {pod.uid for pod in self._known}
        for pod in self._started():
            if pod.uid not in known:  # it has ended, or is being deleted
                affected.exclude(pod)
        return affected

    def _started(self) -> Iterator[PodInfo]:
        for node in self._nodes:
            yield from (*node.pod_hosts.values(), *(pod.info for pod in node.pods.values()))

    def at(self, names: tuple[str, ...]) -> AffectedPods:
        """The pods at the end that began with these names."""
        return self._ends[names]

    @contextmanager
    def listed_in(self, effect: Observed) -> Iterator[Observe]:
        """The same effect, with evidence that lists the pods."""

        def observe() -> Evidence:
            for end in self._ends.values():
                end.among(self._started())  # also those that have had no traffic
            own = [end for names, end in self._ends.items() if names != self._peers]
            peers = [end for names, end in self._ends.items() if names == self._peers]
            return observe_effect().with_pods(own, peers)

        with effect as observe_effect:
            yield observe


def _find(components: Components, is_hit: IsHit) -> list[tuple[SimNode, SimPod]]:
    nodes = components.nodes.values()
    return [(node, pod) for node in nodes for pod in node.pods.values() if is_hit(pod.info)]


@contextmanager
def _no_starts(components: Components, is_hit: IsHit) -> Iterator[None]:
    for node in components.nodes.values():
        node.held_pods.append(is_hit)
    yield
    for node in components.nodes.values():
        node.held_pods.remove(is_hit)


@contextmanager
def kill_pods(
    components: Components, is_hit: IsHit, containers: Collection[str] = ()
) -> Iterator[Observe]:
    """Kill these containers of the pods, by default all. None starts during the block."""
    found = _find(components, is_hit)
    killed = [pod.info.key for node, pod in found if node.kill_pod(pod, containers)]
    with _no_starts(components, is_hit):
        yield lambda: named("killed", killed, NOT_RUNNING)


@contextmanager
def pause_pods(components: Components, is_hit: IsHit) -> Iterator[Observe]:
    """Stop the containers of the pods. None starts during the block."""
    found = [(node, pod) for node, pod in _find(components, is_hit) if node.containers_of(pod)]
    for node, pod in found:
        node.pause_pod(pod)
    with _no_starts(components, is_hit):
        yield lambda: named("paused", [pod.info.key for _, pod in found], NOT_RUNNING)
    for node, pod in found:
        node.resume_pod(pod)
