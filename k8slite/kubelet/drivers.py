"""The node's DRA and CSI drivers, and their objects in the API.

If a DRA driver is gone, its devices cannot be prepared. So its ResourceSlices are deleted after a
delay, and all of the node's when the kubelet starts. Drivers publish them again when they return.
"""

from __future__ import annotations

import logging
from functools import partial
from pathlib import Path
from typing import Final

import attrs
import trio

from k8slite.api.kinds import KIND
from k8slite.api.status import ApiError
from k8slite.client.api import Api
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.kubelet.config import KubeletConfig
from k8slite.kubelet.devices.claims import DRA_PLUGIN, ClaimManager, check_driver
from k8slite.kubelet.devices.health import health_service
from k8slite.kubelet.paths import Paths
from k8slite.kubelet.plugins.registry import PluginRegistry
from k8slite.kubelet.volumes.csi.node import CsiNode
from k8slite.kubelet.volumes.csi.node import check_driver as check_storage_driver
from k8slite.kubelet.volumes.csi.volumes import CSI_PLUGIN, CsiVolumes

log = logging.getLogger(__name__)

RESOURCE_SLICES: Final = KIND["resourceslices.resource.k8s.io"]
AWAY_SECONDS: Final = 30.0
"""Enough time to replace a driver, as in Kubernetes."""
RETRY_SECONDS: Final = 5.0


@attrs.define
class _Slices:
    api: Api
    node: str
    registry: PluginRegistry
    nursery: trio.Nursery

    def changed(self, name: str) -> None:
        if self.registry.find(DRA_PLUGIN, name) is None:
            self.nursery.start_soon(self._remove_later, name)

    async def _remove_later(self, driver: str) -> None:
        await trio.sleep(AWAY_SECONDS)
        if self.registry.find(DRA_PLUGIN, driver) is None:
            await self.remove(f",spec.driver={driver}")

    async def remove(self, which: str = "") -> None:
        """Delete this node's matching ResourceSlices, retrying until that succeeds."""
        while True:
            try:
                fields = f"spec.nodeName={self.node}{which}"
                await self.api.delete_collection(RESOURCE_SLICES, fields=fields)
                return
            except REQUEST_ERRORS as error:
                if isinstance(error, ApiError) and error.code == 404:
                    return  # the API server does not serve them
                log.warning("resource slices are not removed yet: %s", error)
            await trio.sleep(RETRY_SECONDS)


async def open_drivers(
    api: Api, config: KubeletConfig, nursery: trio.Nursery
) -> tuple[ClaimManager, CsiVolumes]:
    """Accept driver registrations while the nursery is open."""
    paths = Paths(Path(config.root_dir))
    kinds = {DRA_PLUGIN: check_driver, CSI_PLUGIN: check_storage_driver}
    registry = PluginRegistry(paths, kinds, resolve=config.host.resolve)
    claims = ClaimManager(api, registry, paths.root, config.cdi_directories)
    await trio.to_thread.run_sync(claims.load)
    volumes = CsiVolumes(api, registry, paths, config.node_name)
    slices = _Slices(api, config.node_name, registry, nursery)
    csi_node = CsiNode(volumes)

    def changed(kind: str, name: str) -> None:
        if kind == DRA_PLUGIN:
            slices.changed(name)
            plugin = registry.find(kind, name)
            if plugin is not None and health_service(plugin):
                follow = partial(claims.devices.follow, plugin)
                nursery.start_soon(follow, lambda: registry.find(kind, name) is plugin)
        else:
            nursery.start_soon(csi_node.driver_changed, name)

    registry.changed = changed
    nursery.start_soon(slices.remove)
    nursery.start_soon(registry.watch)
    return claims, volumes
