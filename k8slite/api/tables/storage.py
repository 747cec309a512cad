"""Table rows for the kinds of storage.k8s.io and resource.k8s.io."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from k8slite.api.meta import Obj
from k8slite.api.tables.core import NONE, UNSET, created


def _name_of_class(o: Obj, *domains: str) -> str:
    notes = o["metadata"].get("annotations") or {}
    name = str(o["metadata"]["name"])
    default = any(notes.get(f"{domain}/is-default-class") == "true" for domain in domains)
    return f"{name} (default)" if default else name


def _storage_class(o: Obj, now: float) -> list[Any]:
    return [
        _name_of_class(o, "storageclass.kubernetes.io", "storageclass.beta.kubernetes.io"),
        o.get("provisioner", ""),
        o.get("reclaimPolicy", "Delete"),
        o.get("volumeBindingMode", "Immediate"),
        o.get("allowVolumeExpansion", False),
        created(o, now),
    ]


def _csi_driver(o: Obj, now: float) -> list[Any]:
    spec = o.get("spec") or {}
    tokens = [t.get("audience", "") for t in spec.get("tokenRequests") or ()]
    return [
        o["metadata"]["name"],
        spec.get("attachRequired", True),
        spec.get("podInfoOnMount", False),
        spec.get("storageCapacity", False),
        ",".join(tokens) or UNSET,
        spec.get("requiresRepublish", False),
        ",".join(spec.get("volumeLifecycleModes") or ()) or NONE,
        created(o, now),
    ]


def _csi_node(o: Obj, now: float) -> list[Any]:
    drivers = (o.get("spec") or {}).get("drivers") or ()
    return [o["metadata"]["name"], len(drivers), created(o, now)]


def _volume_attachment(o: Obj, now: float) -> list[Any]:
    spec = o.get("spec") or {}
    return [
        o["metadata"]["name"],
        spec.get("attacher", ""),
        (spec.get("source") or {}).get("persistentVolumeName") or "",
        spec.get("nodeName", ""),
        (o.get("status") or {}).get("attached", False),
        created(o, now),
    ]


def _attributes_class(o: Obj, now: float) -> list[Any]:
    name = _name_of_class(o, "volumeattributesclass.alpha.kubernetes.io")
    return [name, o.get("driverName", ""), created(o, now)]


def _resource_claim(o: Obj, now: float) -> list[Any]:
    status = o.get("status") or {}
    states: list[str] = []
    if o["metadata"].get("deletionTimestamp"):
        states.append("deleted")
    if not status.get("allocation"):
        states = states or ["pending"]
    else:
        states.append("allocated")
        if status.get("reservedFor"):
            states.append("reserved")
    return [o["metadata"]["name"], ",".join(states), created(o, now)]


def _resource_slice(o: Obj, now: float) -> list[Any]:
    spec = o.get("spec") or {}
    pool = (spec.get("pool") or {}).get("name", "")
    node = spec.get("nodeName") or ""
    driver = spec.get("driver", "")
    return [o["metadata"]["name"], node, driver, pool, created(o, now)]


CELLS: dict[str, Callable[[Obj, float], list[Any]]] = {
    "storageclasses.storage.k8s.io": _storage_class,
    "csidrivers.storage.k8s.io": _csi_driver,
    "csinodes.storage.k8s.io": _csi_node,
    "volumeattachments.storage.k8s.io": _volume_attachment,
    "volumeattributesclasses.storage.k8s.io": _attributes_class,
    "resourceclaims.resource.k8s.io": _resource_claim,
    "resourceslices.resource.k8s.io": _resource_slice,
}
