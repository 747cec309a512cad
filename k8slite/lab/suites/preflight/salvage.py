"""Rescues the valid references of an invalid workload, so that one run also lists what it needs."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from k8slite.api.meta import Obj
from k8slite.lab.objects.templates import REPLICATED

CONTAINER: Final = {"name": "any", "image": "any"}


def fragments_of(document: Any) -> Iterator[Obj]:
    """Yield a pod spec for each variable and mounted volume, so that each is validated alone."""
    kind = _at(document, "kind")
    spec = _at(document, "spec")
    if kind not in (*REPLICATED, "Job", "Pod") or _at(spec, "replicas") == 0:
        return
    pod = spec if kind == "Pod" else _at(spec, "template", "spec")
    claims = [_at(claim, "metadata", "name") for claim in _items(spec, "volumeClaimTemplates")]
    volumes = [volume for volume in _items(pod, "volumes") if volume.get("name") not in claims]
    for container in (*_items(pod, "initContainers"), *_items(pod, "containers")):
        for field in ("env", "envFrom"):
            for entry in _items(container, field):
                yield {"containers": [{**CONTAINER, field: [entry]}]}
        for mount in _items(container, "volumeMounts"):
            mounted = [volume for volume in volumes if volume.get("name") == mount.get("name")]
            yield {"containers": [{**CONTAINER, "volumeMounts": [mount]}], "volumes": mounted}


def _at(value: Any, *path: str) -> Any:
    for key in path:
        value = value.get(key) if isinstance(value, dict) else None
    return value


def _items(value: Any, key: str) -> list[Obj]:
    items = _at(value, key)
    return [item for item in items if isinstance(item, dict)] if isinstance(items, list) else []
