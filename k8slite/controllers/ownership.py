"""Adopts and releases objects by selector and controller reference (pure)."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from k8slite.api.kinds import Kind
from k8slite.api.meta import (
    Obj,
    controller_of,
    deleting,
    labels,
    make_key,
    namespace,
    owner_reference,
    owner_references,
    uid,
)
from k8slite.api.selectors import LabelSelector, from_object
from k8slite.controllers.actions import Patch, patch_metadata


class Claims(NamedTuple):
    """An owner's objects, split into those it owns, should adopt, and should release."""

    owned: list[Obj]
    adopt: list[Obj]
    release: list[Obj]


def claim(owner: Obj, selector: LabelSelector, objects: Iterable[Obj]) -> Claims:
    """Decide which objects in the owner's namespace to keep, adopt or release.

    Objects with another controller are ignored. Matching orphans are adopted, unless the orphan or
    the owner is terminating.
    """
    claims = Claims([], [], [])
    for obj in objects:
        reference = controller_of(obj)
        matches = selector.matches(labels(obj))
        if reference is not None:
            if reference["uid"] == uid(owner):
                if matches or deleting(owner):
                    claims.owned.append(obj)
                else:
                    claims.release.append(obj)
        elif matches and not deleting(owner) and not deleting(obj):
            claims.adopt.append(obj)
    return claims


def adoption(
    kind: Kind, owner_kind: Kind, owner: Obj, obj: Obj, finalizer: str | None = None
) -> Patch:
    """Make the owner the object's controller, and add its finalizer, if any."""
    changes: Obj = {"ownerReferences": [*owner_references(obj), owner_reference(owner_kind, owner)]}
    there = obj["metadata"].get("finalizers") or []
    if finalizer is not None and finalizer not in there:
        changes["finalizers"] = [*there, finalizer]
    return patch_metadata(kind, obj, changes)


def release(kind: Kind, owner: Obj, obj: Obj, finalizer: str | None = None) -> Patch:
    """Remove the owner's reference and its finalizer from the object."""
    rest = [r for r in owner_references(obj) if r["uid"] != uid(owner)]
    changes: Obj = {"ownerReferences": rest or None}
    there = obj["metadata"].get("finalizers") or []
    if finalizer in there:
        changes["finalizers"] = [each for each in there if each != finalizer] or None
    return patch_metadata(kind, obj, changes)


def controller_key(obj: Obj, kind: Kind) -> str | None:
    """Return the key of the object's controller, if it has this kind."""
    reference = controller_of(obj)
    if reference is None or reference["kind"] != kind.kind:
        return None
    if reference["apiVersion"].rpartition("/")[0] != kind.group:
        return None
    return make_key(namespace(obj), reference["name"])


def is_orphan(obj: Obj) -> bool:
    return controller_of(obj) is None


def controller_name_index(obj: Obj) -> list[str]:
    """Index objects by their controller's kind and key, which outlast the controller."""
    reference = controller_of(obj)
    return [f"{reference['kind']}/{namespace(obj)}/{reference['name']}"] if reference else []


def controller_uid_index(obj: Obj) -> list[str]:
    """Index objects by their controller's uid; orphans by their namespace, as "orphan/NS"."""
    reference = controller_of(obj)
    return [reference["uid"]] if reference else [f"orphan/{namespace(obj)}"]


def spec_selector(obj: Obj) -> LabelSelector:
    """Return the label selector in an object's spec, as a Deployment has it."""
    return from_object(obj["spec"].get("selector"))
