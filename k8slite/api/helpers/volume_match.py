"""Matches volumes with claims (pure): class, size, access modes, labels, and reservations."""

from __future__ import annotations

from collections.abc import Iterable

from k8slite.api import meta
from k8slite.api.kinds import PERSISTENT_VOLUME_CLAIMS
from k8slite.api.meta import Obj, deleting, labels, name, namespace, uid
from k8slite.api.selectors import from_object
from k8slite.api.values import quantity

OLD_CLASS = "volume.beta.kubernetes.io/storage-class"
ATTRIBUTES = "volumeAttributesClassName"
ATTACHED_TO = "k8slite.io/attached-to"
"""If a built-in volume has this annotation, only pods on the node that it names may start."""
IS_DEFAULT = "storageclass.kubernetes.io/is-default-class"


def local_unique_name(volume_name: str) -> str:
    """Return the name under which a node lists a built-in volume in `volumesInUse`."""
    return f"kubernetes.io/local-volume/{volume_name}"


def class_of(obj: Obj) -> str:
    """Return the storage class of a claim or volume, or "" for none."""
    old: str | None = meta.annotations(obj).get(OLD_CLASS)
    found: str = old if old is not None else obj["spec"].get("storageClassName") or ""
    return found


def names_class(claim: Obj) -> bool:
    """Return whether the claim specifies a class, or explicitly none."""
    return claim["spec"].get("storageClassName") is not None or OLD_CLASS in meta.annotations(claim)


def default_class(classes: Iterable[Obj]) -> str:
    """Return the newest class marked as default, or ""."""
    marked = [each for each in classes if meta.annotations(each).get(IS_DEFAULT) == "true"]
    newest = max((each["metadata"].get("creationTimestamp", "") for each in marked), default="")
    same = [each for each in marked if each["metadata"].get("creationTimestamp", "") == newest]
    return min(map(name, same), default="")


def requested(claim: Obj) -> str:
    amount: str = ((claim["spec"].get("resources") or {}).get("requests") or {}).get("storage", "0")
    return amount


def capacity(volume: Obj) -> str:
    amount: str = (volume["spec"].get("capacity") or {}).get("storage", "0")
    return amount


def claim_reference(claim: Obj) -> Obj:
    return {
        "kind": PERSISTENT_VOLUME_CLAIMS.kind,
        "apiVersion": "v1",
        "namespace": namespace(claim),
        "name": name(claim),
        "uid": uid(claim),
        "resourceVersion": meta.resource_version(claim),
    }


def is_for(volume: Obj, claim: Obj) -> bool:
    """Return whether the volume is bound to this claim, or reserved for its name."""
    reference = volume["spec"].get("claimRef") or {}
    same = (reference.get("namespace"), reference.get("name")) == (namespace(claim), name(claim))
    return same and reference.get("uid") in (None, "", uid(claim))


def why_not(volume: Obj, claim: Obj, *, any_class: bool = False) -> str:
    """Return why the volume does not match the claim, even if it were free, or "" if it matches."""
    spec, asked = volume["spec"], claim["spec"]
    if deleting(volume):
        return f'the volume is marked for deletion "{name(volume)}"'
    if quantity.parse(capacity(volume)) < quantity.parse(requested(claim)):
        return "requested PV is too small"
    if class_of(volume) != class_of(claim) and not any_class:
        return "storageClassName does not match"
    if (spec.get(ATTRIBUTES) or "") != (asked.get(ATTRIBUTES) or ""):
        return "volumeAttributesClassName does not match"
    if spec.get("volumeMode", "Filesystem") != asked.get("volumeMode", "Filesystem"):
        return "incompatible volumeMode"
    if not set(asked.get("accessModes") or ()) <= set(spec.get("accessModes") or ()):
        return "incompatible accessMode"
    return ""


def best_volume(claim: Obj, volumes: Iterable[Obj], *, prebound_only: bool = False) -> Obj | None:
    """Return the volume reserved for the claim, of any class, or else the smallest free match."""
    wanted = claim["spec"].get("selector")
    selector = from_object(wanted) if wanted else None
    found: Obj | None = None
    for volume in volumes:
        if volume["spec"].get("claimRef"):
            if is_for(volume, claim) and (
                volume["spec"]["claimRef"].get("uid") or not why_not(volume, claim, any_class=True)
            ):
                return volume
            continue
        phase = (volume.get("status") or {}).get("phase")
        if prebound_only or phase not in (None, "Pending", "Available"):
            continue
        if why_not(volume, claim):
            continue
        if selector is not None and not selector.matches(labels(volume)):
            continue
        if found is None or _rank(volume) < _rank(found):
            found = volume
    return found


def _rank(volume: Obj) -> tuple[object, ...]:
    return quantity.parse(capacity(volume)), name(volume)
