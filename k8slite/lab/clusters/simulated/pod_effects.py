"""Kills and pauses the pods of a simulated cluster. The form is that of `effects.py`."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager

from k8slite.lab.clusters.simulated.components import Components
from k8slite.lab.clusters.simulated.evidence import Observe, named
from k8slite.lab.clusters.simulated.nodes import SimNode, SimPod
from k8slite.lab.targets.pods import PodInfo

__all__ = ["kill_pods", "pause_pods"]

IsHit = Callable[[PodInfo], bool]
NOT_RUNNING = "no container of these pods was running"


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
