"""Connections to kubelets."""

from __future__ import annotations

from urllib.parse import quote

import trio

from k8slite.api.kinds import NODES
from k8slite.api.status import ApiError, not_found
from k8slite.apiserver.outbound.connection import Backend
from k8slite.apiserver.outbound.endpoints import PodOnNode
from k8slite.apiserver.watching.watch_cache import WatchCache
from raftkv.base.host import Address

KUBELET_PORT = 10250
REASON_BYTES_MAX = 1024


def address_of_kubelet(watch_cache: WatchCache, node: str) -> Address:
    """Return the address of a node's kubelet. Raises ApiError 404 or 500."""
    entry = watch_cache.cache(NODES).get("", node)
    if entry is None:
        raise not_found(NODES, node)
    status = entry.parsed().get("status") or {}
    # The first address of each type is used; a second one belongs to the other IP family.
    found = {a.get("type"): a.get("address") for a in reversed(status.get("addresses") or ())}
    host = found.get("InternalIP") or found.get("ExternalIP") or found.get("Hostname")
    if not host:
        raise ApiError(500, "InternalError", f"Internal error occurred: no address of node {node}")
    endpoint = (status.get("daemonEndpoints") or {}).get("kubeletEndpoint") or {}
    return Address(host, endpoint.get("Port") or KUBELET_PORT)


async def forward_to_pod(
    kubelet: Backend, pod: PodOnNode, address: Address, *, inside: bool = False
) -> None:
    """Turn a connection to a kubelet into one to a port of a pod on its node.

    If `inside` is true, connect from the pod's own network. Raises an error in BROKEN.
    """
    path = f"/podDial/{quote(pod.namespace)}/{quote(pod.name)}?port={address.port}"
    if inside:
        path += "&inside=true"
    headers = [(b"Host", b"kubelet"), (b"Connection", b"Upgrade"), (b"Upgrade", b"tcp")]
    await kubelet.request("GET", path, headers)
    if kubelet.status != 101:
        text = (await kubelet.read_rest(REASON_BYTES_MAX)).decode("utf-8", "replace").strip()
        raise trio.BrokenResourceError(text)
