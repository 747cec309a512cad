"""The actions that a plan consists of (pure values); `execute` carries them out.

A plan is a list of actions in the order in which they must happen. Each action carries the
resourceVersion or uid of the object on which it was planned. If the object has changed, the action
fails with a conflict, and the controller plans again.
"""

from __future__ import annotations

from typing import Any

from attrs import frozen

from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj, name, namespace, resource_version, uid


@frozen
class Create:
    kind: Kind
    obj: Obj


@frozen
class Update:
    """Replace an object or subresource, conditional on the object's resourceVersion."""

    kind: Kind
    obj: Obj
    subresource: str = ""


@frozen
class Patch:
    """A merge patch."""

    kind: Kind
    namespace: str
    name: str
    patch: Any
    subresource: str = ""


@frozen
class Delete:
    """Delete the object with this uid. If it is already gone, that is success."""

    kind: Kind
    namespace: str
    name: str
    uid: str
    grace_period_seconds: int | None = None
    propagation: str | None = None


@frozen
class Note:
    """Record an Event."""

    obj: Obj
    type: str
    reason: str
    message: str


Action = Create | Update | Patch | Delete | Note


def delete(kind: Kind, obj: Obj, **options: Any) -> Delete:
    """Delete exactly this object, not a later one with the same name."""
    return Delete(kind, namespace(obj), name(obj), uid(obj), **options)


def patch_metadata(kind: Kind, obj: Obj, metadata: Obj) -> Patch:
    """Change metadata on condition that the object has not changed since it was planned."""
    held = {"uid": uid(obj), "resourceVersion": resource_version(obj)}
    return Patch(kind, namespace(obj), name(obj), {"metadata": {**held, **metadata}})
