"""Extended resources backed by devices (pure): `example.com/gpu: 2` in a pod without
ResourceClaims.

A DeviceClass specifies the resource name for its devices. If a node itself offers the resource, by
a device plugin, that is used. Otherwise the pod gets a ResourceClaim, with one request for each
container. Init containers share the devices of later ones.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from k8slite.api.kinds import KIND, PODS
from k8slite.api.meta import Obj, make_key, name, namespace, owner_reference, uid
from k8slite.api.values import quantity

RESOURCE_CLAIMS = KIND["resourceclaims.resource.k8s.io"]
CLAIM_OF_RESOURCES = "resource.kubernetes.io/extended-resource-claim"
IMPLICIT = "deviceclass.resource.kubernetes.io/"
"""The prefix of the implicit resource name, which is followed by the name of the class."""
STEM_LENGTH_MAX = 57


def class_by_resource(classes: Iterable[Obj]) -> dict[str, str]:
    """Return the class names by extended resource. If there are several, the youngest one wins."""
    found: dict[str, str] = {}
    by_name = sorted(classes, key=name, reverse=True)
    for each in sorted(by_name, key=lambda c: c["metadata"].get("creationTimestamp") or ""):
        found[IMPLICIT + name(each)] = name(each)
        resource = (each.get("spec") or {}).get("extendedResourceName")
        if resource:
            found[resource] = name(each)
    return found


def claim_name_of(pod: Obj) -> str:
    """Derive the claim's name from the pod, so that it cannot be created twice."""
    digest = hashlib.sha256(uid(pod).encode()).hexdigest()[:5]
    return f"{name(pod)}-extended-resources"[:STEM_LENGTH_MAX] + f"-{digest}"


def claim_key_of(pod: Obj) -> str:
    return make_key(namespace(pod), claim_name_of(pod))


class Part(NamedTuple):
    """The request that provides a resource for one container."""

    container: str
    resource: str
    request: str


def claim_for(pod: Obj, resources: Collection[str], classes: Mapping[str, str]) -> Obj:
    """Return the ResourceClaim for these resources of the pod."""
    requests = [
        {
            "name": own,
            "exactly": {
                "deviceClassName": classes[resource],
                "allocationMode": "ExactCount",
                "count": count,
            },
        }
        for own, (resource, count) in sorted(_requests(pod, resources)[0].items())
    ]
    return {
        "apiVersion": RESOURCE_CLAIMS.api_version,
        "kind": RESOURCE_CLAIMS.kind,
        "metadata": {
            "name": claim_name_of(pod),
            "namespace": namespace(pod),
            "annotations": {CLAIM_OF_RESOURCES: "true"},
            "ownerReferences": [owner_reference(PODS, pod)],
        },
        "spec": {"devices": {"requests": requests}},
    }


def mappings_of(pod: Obj, resources: Collection[str]) -> list[Obj]:
    """Map each container's extended resources to device requests, for the pod's status."""
    return [
        {
            "containerName": part.container,
            "resourceName": part.resource,
            "requestName": part.request,
        }
        for part in _requests(pod, resources)[1]
    ]


def _requests(
    pod: Obj, resources: Collection[str]
) -> tuple[dict[str, tuple[str, int]], list[Part]]:
    """Return (resource, count) by request name, and the containers that use them."""
    early = pod["spec"].get("initContainers") or ()
    containers = [*early, *pod["spec"]["containers"]]
    brief = [c.get("restartPolicy") != "Always" for c in early] + [False] * len(containers)
    found: dict[str, tuple[str, int]] = {}
    parts: list[Part] = []
    for resource in sorted(resources):
        lasting: dict[int, tuple[str, int]] = {}
        for i, container in enumerate(containers):
            wanted = _wanted(container, resource)
            own = _request_name(i, container, resource)
            if wanted and not brief[i]:
                lasting[i] = own, wanted
                found[own] = resource, wanted
                parts.append(Part(container["name"], resource, own))
        more: dict[str, int] = {}
        extra: list[Part] = []
        for i, container in enumerate(early):
            left = _wanted(container, resource) if brief[i] else 0
            for later, (own, count) in lasting.items():
                if left > 0 and later > i:
                    parts.append(Part(container["name"], resource, own))
                    left -= count
            if left > 0:
                more[_request_name(i, container, resource)] = left
                extra.append(Part(container["name"], resource, ""))
        if more:  # they run one after another and share the largest request
            most = max(more, key=lambda own: more[own])
            found[most] = resource, more[most]
            parts += [part._replace(request=most) for part in extra]
    return found, parts


def _wanted(container: Obj, resource: str) -> int:
    requests = (container.get("resources") or {}).get("requests") or {}
    return quantity.value(str(requests.get(resource, "0")))


def _request_name(i: int, container: Obj, resource: str) -> str:
    requests = (container.get("resources") or {}).get("requests") or {}
    position = sorted(requests).index(resource) if resource in requests else 0
    return f"container-{i}-request-{position}"
