"""Chooses and boots the host of a node."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

import attrs

from k8slite.cluster.nodes.settings import host_paths_of
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout
from raftkv.base.nursery import open_background
from raftkv.base.text_files import read_host_file

if TYPE_CHECKING:
    from k8slite.cloud.disks import Disk
    from k8slite.kubelet.host.interface import NodeHost
    from k8slite.kubelet.host.isolated import IsolatedHost
    from k8slite.kubelet.host.name_files import Names

SYSCTL_D: Final = "/etc/sysctl.d"


def host_of(spec: ClusterSpec, layout: Layout, number: int) -> NodeHost:
    """Return the host of a node, without booting it."""
    from k8slite.kubelet.host.shared import SharedHost

    if spec.isolated_nodes:
        return isolated_host_of(spec, layout, number)
    return SharedHost(layout.node(spec.node_name(number)), host_paths_of(spec, number))


def isolated_host_of(spec: ClusterSpec, layout: Layout, number: int) -> IsolatedHost:
    from k8slite.kubelet.host.isolated import IsolatedHost

    name = spec.node_name(number)
    return IsolatedHost(
        layout.node(name),
        name,
        host_paths_of(spec, number),
        layout.volumes,
        has_own_pids=not spec.runtime_endpoint,
        is_of_a_cluster=_is_of_a_cluster,
    )


def _names(spec: ClusterSpec, place: Place, number: int) -> Names:
    """A node knows its own name, and as in kind those of the control-plane nodes."""
    from k8slite.kubelet.host.name_files import Names

    return Names(
        {spec.node_name(each): place.node_address(each) for each in (number, *spec.api_nodes)},
        dns=place.node_address(number) if spec.proxy != "none" else "",
        only_dns=spec.blocks_egress,
    )


def _is_of_a_cluster(mount: Path) -> bool:
    """Whether a path is among the nodes or the volumes of any cluster."""
    layouts = (Layout(parent) for parent in mount.parents)
    return any(
        (each.nodes in mount.parents or each.volumes in mount.parents)
        and os.path.isfile(each.config)
        for each in layouts
    )


def virtual_disk_of(layout: Layout, node: str) -> Disk:
    """Return the disk that can lose an isolated node's unsynced writes. It may not exist."""
    from k8slite.cloud.disks import Disk, home_of
    from k8slite.kubelet.host.files import disk_of

    return Disk(home_of(layout.volumes), disk_of(layout.node(node)))


@asynccontextmanager
async def open_host(
    spec: ClusterSpec, layout: Layout, place: Place, number: int
) -> AsyncIterator[NodeHost]:
    """Boot the node's host unless it runs. It keeps running on exit, as pods do.

    Raises OSError if it cannot boot, or when it goes down.
    """
    if not spec.isolated_nodes:
        yield host_of(spec, layout, number)
        return
    from k8slite.kubelet.cleanup import cleanup

    host = attrs.evolve(isolated_host_of(spec, layout, number), names=_names(spec, place, number))
    if not host.is_running():
        if host.needs_cleanup():
            cleanup(host.root)
        disk = virtual_disk_of(layout, host.name)
        if disk.home.exists():  # disk faults are switched on
            disk.directory.mkdir(parents=True, exist_ok=True)
            disk.mount()
        try:
            host.boot()
        except OSError as error:
            raise OSError(f"{host.name} cannot boot: {error} (see `k8slite doctor`)") from error
        disk.sync()
    async with open_background() as nursery:
        nursery.start_soon(host.fail_when_down)
        yield host


def apply_saved_sysctls(host: NodeHost, root: Path, netns: str) -> None:
    """Apply the network keys of an isolated node's /etc/sysctl.d, once a boot. Raises OSError."""
    from k8slite.network.sysctls import apply_sysctls

    finished = root / "runtime" / "sysctls-applied"
    if finished.exists():
        return
    names = sorted(path.name for path in Path(host.resolve(SYSCTL_D)).glob("[!.]*.conf"))
    files = []
    for name in names:
        with suppress(OSError):  # a loop of links must not keep the node from booting
            if os.path.isfile(path := host.resolve(f"{SYSCTL_D}/{name}")):
                files.append(read_host_file(path))
    if files:
        apply_sysctls(netns, files)
    finished.touch()
