"""The PodResources API: the devices of each container, for monitoring agents.

https://kubernetes.io/docs/concepts/extend-kubernetes/compute-storage-net/device-plugins/#monitoring-device-plugin-resources

Served on a Unix socket of the node, /var/lib/kubelet/pod-resources/kubelet.sock, which is protected
by its file permissions only. gRPC modules are imported with the first client.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import attrs
import trio

from k8slite.api.meta import Obj, uid
from k8slite.kubelet.devices.claims import ClaimManager
from k8slite.kubelet.devices.ledger import Ledger
from k8slite.kubelet.devices.manager import listen_in
from k8slite.kubelet.runtime.interface import ConfigFailure

log = logging.getLogger(__name__)

DIRECTORY: Final = "pod-resources"
_SERVICE: Final = "/v1.PodResourcesLister/"
_MESSAGES: Final = """
Empty:
Node: ID=1 int64
Topology: nodes=1 Node*
Devices: resource_name=1 string, device_ids=2 string*, topology=3 Topology
CDIDevice: name=1 string
ClaimResource: cdi_devices=1 CDIDevice*, driver_name=2 string, pool_name=3 string, \
device_name=4 string
Claim: claim_name=2 string, claim_namespace=3 string, claim_resources=4 ClaimResource*
Container: name=1 string, devices=2 Devices*, cpu_ids=3 int64*, dynamic_resources=5 Claim*
Pod: name=1 string, namespace=2 string, containers=3 Container*
Pods: pod_resources=1 Pod*
OnePod: pod_resources=1 Pod
Wanted: pod_name=1 string, pod_namespace=2 string
Allocatable: devices=1 Devices*, cpu_ids=2 int64*
"""


@attrs.frozen
class PodResources:
    """Serves the kubelet's PodResources API. `pods` returns all pods on the node."""

    pods: Callable[[], Sequence[Obj]]
    ledger: Ledger
    claims: ClaimManager

    async def run(
        self, root: Path, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
    ) -> None:
        """Serve below the kubelet's directory. Runs until cancelled. Raises OSError."""
        async with listen_in(root / DIRECTORY) as (_, listener):
            task_status.started()
            await trio.serve_listeners(self.serve, [listener])

    async def serve(self, stream: trio.abc.Stream) -> None:
        """Serve one client."""
        from raftkv.base.grpc.schema import load_messages
        from raftkv.base.grpc.server import Handler, serve_connection
        from raftkv.base.grpc.status import GrpcError, Status

        messages: Mapping[str, Any] = load_messages("v1", _MESSAGES)

        async def list_(_: Any) -> Any:
            return messages["Pods"](pod_resources=[*map(self._pod, self._active())])

        async def get(request: Any) -> Any:
            wanted = request.pod_namespace, request.pod_name
            for pod in self._active():
                if (pod["metadata"]["namespace"], pod["metadata"]["name"]) == wanted:
                    return messages["OnePod"](pod_resources=self._pod(pod))
            text = f"pod {wanted[1]} in namespace {wanted[0]} not found"
            raise GrpcError(Status.UNKNOWN, text)

        async def allocatable(_: Any) -> Any:
            return messages["Allocatable"](devices=_devices(self.ledger.healthy()))

        handlers = {
            f"{_SERVICE}List": Handler(messages["Empty"], list_),
            f"{_SERVICE}Get": Handler(messages["Wanted"], get),
            f"{_SERVICE}GetAllocatableResources": Handler(messages["Empty"], allocatable),
        }
        try:
            async with stream:
                await serve_connection(stream, handlers)
        except GrpcError as error:
            log.info("a client of the pod resources API disconnected: %s", error)

    def _active(self) -> Iterator[Obj]:
        for pod in self.pods():
            if (pod.get("status") or {}).get("phase") not in ("Succeeded", "Failed"):
                yield pod

    def _pod(self, pod: Obj) -> Obj:
        """Return the pod as fields of the message."""
        meta, spec = pod["metadata"], pod["spec"]
        sidecars = [c for c in spec.get("initContainers") or () if c.get("restartPolicy")]
        return {
            "name": meta["name"],
            "namespace": meta["namespace"],
            "containers": [self._container(pod, c) for c in (*sidecars, *spec["containers"])],
        }

    def _container(self, pod: Obj, container: Obj) -> Obj:
        claims: dict[tuple[str, str], list[Obj]] = {}
        try:
            for claim, driver, share in self.claims.used(pod, container):
                device = {
                    "cdi_devices": [{"name": name} for name in share.cdi],
                    "driver_name": driver,
                    "pool_name": share.pool,
                    "device_name": share.device,
                }
                claims.setdefault((claim.namespace, claim.name), []).append(device)
        except ConfigFailure:
            pass  # its claims do not exist yet
        return {
            "name": container["name"],
            "devices": _devices(self.ledger.all_held(uid(pod), container["name"])),
            "dynamic_resources": [
                {"claim_name": name, "claim_namespace": space, "claim_resources": devices}
                for (space, name), devices in claims.items()
            ],
        }


def _devices(held: Mapping[str, Sequence[str]]) -> list[Obj]:
    return [{"resource_name": name, "device_ids": [*ids]} for name, ids in held.items() if ids]
