"""The node's device plugins, DRA drivers and CSI drivers, opened together."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack
from pathlib import Path

import attrs
import trio

from k8slite.api.meta import Obj
from k8slite.client.api import Api
from k8slite.kubelet.config import KubeletConfig
from k8slite.kubelet.context import Claims, Devices, NoClaims, NoDevices, NoStorage, Storage
from k8slite.kubelet.runtime.interface import Features

Callback = Callable[[], None]


@attrs.frozen
class NodePlugins:
    """A node's device, DRA and CSI plugins. The defaults describe a node without any."""

    devices: Devices = attrs.field(factory=NoDevices)
    claims: Claims = attrs.field(factory=NoClaims)
    storage: Storage = attrs.field(factory=NoStorage)
    volumes_in_use: Callable[[], Sequence[str]] = tuple
    subscribe: Callable[[Callback, Callback], None] = lambda devices, claims: None
    """Sets what to call when devices of device plugins change, and when those of claims do."""


async def open_node_plugins(
    stack: AsyncExitStack,
    nursery: trio.Nursery,
    api: Api,
    config: KubeletConfig,
    features: Features,
    pods: Callable[[], list[Obj]],
) -> NodePlugins:
    """Accept plugins while the stack and the nursery are open, if the node can have any."""
    if not (config.device_plugins and features.real_processes):
        return NodePlugins()
    # Imported late: they need gRPC, which fake nodes do without.
    from k8slite.kubelet.devices.manager import open_device_manager
    from k8slite.kubelet.devices.nvidia import Gpus
    from k8slite.kubelet.devices.pod_resources import PodResources
    from k8slite.kubelet.drivers import open_drivers

    root = Path(config.root_dir)
    gpus = Gpus(config.gpu_root, features.mounts) if config.gpu_root else None
    devices = await stack.enter_async_context(
        open_device_manager(root / "device-plugins", config.cdi_directories, gpus)
    )
    claims, volumes = await open_drivers(api, config, nursery)
    await nursery.start(PodResources(pods, devices.ledger, claims).run, root)

    def subscribe(devices_changed: Callback, claims_changed: Callback) -> None:
        devices.changed, claims.devices.changed = devices_changed, claims_changed

    return NodePlugins(devices, claims, volumes, volumes.in_use, subscribe)
