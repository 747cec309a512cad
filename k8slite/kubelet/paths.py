"""The layout of the kubelet's directory. Pure.

pods/UID/volumes/...            the pod's volumes
pods/UID/containers/NAME/N      the termination message of the container's N-th run
pods/UID/etc/{hosts,resolv.conf}
pods/UID/lives.json             when all containers of the pod were last restarted
logs/NAMESPACE_NAME_UID/CONTAINER/N.log
plugins/                        data of CSI drivers, and staged volumes
var-log/containers/             links to the logs, for log collectors
seccomp/                        seccomp profiles for pods (`type: Localhost`)
plugins_registry/               registration sockets of drivers
disk/                           the files of the node's host (see `host/files.py`)
runtime/, network/              directories of the container runtime and the pod network
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

import attrs

from k8slite.api.meta import Obj

KUBELET_DIRECTORY: Final = "/var/lib/kubelet"
KEPT: Final = (
    "pods",
    "plugins",
    "plugins_registry",
    "device-plugins",
    "pod-resources",
    "seccomp",
)
"""The entries of /var/lib/kubelet that agents use."""
LOG_DIRECTORY: Final = "/var/log"
NAME_MAX: Final = 255


@attrs.frozen
class Paths:
    root: Path

    def own(self, path: str) -> str:
        """Maps paths that node agents use for the kubelet and its logs to this node's directory, as
        one host may run several nodes. Other paths are unchanged.
        """
        if path.rstrip("/") == KUBELET_DIRECTORY:
            return str(self.root)
        for prefix, directory in (
            *((f"{KUBELET_DIRECTORY}/{name}", self.root / name) for name in KEPT),
            (f"{LOG_DIRECTORY}/pods", self.logs),
            (LOG_DIRECTORY, self.node_logs),
        ):
            if path == prefix or path.startswith(f"{prefix}/"):
                return str(directory) + path.removeprefix(prefix)
        return path

    def live(self) -> dict[str, Path]:
        """The directories that the kubelet fills or watches, by their paths on the node.

        A user's mount of a parent, such as /var/log, must not hide them.
        """
        paths = [f"{KUBELET_DIRECTORY}/{name}" for name in KEPT if name != "seccomp"]
        paths += [f"{LOG_DIRECTORY}/pods", f"{LOG_DIRECTORY}/containers"]
        return {path: Path(self.own(path)) for path in paths}

    def told(self, path: str) -> str:
        """Maps a path below this directory to the path that agents in pods see; "" stays ""."""
        return path and KUBELET_DIRECTORY + path.removeprefix(str(self.root))

    @property
    def node_logs(self) -> Path:
        """What agents see as /var/log. Its `pods` is the mount point for `logs`."""
        return self.root / "var-log"

    @property
    def log_links(self) -> Path:
        return self.node_logs / "containers"

    def log_link(self, pod: Obj, container: str, container_id: str) -> Path:
        meta = pod["metadata"]
        name = f"{meta['name']}_{meta['namespace']}_{container}-{container_id}.log"
        return self.log_links / name

    @property
    def plugins(self) -> Path:
        return self.root / "plugins"

    @property
    def plugin_sockets(self) -> Path:
        return self.root / "plugins_registry"

    @property
    def pods(self) -> Path:
        return self.root / "pods"

    @property
    def logs(self) -> Path:
        return self.root / "logs"

    def pod(self, uid: str) -> Path:
        return self.pods / uid

    def volumes(self, uid: str) -> Path:
        return self.pod(uid) / "volumes"

    def etc(self, uid: str) -> Path:
        return self.pod(uid) / "etc"

    def termination(self, uid: str, container: str, attempt: int) -> Path:
        return self.pod(uid) / "containers" / container / str(attempt)

    def joint_restarts(self, uid: str) -> Path:
        return self.pod(uid) / "lives.json"

    def pod_logs(self, namespace: str, name: str, uid: str) -> Path:
        room = NAME_MAX - len(f"{namespace}__{uid}")  # a pod's name may have 253 characters
        return self.logs / f"{namespace}_{name[:room]}_{uid}"

    def log(self, pod: Obj, container: str, attempt: int) -> Path:
        meta = pod["metadata"]
        directory = self.pod_logs(meta["namespace"], meta["name"], meta["uid"])
        return directory / container / f"{attempt}.log"
