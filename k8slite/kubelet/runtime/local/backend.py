"""The interface between `ShimRuntime` and its `process` and `oci` backends."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final, Protocol

import attrs

from k8slite.kubelet.images.store import StoredImage
from k8slite.kubelet.runtime.interface import (
    ContainerConfig,
    ContainerStatus,
    Features,
    Resources,
    SandboxConfig,
    Usage,
)
from k8slite.kubelet.runtime.local.execute import Exec

NO_LIMITS: Final = "CPU and memory limits are not enforced"


class Backend(Protocol):
    """Implements one kind of container. Its methods run in a thread and may access files."""

    name: str
    version: str
    features: Features
    sandbox_processes: bool

    def sandbox(self, directory: Path, config: SandboxConfig) -> dict[str, Any]:
        """Return the contents of `shim.json` for the sandbox, if it has a process."""
        ...

    def container(
        self, directory: Path, config: ContainerConfig, sandbox: SandboxView, image: StoredImage
    ) -> dict[str, Any]:
        """Return the contents of `shim.json` for the container. Raises RuntimeFailure."""
        ...

    def exec(self, directory: Path, command: tuple[str, ...], *, tty: bool = False) -> Exec: ...

    def unsupported(self, config: ContainerConfig) -> tuple[str, ...]: ...

    def usage(self, containers: Mapping[Path, ContainerStatus]) -> dict[str, Usage]:
        """Return the usage of running containers, by ID. `containers` is keyed by directory."""
        ...

    def update(self, directory: Path, pod_uid: str, resources: Resources) -> None:
        """Change the limits of a running container. Raises RuntimeFailure or OSError."""
        ...

    def update_pod(self, pod_uid: str, resources: Resources) -> None:
        """Change the limits of a pod. Raises RuntimeFailure or OSError."""
        ...

    def forget(self, directory: Path) -> None:
        """Release a container's resources before its directory is removed."""
        ...

    def forget_pod(self, pod_uid: str) -> None:
        """Release a pod's resources before its sandbox directory is removed."""
        ...


@attrs.frozen
class SandboxView:
    """The sandbox properties that backends need. `pid` is 0 if no process holds namespaces."""

    id: str
    config: SandboxConfig
    pid: int
    ip: str
