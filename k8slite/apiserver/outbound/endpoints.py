"""Finds the endpoints of a Service, and the nodes through which pods can be reached."""

from __future__ import annotations

import ipaddress
from typing import Any, NamedTuple

from k8slite.api.kinds import ENDPOINT_SLICES
from k8slite.api.meta import Obj, labels
from k8slite.apiserver.watching.watch_cache import WatchCache
from raftkv.base.host import Address

_SERVICE = "kubernetes.io/service-name"


class PodOnNode(NamedTuple):
    """A pod and its node."""

    node: str
    namespace: str
    name: str


class Endpoint(NamedTuple):
    """An address. `pod` is set if the pod's network may not be reachable from this machine."""

    address: Address
    pod: PodOnNode | None = None


def ready_endpoints(
    watch_cache: WatchCache, namespace: str, service: str, port_name: str
) -> list[Endpoint]:
    """Return all ready endpoints of a Service's port."""
    slices = slices_of(watch_cache, namespace, service)
    return [found for slice_ in slices for found in _endpoints(slice_, namespace, port_name)]


def slices_of(watch_cache: WatchCache, namespace: str, service: str) -> list[Obj]:
    """Return a Service's EndpointSlices."""
    nearby = (each.parsed() for each in watch_cache.cache(ENDPOINT_SLICES).select(f"{namespace}/"))
    return [slice_ for slice_ in nearby if labels(slice_).get(_SERVICE) == service]


def _endpoints(slice_: Obj, namespace: str, port_name: str) -> list[Endpoint]:
    port: Any = next(
        (p.get("port") for p in slice_.get("ports") or () if (p.get("name") or "") == port_name),
        None,
    )
    if port is None:
        return []

    def where(endpoint: Obj) -> PodOnNode:
        target = endpoint.get("targetRef") or {}
        name = target.get("name", "") if target.get("kind") == "Pod" else ""
        return PodOnNode(endpoint.get("nodeName") or "", namespace, name)

    return [
        Endpoint(address, behind_node(address, where(endpoint)))
        for endpoint in slice_.get("endpoints") or ()
        if (endpoint.get("conditions") or {}).get("ready") is not False
        for address in (Address(host, port) for host in endpoint.get("addresses") or ())
    ]


def behind_node(address: Address, where: PodOnNode) -> PodOnNode | None:
    """Return the pod, unless it is reached directly, as pods with loopback addresses are."""
    direct = not (where.node and where.name) or _is_loopback(address.host)
    return None if direct else where


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False
