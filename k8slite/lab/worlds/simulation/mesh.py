"""Applies Chaos Mesh manifests to simulated pods, following the conventions of `effects.py`."""

from __future__ import annotations

import math
import random
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Final

import trio

from k8slite.api.kinds import PODS
from k8slite.api.status import ApiError
from k8slite.client.client import open_client
from k8slite.client.errors import UnknownOutcome, Unreachable
from k8slite.lab.faults.effect_values import Deleted, Killed, KilledOnce, LinkState
from k8slite.lab.faults.pod_faults import PodFault, Shaping
from k8slite.lab.faults.values import Fault, Resolved
from k8slite.lab.targets.pods import PodInfo, Pods, select_pods
from k8slite.lab.targets.resolution import Hit, NoTarget, NotNow
from k8slite.lab.worlds.simulation.components import Components
from k8slite.lab.worlds.simulation.config import ADMIN, BALANCER_HOST
from k8slite.lab.worlds.simulation.evidence import Observe, Observed, named
from k8slite.lab.worlds.simulation.links import End, Links
from k8slite.lab.worlds.simulation.pod_effects import kill_pods

DELETE_SECONDS: Final = 10.0
BURST_NOTE: Final = "the simulation limits only the rate: it has no bursts, and its queue no limit"


def aim(fault: Fault, action: PodFault, pods: Sequence[PodInfo], rng: random.Random) -> Resolved:
    """Choose the pods and their peers once, as Chaos Mesh does. Raises NotNow."""
    return Resolved(fault, _choose(action.pods, pods, rng), _choose(action.peers, pods, rng))


def _choose(targets: Sequence[Pods], pods: Sequence[PodInfo], rng: random.Random) -> Hit:
    for target in targets:
        if not any(map(target.matches, pods)):
            raise NotNow(f"no running pod matches {target}")
    return Hit(pods=tuple(pod.key for each in targets for pod in select_pods(each, pods, rng)))


def effect_of(components: Components, links: Links, fault: PodFault, aimed: Resolved) -> Observed:
    """The effect of a manifest on the pods and peers that were chosen for it."""
    near = aimed.hit.pods
    match fault.effect:
        case Deleted(grace_seconds):
            return _delete(components, near, grace_seconds)
        case Killed(power=False) | KilledOnce():
            return kill_pods(components, lambda pod: pod.key in near, fault.containers)
        case Shaping() as shaping:
            return _shape(links, fault, shaping, aimed)
        case _:
            raise NoTarget(f"the simulation cannot carry out {aimed.fault.label()}")


def _shape(links: Links, fault: PodFault, shaping: Shaping, aimed: Resolved) -> Observed:
    near, far = aimed.hit.pods, aimed.peers.pods

    def is_from_near(source: End, destination: End) -> bool:
        is_peer = not fault.peers or (destination.pod is not None and destination.pod.key in far)
        return source.pod is not None and source.pod.key in near and is_peer

    def carries(source: End, destination: End) -> bool:
        is_outgoing = fault.outgoing and is_from_near(source, destination)
        return is_outgoing or (fault.incoming and is_from_near(destination, source))

    passes = (1 - shaping.loss.share) * (1 - shaping.corruption.share)  # TCP drops damaged ones
    rate = min((bucket.rate for bucket in shaping.buckets), default=math.inf)
    return links.shaped(carries, LinkState(1 - passes, shaping.delay, shaping.jitter, rate))


@contextmanager
def _delete(components: Components, pods: Sequence[str], grace_seconds: int) -> Iterator[Observe]:
    host = components.world.host(BALANCER_HOST)
    deleted = list[str]()

    async def delete() -> None:
        async with open_client(components.config.client(ADMIN), host) as client:
            for pod in pods:
                namespace, _, name = pod.partition("/")
                with trio.move_on_after(DELETE_SECONDS):
                    with suppress(ApiError, UnknownOutcome, Unreachable):
                        await client.delete(
                            PODS, name, namespace, grace_period_seconds=grace_seconds
                        )
                        deleted.append(pod)

    components.in_background(delete)
    yield lambda: named("deleted", deleted, "the API has not deleted a pod")
