"""The objects that all pod workers of a kubelet share."""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping, Sequence
from pathlib import Path
from typing import Protocol

import attrs

from k8slite.api.meta import Obj
from k8slite.client.api import Api
from k8slite.client.events import EventRecorder
from k8slite.kubelet.config import KubeletConfig
from k8slite.kubelet.devices.grant import Grant
from k8slite.kubelet.inputs.fields import NodeFacts
from k8slite.kubelet.metrics import KubeletMetrics
from k8slite.kubelet.node.allocations import Allocation
from k8slite.kubelet.node.node import Machine
from k8slite.kubelet.paths import Paths
from k8slite.kubelet.pods import containers, ephemeral_containers, find_container, init_containers
from k8slite.kubelet.runtime.interface import ConfigFailure, PodNetwork, Runtime
from k8slite.kubelet.status_manager import StatusManager
from k8slite.kubelet.volumes.attached import AttachedVolumes
from k8slite.kubelet.volumes.csi_source import Source
from raftkv.base.backoff import Backoff
from raftkv.base.host import Host


class Devices(Protocol):
    """Allocates devices of device plugins to containers."""

    async def allocate(self, pod: Obj, container: Obj) -> Grant:
        """Allocate the devices that the container requests. Raises ConfigFailure."""
        ...

    def health(self, pod: Obj, container: Obj) -> list[Obj]:
        """Return the health of the container's devices, for its `allocatedResourcesStatus`."""
        ...

    def counts(self) -> Mapping[str, tuple[int, int]]:
        """Return the total and healthy number of devices, by resource."""
        ...

    def keep_only(self, pods: Container[str]) -> None:
        """Release the devices of all pods whose UIDs are not in `pods`."""
        ...

    def release(self, pod: str) -> None:
        """Release the devices of a completed pod, which may still be in the API."""
        ...


class NoDevices:
    """The `Devices` implementation for nodes without device plugins."""

    async def allocate(self, pod: Obj, container: Obj) -> Grant:
        return Grant()

    def health(self, pod: Obj, container: Obj) -> list[Obj]:
        return []

    def counts(self) -> Mapping[str, tuple[int, int]]:
        return {}

    def keep_only(self, pods: Container[str]) -> None:
        return

    def release(self, pod: str) -> None:
        return


class Storage(Protocol):
    """Mounts CSI volumes."""

    async def mount(self, pod: Obj, source: Source, group: int | None) -> Path:
        """Mount the volume, and return its path.

        `group` is the pod's fsGroup. Raises ConfigFailure, ApiError, ClientError or OSError.
        """
        ...

    async def unmount(self, pod_uid: str) -> None:
        """Unmount a pod's volumes after its containers exit. Raises ConfigFailure or OSError."""
        ...


class NoStorage:
    """The `Storage` implementation for nodes without CSI drivers."""

    async def mount(self, pod: Obj, source: Source, group: int | None) -> Path:
        text = f"driver name {source.driver} not found in the list of registered CSI drivers"
        raise ConfigFailure(f"kubernetes.io/csi: {text}")

    async def unmount(self, pod_uid: str) -> None:
        return


class Claims(Protocol):
    """Prepares ResourceClaims of pods (DRA)."""

    async def prepare(self, pod: Obj) -> None:
        """Prepare a pod's claims before its sandbox exists. Raises ConfigFailure or OSError."""
        ...

    async def grant(self, pod: Obj, container: Obj) -> Grant:
        """Return what a container needs for its claims. Raises ConfigFailure."""
        ...

    def health(self, pod: Obj, container: Obj) -> list[Obj]:
        """Return the health of the container's devices, for its `allocatedResourcesStatus`."""
        ...

    async def unprepare(self, pod_uid: str) -> None:
        """Release a pod's claims after its containers exit. Raises ConfigFailure or OSError."""
        ...

    async def keep_only(self, pods: Container[str]) -> None:
        """Release the claims of all pods whose UIDs are not in `pods`."""
        ...


class NoClaims:
    """The `Claims` implementation for the fake runtime, which needs no devices."""

    async def prepare(self, pod: Obj) -> None:
        return

    async def grant(self, pod: Obj, container: Obj) -> Grant:
        return Grant()

    def health(self, pod: Obj, container: Obj) -> list[Obj]:
        return []

    async def unprepare(self, pod_uid: str) -> None:
        return

    async def keep_only(self, pods: Container[str]) -> None:
        return


@attrs.frozen
class Context:
    config: KubeletConfig
    host: Host
    api: Api
    runtime: Runtime
    network: PodNetwork
    recorder: EventRecorder
    statuses: StatusManager
    services: Callable[[], Sequence[Obj]]
    machine: Machine
    paths: Paths
    backoff: Backoff
    devices: Devices
    claims: Claims
    storage: Storage
    pods: Callable[[], Sequence[Obj]] = tuple
    """The node's pods."""
    metrics: KubeletMetrics = attrs.field(factory=KubeletMetrics)
    allocations: Callable[[], Sequence[Allocation]] = tuple
    attached: AttachedVolumes = attrs.field(kw_only=True)

    @attached.default
    def _load_attached(self) -> AttachedVolumes:
        return AttachedVolumes(self.paths.pods if self.on_disk else None)

    def devices_of(self, pod: Obj) -> dict[str, list[Obj]]:
        """Return the health of the devices, by container name."""
        return {
            each["name"]: [*self.devices.health(pod, each), *self.claims.health(pod, each)]
            for each in containers(pod)
        }

    @property
    def node(self) -> NodeFacts:
        config = self.config
        capacity = dict(self.machine.capacity)
        return NodeFacts(config.node_name, config.node_ips, capacity, config.pod_cidr)

    @property
    def on_disk(self) -> bool:
        """Whether pods have directories on disk; with the fake runtime they have none."""
        return self.runtime.features.real_processes

    @property
    def starts_slowly(self) -> bool:
        """Whether pods wait for the polls of Kubernetes' kubelet. Fake pods set their own delay."""
        return self.config.timings.container_poll > 0 and self.on_disk

    def event(self, pod: Obj, kind: str, reason: str, message: str, container: str = "") -> None:
        """Record an event for the pod or one of its containers."""
        path = ""
        if container and find_container(pod, container) is not None:
            inits = [c["name"] for c in init_containers(pod)]
            field = "initContainers" if container in inits else "containers"
            if container in [c["name"] for c in ephemeral_containers(pod)]:
                field = "ephemeralContainers"
            path = f"spec.{field}{{{container}}}"
        whole = {"apiVersion": "v1", "kind": "Pod", **pod}
        self.recorder.event(whole, kind, reason, message, field_path=path)
