"""The part of the kubelet's `/metrics` that is read from its state at each scrape."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Final

from k8slite.kubelet.runtime.interface import ContainerState, ContainerStatus
from k8slite.kubelet.stats.summary import FileSystem
from raftkv.base.process_metrics import process_text
from raftkv.base.prometheus import Metrics

Claim = tuple[str, str]
"""Namespace and name."""
_STATES = {
    ContainerState.CREATED: "created",
    ContainerState.RUNNING: "running",
    ContainerState.EXITED: "exited",
}
_VOLUMES: Final[Mapping[str, Callable[[FileSystem], int]]] = {
    "capacity_bytes": lambda disk: disk.capacity_bytes,
    "available_bytes": lambda disk: disk.available_bytes,
    "used_bytes": lambda disk: disk.capacity_bytes - disk.available_bytes,
    "inodes": lambda disk: disk.inodes,
    "inodes_free": lambda disk: disk.inodes_free,
    "inodes_used": lambda disk: disk.inodes - disk.inodes_free,
}
HELP = {
    "kubelet_node_name": "The node's name, as a label.",
    "kubelet_running_containers": "Containers, by state.",
    "kubelet_running_pods": "Pods with a running container.",
    "kubelet_volume_stats_available_bytes": "Free space on a CSI volume.",
    "kubelet_volume_stats_capacity_bytes": "Size of a CSI volume.",
    "kubelet_volume_stats_inodes": "Inodes of a CSI volume.",
    "kubelet_volume_stats_inodes_free": "Free inodes of a CSI volume.",
    "kubelet_volume_stats_inodes_used": "Used inodes of a CSI volume.",
    "kubelet_volume_stats_used_bytes": "Used space on a CSI volume.",
}


def measure(mounted: Mapping[Claim, Path]) -> dict[Claim, FileSystem]:
    """Return the disk usage of claims' volumes. Removed ones are omitted."""
    found = {}
    for claim, path in mounted.items():
        try:
            stat = os.statvfs(path)
        except OSError:
            continue
        size = stat.f_frsize
        found[claim] = FileSystem(
            stat.f_blocks * size, stat.f_bavail * size, stat.f_files, stat.f_favail
        )
    return found


def kubelet_text(
    node_name: str, statuses: Iterable[ContainerStatus], volumes: Mapping[Claim, FileSystem]
) -> str:
    """Render the kubelet and process metrics in the Prometheus text format."""
    metrics = Metrics(HELP)
    known = list(statuses)
    pods = {each.pod_uid for each in known if each.state is ContainerState.RUNNING}
    states = Counter(_STATES[each.state] for each in known)

    def tell(name: str, labels: tuple[str, ...], values: dict[tuple[str, ...], float]) -> None:
        metrics.gauge(f"kubelet_{name}", labels, lambda: values)

    tell("node_name", ("node",), {(node_name,): 1})
    tell("running_pods", (), {(): len(pods)})
    tell("running_containers", ("container_state",), {(s,): n for s, n in states.items()})
    for name, read in _VOLUMES.items():
        labels = ("namespace", "persistentvolumeclaim")
        tell(f"volume_stats_{name}", labels, {(*c,): read(disk) for c, disk in volumes.items()})
    return metrics.text() + process_text()
