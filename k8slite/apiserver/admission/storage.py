"""Storage: protection while it is in use, the default class of claims, and their expansion."""

from __future__ import annotations

from decimal import Decimal

from k8slite.api.helpers.volume_match import default_class, names_class
from k8slite.api.kinds import STORAGE_CLASSES
from k8slite.api.meta import Obj
from k8slite.api.status import forbidden
from k8slite.api.values.quantity import parse
from k8slite.apiserver.request.call import Call

PROTECTION = {
    "persistentvolumeclaims": "kubernetes.io/pvc-protection",
    "persistentvolumes": "kubernetes.io/pv-protection",
    "volumeattributesclasses.storage.k8s.io": "kubernetes.io/vac-protection",
}


async def protect(call: Call, new: Obj, old: Obj | None) -> None:
    """Add a finalizer, which a controller removes when the storage is no longer used."""
    finalizer = PROTECTION[call.kind.resource]
    if old is None and finalizer not in new["metadata"].setdefault("finalizers", []):
        new["metadata"]["finalizers"].append(finalizer)


async def default_storage_class(call: Call, new: Obj, old: Obj | None) -> None:
    """Assign the newest default class to a claim without a class."""
    new.setdefault("spec", {})
    if old is not None or names_class(new):
        return
    classes = call.context.watch_cache.cache(STORAGE_CLASSES).entries.values()
    found = default_class(entry.parsed() for entry in classes)
    if found:
        new["spec"]["storageClassName"] = found


async def growing_claim(call: Call, new: Obj, old: Obj | None) -> None:
    """Refuse expansion unless the claim is bound and its class allows it. Raises ApiError 403."""
    if old is None or call.info.subresource or _size(new) <= _size(old):
        return
    name = new["metadata"]["name"]
    if (old.get("status") or {}).get("phase") != "Bound":
        raise forbidden(call.kind, name, "Only bound persistent volume claims can be expanded")
    class_ = new["spec"].get("storageClassName")
    entry = call.context.watch_cache.cache(STORAGE_CLASSES).get("", class_) if class_ else None
    if entry is None or not entry.parsed().get("allowVolumeExpansion"):
        why = (
            "only dynamically provisioned pvc can be resized and the storageclass that "
            "provisions the pvc must support resize"
        )
        raise forbidden(call.kind, name, why)


def _size(claim: Obj) -> Decimal:
    requests = (claim["spec"].get("resources") or {}).get("requests") or {}
    return parse(requests.get("storage", "0"))
