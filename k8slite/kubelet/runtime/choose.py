"""Opens a container runtime by name."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

from k8slite.kubelet.images.puller import Way
from k8slite.kubelet.images.store import ImageStore
from k8slite.kubelet.runtime.absent import open_absent_runtime
from k8slite.kubelet.runtime.fake import open_fake_runtime
from k8slite.kubelet.runtime.interface import Runtime
from k8slite.kubelet.runtime.local.oci.backend import open_oci_runtime
from k8slite.kubelet.runtime.local.process import open_process_runtime
from raftkv.base.host import Host

RUNTIMES = ("oci", "cri", "process", "fake", "none")


@asynccontextmanager
async def open_runtime(
    name: str,
    root_dir: str | Path,
    host: Host,
    images: ImageStore,
    registry_way: Way = (),
    *,
    endpoint: str = "",
    netns: str = "",
    handlers: Sequence[str] = (),
    confinement: str = "",
    refusal: str = "this node runs no pods",
) -> AsyncGenerator[Runtime]:
    """Open the runtime with that name (see RUNTIMES).

    `registry_way` is a command prefix that enters the network with access to registries, if it is a
    different one. See `open_cri_runtime` for `endpoint`, `netns`, `handlers` and `confinement`.
    `refusal` is what the runtime "none" tells each pod.

    Raises RuntimeFailure if it is not available here, ValueError for an unknown name.
    """
    if name == "oci":
        async with open_oci_runtime(
            root_dir, host, images, registry_way=registry_way, confinement=confinement
        ) as oci:
            yield oci
    elif name == "cri":
        from k8slite.kubelet.runtime.cri.opening import open_cri_runtime  # with gRPC: 60 ms

        async with open_cri_runtime(
            root_dir,
            host,
            images,
            endpoint=endpoint,
            registry_command=() if callable(registry_way) else registry_way,
            netns=netns,
            handlers=handlers,
            confinement=confinement,
        ) as cri:
            yield cri
    elif name == "process":
        async with open_process_runtime(
            root_dir, host, images, registry_way=registry_way
        ) as process:
            yield process
    elif name == "fake":
        async with open_fake_runtime(host) as fake:
            yield fake
    elif name == "none":
        async with open_absent_runtime(host, refusal) as absent:
            yield absent
    else:
        raise ValueError(f"{name!r} is not a runtime; there are {', '.join(RUNTIMES)}")
