"""The files of a temporary cluster's isolated nodes, such as `hostPath` and local volumes."""

from __future__ import annotations

import contextlib
import json
import os
import re
from collections.abc import Iterable, Iterator
from pathlib import Path

from k8slite.api.meta import Obj
from k8slite.cluster.control_socket import control
from k8slite.cluster.nodes.hosts import isolated_host_of, virtual_disk_of
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout
from k8slite.kubelet.host.files import disk_of
from k8slite.lab.injection.processes.remote import RemoteFaults
from k8slite.lab.world import WorldError

NodeFile = tuple[str, str, int, int]
"""A node, a path, and the size and modification time of the file. Those of a directory are 0."""


def may_write_to_nodes(objects: Iterable[Obj]) -> bool:
    """Whether manifests mention a way to a node's files, also in a template for an operator."""
    return bool(re.search(r'hostPath|hostPID|"local": \{', json.dumps([*objects], default=str)))


def prepare_node_disks(spec: ClusterSpec, layout: Layout) -> None:
    """Reboot isolated nodes onto virtual disks, which can lose power. Raises WorldError."""
    try:
        with contextlib.closing(RemoteFaults(layout.socket)) as remote:
            for node in map(spec.node_name, spec.node_numbers if spec.isolated_nodes else ()):
                if not virtual_disk_of(layout, node).exists():
                    remote.prepare_disks(f"host:{node}")
    except (control.NotRunning, control.Refused, OSError) as error:
        raise WorldError(f"the disks of the nodes cannot be prepared: {error}") from error


def files_on_nodes(spec: ClusterSpec, layout: Layout) -> Iterator[NodeFile]:
    """List the files that pods can write on isolated nodes, apart from logs and the kubelet's."""
    for number in spec.node_numbers if spec.isolated_nodes else ():
        host = isolated_host_of(spec, layout, number)
        places = {"/": disk_of(host.root) / "root", "/usr": disk_of(host.root) / "upper/usr"}
        with contextlib.suppress(OSError):  # it is down, and will boot with an empty /run
            places["/run"] = host.seen_from_machine("/run")
        for name, top in places.items():
            for path, size, changed in _files_below(top):
                yield host.name, os.path.join(name, path), size, changed


def _files_below(top: Path) -> Iterator[tuple[str, int, int]]:
    for directory, directories, files in os.walk(top):
        for name in (*directories, *files):
            path = os.path.join(directory, name)
            with contextlib.suppress(OSError):
                status = os.lstat(path)
                contents = (status.st_size, status.st_mtime_ns) if name in files else (0, 0)
                yield os.path.relpath(path, top), *contents
