"""ImageLocality (pure): prefers nodes that already have the pod's images, by their size."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from k8slite.scheduler.cache.node_info import NodeInfo
from k8slite.scheduler.cache.pod_info import PodInfo
from k8slite.scheduler.cache.snapshot import Snapshot
from k8slite.scheduler.framework import SCORE_MAX, SKIP, Handle

MEGABYTE = 1024 * 1024
LEAST_BYTES = 23 * MEGABYTE
MOST_BYTES = 1000 * MEGABYTE
"""Limits for each container."""


class ImageLocality:
    name = "ImageLocality"

    def __init__(self, args: Mapping[str, Any], handle: Handle) -> None:
        pass

    def concerns(self, pod: PodInfo, snapshot: Snapshot) -> bool:
        known = snapshot.counters.images
        return bool(known) and any(image in known for image in images_of(pod))

    def pre_score(self, pod: PodInfo, snapshot: Snapshot, nodes: Sequence[NodeInfo]) -> Any:
        images = images_of(pod)
        total = len(snapshot.nodes)
        spread = {
            image: snapshot.counters.images[image] / total
            for image in images
            if image in snapshot.counters.images
        }
        return (images, spread) if spread else SKIP

    def score(self, state: tuple[list[str], dict[str, float]], pod: PodInfo, node: NodeInfo) -> int:
        images, spread = state
        here = sum(
            int(node.images[image] * spread.get(image, 0.0))
            for image in images
            if image in node.images
        )
        most = MOST_BYTES * len(images)
        held = min(max(here, LEAST_BYTES), most)
        return SCORE_MAX * (held - LEAST_BYTES) // (most - LEAST_BYTES)


def images_of(pod: PodInfo) -> list[str]:
    """Return the images of all containers and image volumes."""
    spec = pod.pod["spec"]
    containers = [*(spec.get("initContainers") or ()), *(spec.get("containers") or ())]
    mounted = [v["image"] for v in spec.get("volumes") or () if v.get("image")]
    named = [*(c.get("image") for c in containers), *(v.get("reference") for v in mounted)]
    return [normalized(image or "") for image in named]


def normalized(image: str) -> str:
    """Return the image with its default tag, if it has none."""
    last = image.rpartition("/")[2]
    return image if ":" in last or "@" in last else f"{image}:latest"
