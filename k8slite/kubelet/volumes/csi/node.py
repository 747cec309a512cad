"""Registers the node's CSI drivers in its CSINode.

A driver reports its ID for the node, the maximum number of volumes, and the node's topology. The
scheduler uses these.
"""

from __future__ import annotations

import logging
from typing import Any, Final

import attrs
import trio

from k8slite.api.kinds import KIND, NODES
from k8slite.api.meta import Obj
from k8slite.api.status import NOT_FOUND, ApiError
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.kubelet.plugins.registry import Plugin
from k8slite.kubelet.runtime.interface import ConfigFailure
from k8slite.kubelet.volumes.csi.volumes import CSI_PLUGIN, CsiVolumes

log = logging.getLogger(__name__)

CSI_NODES: Final = KIND["csinodes.storage.k8s.io"]
RETRY_SECONDS: Final = 2.0


def check_driver(plugin: Plugin) -> str:
    """Return why the driver cannot be registered, or "" if it can. Pure."""
    if any(version.startswith("1.") for version in plugin.versions):
        return ""
    return f"none of the CSI versions {list(plugin.versions)} are supported"


def with_driver(drivers: list[Obj], name: str, driver: Obj | None) -> list[Obj]:
    """Return the node's drivers with the entry of that name replaced, or removed if None. Pure."""
    others = [each for each in drivers if each["name"] != name]
    return others if driver is None else [*others, driver]


@attrs.frozen
class CsiNode:
    volumes: CsiVolumes

    async def driver_changed(self, name: str) -> None:
        """Update the CSINode after a driver was added or removed. Retries until the next change."""
        while True:
            plugin = self.volumes.registry.find(CSI_PLUGIN, name)
            try:
                await self._tell(name, None if plugin is None else await self._ask(plugin))
                return
            except (ConfigFailure, *REQUEST_ERRORS) as error:
                log.warning("CSINode not updated yet driver=%s: %s", name, error)
            await trio.sleep(RETRY_SECONDS)

    async def _ask(self, plugin: Plugin) -> Obj:
        info: Any = await self.volumes.ask(plugin, "NodeGetInfo")
        segments = dict(info.accessible_topology.segments)
        driver: Obj = {
            "name": plugin.name,
            "nodeID": info.node_id,
            "topologyKeys": sorted(segments),
        }
        if info.max_volumes_per_node:
            driver["allocatable"] = {"count": info.max_volumes_per_node}
        if segments:
            patch = {"metadata": {"labels": segments}}
            await self.volumes.api.patch(NODES, self.volumes.node, None, patch)
        return driver

    async def _tell(self, name: str, driver: Obj | None) -> None:
        api, node = self.volumes.api, self.volumes.node
        try:
            found = await api.get(CSI_NODES, node)
        except ApiError as error:
            if error.code != NOT_FOUND:
                raise
            own = await api.get(NODES, node)
            owner = {
                "apiVersion": "v1",
                "kind": "Node",
                "name": node,
                "uid": own["metadata"]["uid"],
            }
            made = {
                "apiVersion": "storage.k8s.io/v1",
                "kind": "CSINode",
                "metadata": {"name": node, "ownerReferences": [owner]},
                "spec": {"drivers": with_driver([], name, driver)},
            }
            await api.create(CSI_NODES, made)
            return
        drivers = with_driver(found["spec"].get("drivers") or [], name, driver)
        if drivers != found["spec"].get("drivers"):
            await api.update(CSI_NODES, {**found, "spec": {"drivers": drivers}})
