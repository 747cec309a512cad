"""Opens the `cri` runtime: with an existing CRI socket, or with a containerd for the node."""

from __future__ import annotations

import logging
import os
from collections.abc import AsyncGenerator, Sequence
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

from k8slite.kubelet.images.puller import Puller
from k8slite.kubelet.images.store import ImageStore
from k8slite.kubelet.images.uses import Uses
from k8slite.kubelet.runtime.cri.client import CriClient
from k8slite.kubelet.runtime.cri.containerd import Containerd, export_image, import_image
from k8slite.kubelet.runtime.cri.external import record_socket
from k8slite.kubelet.runtime.cri.handlers import parse_handler
from k8slite.kubelet.runtime.cri.images import CriImages
from k8slite.kubelet.runtime.cri.runtime import CriRuntime
from k8slite.kubelet.runtime.interface import RuntimeFailure
from k8slite.kubelet.runtime.local.images import Images
from raftkv.base.grpc.channel import open_channel, unix
from raftkv.base.host import Host
from raftkv.base.nursery import open_background

log = logging.getLogger(__name__)


@asynccontextmanager
async def open_cri_runtime(
    root_dir: str | Path,
    host: Host,
    images: ImageStore,
    *,
    endpoint: str = "",
    registry_command: Sequence[str] = (),
    netns: str = "",
    handlers: Sequence[str] = (),
    confinement: str = "",
) -> AsyncGenerator[CriRuntime]:
    """Open the `cri` runtime, with all its running containers. Needs root.

    `endpoint` is a socket such as `unix:///run/containerd/containerd.sock`, or "" to start a
    containerd in ROOT_DIR. `netns` is the path of the node's network namespace; "" if it has none.
    `handlers` has values of --runtime-handlers for that containerd, and `confinement` is from
    `NodeHost.confinement`. An existing runtime cannot be confined.
    Raises RuntimeFailure if the runtime does not respond or does not support CRI.
    """
    root = Path(os.path.abspath(root_dir))  # noqa: ASYNC240
    (root / "runtime" / "sandboxes").mkdir(parents=True, exist_ok=True)
    added = [parse_handler(text) for text in handlers]
    own = None
    if not endpoint:
        outside = tuple(registry_command)
        own = Containerd(root, outside, netns, handlers=added, confinement=confinement)
    socket = endpoint.removeprefix("unix://") if own is None else own.socket
    if own is None:
        record_socket(root, socket)

    async def revive() -> None:
        if own is not None:
            try:
                await own.ensure()
            except (RuntimeFailure, OSError) as error:
                log.error("cannot restart containerd: %s", error)

    try:
        if own is not None:
            await own.ensure()
        async with open_channel(unix(socket)) as channel, open_background() as nursery:
            client = CriClient(socket, channel, revive)
            uses = Uses(images.directory / "used", root.name)
            volumes = Images(images, Puller(images, nursery, registry_command), uses)
            calls = CriImages(
                client,
                volumes,
                partial(import_image, socket, temporary=images.temporary),
                partial(export_image, socket),
                registries=own.registries if own else None,
            )
            runtime = CriRuntime(root, host, client, calls, volumes, own)
            await runtime.learn_name()
            calls.is_containerd = runtime.name == "containerd"
            nursery.start_soon(runtime.watch)
            yield runtime
    finally:
        if own is not None:  # after the tasks that may restart it
            own.leave()
