"""The interface between a kubelet and the host of its node."""

from __future__ import annotations

from pathlib import Path
from typing import Protocol

from k8slite.kubelet.host.kernel_settings import Change


class NodeHost(Protocol):
    """A host that has booted. `kubelet.cleanup` shuts it down, and the next kubelet boots it."""

    def machine_id(self) -> str: ...

    def boot_id(self) -> str:
        """Return an ID that changes whenever the node boots. Raises OSError."""
        ...

    def pid_namespace(self) -> str:
        """Return the path of the namespace that `hostPID` pods join, or "" for the machine's."""
        ...

    def resolve(self, path: str) -> str:
        """Return where the kubelet finds a path of the node. Raises OSError."""
        ...

    def follow(self, found: Path) -> Path:
        """Follow the links below a result of `resolve`, as the node would. Raises OSError."""
        ...

    def has_own_resolver(self) -> bool:
        """Return whether /etc/resolv.conf was made for the node's network, not the machine's."""
        ...

    def advice_for(self, path: str) -> str:
        """Say how to share a path that the node lacks and the machine has, or else return "".

        Raises OSError.
        """
        ...

    def confinement(self) -> str:
        """Return the file by which the runtime confines containers, or "" if it does not."""
        ...

    def sync_with_machine(self) -> list[Change]:
        """Update what the node copies from the machine, and return the settings that pods wrote.

        Raises OSError.
        """
        ...

    def warning_for(self, path: str) -> str:
        """Return a warning for a pod that mounts this path writable, or "" if that is harmless."""
        ...
