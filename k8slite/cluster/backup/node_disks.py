"""Copies the user's data on the disks of nodes into a backup, and back."""

from __future__ import annotations

import os
from collections.abc import Callable

from k8slite.cluster.backup import archive, trees
from k8slite.cluster.nodes.hosts import virtual_disk_of
from k8slite.cluster.nodes.machines import node_names
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout
from k8slite.kubelet.host import user_data
from k8slite.kubelet.host.install import install
from k8slite.kubelet.host.isolated import UMASK
from raftkv.base.linux.mounts import mounts_below


def data_filter(spec: ClusterSpec) -> Callable[[str], bool]:
    """Return a test for whether a path below `nodes/` belongs into a backup of this cluster."""
    nodes = set(node_names(spec))

    def is_wanted(path: str) -> bool:
        node, _, inner = path.partition("/")
        return node in nodes and (not inner or user_data.is_user_data(inner))

    return is_wanted


def has_data(layout: Layout, spec: ClusterSpec) -> bool:
    return any(user_data.areas_with_data(layout.node(node)) for node in node_names(spec))


def pack(writer: archive.Writer, layout: Layout, spec: ClusterSpec) -> None:
    """Add the data of all nodes, also of dead ones. Raises OSError."""
    for node in node_names(spec):
        disk = virtual_disk_of(layout, node)
        if disk.exists() and not os.path.ismount(disk.directory):  # the node is dead
            disk.mount()
    mounts = (path.relative_to(layout.nodes.resolve()) for path in mounts_below(layout.nodes))
    of_drivers = {str(path) for path in mounts if len(path.parts) > 2}
    is_wanted = data_filter(spec)
    trees.pack(writer, layout.nodes, lambda path: is_wanted(path) and path not in of_drivers)


def prepare(layout: Layout, spec: ClusterSpec) -> None:
    """Install each node's own files, since installing them later would erase restored ones."""
    before = os.umask(UMASK)
    try:
        for node in node_names(spec) if spec.isolated_nodes else ():
            install(layout.node(node) / user_data.ROOT, node)
    finally:
        os.umask(before)
