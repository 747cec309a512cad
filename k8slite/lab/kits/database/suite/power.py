"""Decides whether a dead node can lose its unsynced data, and prepares the volumes for that."""

from __future__ import annotations

import contextlib
import os

from k8slite.api.kinds import PODS
from k8slite.cloud import disks
from k8slite.cluster.nodes.hosts import virtual_disk_of
from k8slite.cluster.state.layout import Layout
from k8slite.kubelet.runtime.interface import ConfigFailure
from k8slite.lab.injection.processes.pods.volumes import find_volumes
from k8slite.lab.objects.draining import controller_of
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.system_pods import why_no_target
from k8slite.lab.world import World
from raftkv.base.linux.syscalls import libc


async def why_no_power_loss(layout: Layout, world: World) -> str:
    """Say why `power-loss` cannot hit the nodes of a temporary cluster, or return ""."""
    if not disks.home_of(layout.volumes).exists():
        return "this machine cannot put volumes on virtual disks, which needs root"
    async with world.open_api(2) as client:
        for pod in PodInfo.all_of((await client.list(PODS)).items):
            if why_no_target(pod.obj) or controller_of(pod).get("kind") == "DaemonSet":
                continue
            with contextlib.suppress(ConfigFailure):
                volumes = await find_volumes(client, layout, pod.obj)
                if volumes and volumes.foreign:
                    return f"the volume {volumes.foreign[0]} of {pod.name} is not the cluster's own"
                if volumes and volumes.on_node and not virtual_disk_of(layout, pod.node).exists():
                    return f"the volume {volumes.on_node[0]} of {pod.name} is on its node's disk"
    return ""


def sync_volumes(layout: Layout) -> None:
    """Flush what the setup has written, as the kernel would have long before a real failure."""
    for disk in disks.disks_in(disks.home_of(layout.volumes)):
        with contextlib.suppress(OSError):  # an emptyDir goes with its pod
            descriptor = os.open(disk.directory, os.O_RDONLY | os.O_DIRECTORY)
            try:
                libc.syncfs(descriptor)
            finally:
                os.close(descriptor)
