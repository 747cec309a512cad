"""Predicts whether a `hostPath` volume finds its path on the nodes of a temporary cluster."""

from __future__ import annotations

import os
import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import attrs

from k8slite.api.helpers.host_paths import NODE_DIRECTORIES, is_within
from k8slite.api.meta import Obj
from k8slite.cluster.settings.mounts import SharedPath, parse_mounts
from k8slite.kubelet.host.install import DIRECTORIES, LINKS
from k8slite.lab.objects.templates import creators_of, templates_in

MUST_EXIST: Final = ("Directory", "File", "Socket", "CharDevice", "BlockDevice")
LIKE_THE_MACHINE: Final = (
    "/bin", "/dev", "/etc", "/lib", "/lib64", "/proc", "/sbin", "/sys", "/usr",
)  # fmt: skip
"""An isolated node may have a file in these directories if the machine has it."""
ON_EVERY_NODE: Final = (
    *(f"/{path}" for path in (*DIRECTORIES, *LINKS)), "/run/lock", "/run/netns", "/var/run/netns",
)  # fmt: skip


@attrs.frozen
class NodeFiles:
    """The files of a new node."""

    is_isolated: bool = True
    mounts: Sequence[SharedPath] = ()
    written: Sequence[str] = ()
    """The paths at or below which the software itself may create files on an isolated node."""

    @classmethod
    def of(cls, cluster: Mapping[str, Any], *, has_setup: bool) -> NodeFiles:
        """Describe the nodes of a scenario's `cluster`. Setup commands may create any file."""
        is_isolated = cluster.get("isolatedNodes", cluster.get("runtime") != "process")
        return cls(is_isolated, parse_mounts(cluster.get("mount", "")), ["/"] if has_setup else [])

    def with_software(self, objects: Sequence[Obj]) -> NodeFiles:
        """Add the paths that the pods of valid objects, or of their operators, may create."""
        volumes = (each for pod in templates_in(objects) for each in pod.spec.get("volumes") or ())
        sources = (volume["hostPath"] for volume in volumes if volume.get("hostPath"))
        written = [source["path"] for source in sources if source.get("type") not in MUST_EXIST]
        if creators_of(["pods", "daemonsets"], objects):
            written = ["/"]
        return attrs.evolve(self, written=[*self.written, *written])

    def may_have(self, path: str) -> bool:
        for mount in sorted(self.mounts, key=lambda mount: -len(mount.target)):
            if is_within(path, mount.target):
                return os.path.exists(Path(mount.host_path, os.path.relpath(path, mount.target)))
        if is_within(path, *NODE_DIRECTORIES):
            return True
        if not self.is_isolated:
            return os.path.exists(path)
        known = (*ON_EVERY_NODE, *self.written, *(mount.target for mount in self.mounts))
        if is_within(path, *self.written) or any(is_within(each, path) for each in known):
            return True
        return is_within(path, *LIKE_THE_MACHINE) and os.path.exists(path)

    def remedy_for(self, path: str) -> str:
        """Say how to give the nodes a path that they lack."""
        if os.path.exists(path):
            return f"share this machine's with --mount {shlex.quote(str(SharedPath(path)))}"
        return f"give the nodes one with --mount PATH:{shlex.quote(path)}"
