"""Carries out the manifests of Chaos Mesh on simulated pods. The form is that of `effects.py`."""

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
from k8slite.lab.clusters.simulated.components import Components
from k8slite.lab.clusters.simulated.config import ADMIN, BALANCER_HOST
from k8slite.lab.clusters.simulated.effects import Effect, Observe, named, shape
from k8slite.lab.clusters.simulated.links import End
from k8slite.lab.clusters.simulated.pod_effects import kill_pods
from k8slite.lab.faults.effects import LinkState
from k8slite.lab.faults.pod_faults import PodFault
from k8slite.lab.faults.resolution import NotNow
from k8slite.lab.targets.pods import PodInfo, Pods, select_pods

__all__ = ["BURST_NOTE", "choose", "effect_of", "lacking"]

DELETE_SECONDS: Final = 10.0
BURST_NOTE: Final = "the simulation limits only the rate: it has no bursts, and its queue no limit"


def lacking(fault: PodFault) -> str:
    """The kind or field of a manifest that the simulation lacks; "" if there is none."""
    shaping = fault.shaping
    correlations = shaping.loss.correlation, shaping.corruption.correlation
    found = {
        "DNSChaos": fault.action == "dns",
        "externalTargets": fault.addresses,
        "reorder": shaping.reordering.share,
        "correlation": any(correlations) or (shaping.delay_correlation and shaping.jitter),
    }
    return next((name for name, is_used in found.items() if is_used), "")


def choose(targets: Sequence[Pods], pods: Sequence[PodInfo], rng: random.Random) -> list[PodInfo]:
    """The pods that are hit. As in Chaos Mesh, they are chosen once. Raises NotNow."""
    for target in targets:
        if not any(map(target.matches, pods)):
            raise NotNow(f"no running pod matches {target}")
    return [pod for target in targets for pod in select_pods(target, pods, rng)]


def effect_of(
    components: Components, fault: PodFault, pods: list[PodInfo], peers: list[PodInfo]
) -> Effect:
    """The effect of a manifest on the pods and peers that were chosen for it."""
    near, far = {pod.key for pod in pods}, {pod.key for pod in peers}
    if fault.action == "delete":
        return _delete(components, pods, fault.grace_seconds)
    if fault.action != "network":
        return kill_pods(components, lambda pod: pod.key in near, fault.containers)

    def is_from_near(source: End, destination: End) -> bool:
        is_peer = not fault.peers or (destination.pod is not None and destination.pod.key in far)
        return source.pod is not None and source.pod.key in near and is_peer

    def carries(source: End, destination: End) -> bool:
        is_outgoing = fault.outgoing and is_from_near(source, destination)
        return is_outgoing or (fault.incoming and is_from_near(destination, source))

    shaping = fault.shaping
    passes = (1 - shaping.loss.share) * (1 - shaping.corruption.share)  # TCP drops damaged ones
    rate = min((bucket.rate for bucket in shaping.buckets), default=math.inf)
    return shape(components, carries, LinkState(1 - passes, shaping.delay, shaping.jitter, rate))


@contextmanager
def _delete(components: Components, pods: list[PodInfo], grace_seconds: int) -> Iterator[Observe]:
    host, deleted = components.world.host(BALANCER_HOST), list[str]()

    async def delete() -> None:
        async with open_client(components.config.client(ADMIN), host) as client:
            for pod in pods:
                with trio.move_on_after(DELETE_SECONDS):
                    with suppress(ApiError, UnknownOutcome, Unreachable):
                        await client.delete(
                            PODS, pod.name, pod.namespace, grace_period_seconds=grace_seconds
                        )
                        deleted.append(pod.key)

    components.in_background(delete)
    yield lambda: named("deleted", deleted, "the API has not deleted a pod")
