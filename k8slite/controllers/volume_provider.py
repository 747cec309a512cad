"""The cloud interface for provisioning and snapshots. See `k8slite.cloud.volumes`."""

from __future__ import annotations

from typing import Final, Protocol

from k8slite.api.meta import Obj

NAME: Final = "k8slite.io/local"
"""The `provisioner` of storage classes and the `driver` of snapshots."""
RETRY_SECONDS: Final = 2.0


class VolumeProvider(Protocol):
    """The volumes of a cloud, by name. A snapshot is a copy that is never mounted.

    Calls are repeated after a crash, so they must be idempotent.
    """

    def source(self, name: str) -> Obj:
        """Return the fields of a PersistentVolume's spec by which a node mounts the volume."""
        ...

    async def create(self, name: str, copy_of: str = "") -> None:
        """Create a volume atomically, unless it already exists. Raises OSError."""
        ...

    async def delete(self, name: str) -> None:
        """Delete a volume if it exists. Raises OSError."""
        ...
