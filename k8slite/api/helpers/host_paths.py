"""Classifies the `hostPath` volumes of nodes that share the machine's files."""

from __future__ import annotations

import posixpath
from collections.abc import Iterator
from typing import Final

from k8slite.api.meta import Obj

CNI_DIRECTORIES: Final = (
    "/etc/cni",
    "/opt/cni",
    "/var/lib/cni",
    "/usr/lib/cni",
    "/usr/libexec/cni",
    "/run/cni",
    "/var/run/cni",
)
NODE_DIRECTORIES: Final = (*CNI_DIRECTORIES, "/var/lib/kubelet", "/var/log")
"""Each node has its own version of these, even if it shares the machine's other files."""
SYSTEM_TREES: Final = (
    "/bin",
    "/boot",
    "/etc",
    "/lib",
    "/lib64",
    "/opt",
    "/run",
    "/sbin",
    "/usr",
    "/var",
)
SYSTEM_PARENTS: Final = ("/", "/home", "/root")
"""These are system directories, but what is inside them belongs to users."""


def _normalized(path: str) -> str:
    return posixpath.normpath(f"/{path.lstrip('/')}")


def is_within(path: str, *directories: str) -> bool:
    """Return whether the path is one of the directories, or is inside one."""
    return f"{_normalized(path)}/".startswith(tuple(f"{d.rstrip('/')}/" for d in directories))


def is_cni_directory(path: str) -> bool:
    return is_within(path, *CNI_DIRECTORIES)


def machine_warning(path: str) -> str:
    """Return the warning for a writable mount of a system directory, or "" for any other path."""
    is_system = _normalized(path) in SYSTEM_PARENTS or is_within(path, *SYSTEM_TREES)
    if not is_system or is_within(path, "/var/tmp", *NODE_DIRECTORIES):
        return ""
    return (
        f"the hostPath {path} is writable and belongs to this machine, so changes reach all nodes "
        "and outlive the cluster; start the cluster with --isolated-nodes to give each node its "
        "own files"
    )


def writable_host_paths(spec: Obj) -> Iterator[tuple[str, str]]:
    """Yield the name and path of each `hostPath` volume that a pod's containers can write to."""
    written = {
        mount.get("name")
        for field in ("initContainers", "containers", "ephemeralContainers")
        for container in spec.get(field) or ()
        for mount in container.get("volumeMounts") or ()
        if not mount.get("readOnly")
    }
    for volume in spec.get("volumes") or ():
        if volume.get("hostPath") and volume.get("name") in written:
            yield volume["name"], volume["hostPath"].get("path") or ""
