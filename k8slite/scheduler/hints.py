"""Changes in the cluster after which a rejected pod may fit (pure).

A `Change` describes the kind of object, which aspects of it changed, and the object before and
after. A plugin lists the changes that may help a pod it has rejected (`QueueingHint`), optionally
with a function that examines the change. Only then is the pod tried again.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Flag, auto
from typing import TYPE_CHECKING, Final, NamedTuple

from k8slite.api.meta import Obj
from k8slite.scheduler.cache.pod_info import granted

if TYPE_CHECKING:
    from k8slite.scheduler.cache.pod_info import PodInfo

NODE: Final = "Node"
ASSIGNED_POD: Final = "AssignedPod"
UNSCHEDULED_POD: Final = "UnscheduledPod"
VOLUME: Final = "PersistentVolume"
CLAIM: Final = "PersistentVolumeClaim"
CLASS: Final = "StorageClass"
CSI_NODE: Final = "CSINode"
CSI_DRIVER: Final = "CSIDriver"
CAPACITY: Final = "CSIStorageCapacity"
ATTACHMENT: Final = "VolumeAttachment"
RESOURCE_CLAIM: Final = "ResourceClaim"
SLICE: Final = "ResourceSlice"
DEVICE_CLASS: Final = "DeviceClass"


class Action(Flag):
    """Aspects of a change. One change may have several."""

    NONE = 0
    ADD = auto()
    DELETE = auto()
    UPDATE = auto()
    """Any change of an object whose aspects are not distinguished."""
    ALLOCATABLE = auto()
    LABELS = auto()
    TAINTS = auto()
    SCALE_DOWN = auto()
    TOLERATIONS = auto()
    GATES = auto()
    CLAIMS = auto()
    """The names of generated claims were added to the pod's status."""
    ALL = 2**10 - 1


class Change(NamedTuple):
    """One change. `old` is None for a new object, `new` for a deleted one."""

    resource: str
    action: Action
    old: Obj | None = None
    new: Obj | None = None


Hint = Callable[["PodInfo", Change], bool]
"""Could this change make room for this pod?"""


class QueueingHint(NamedTuple):
    """Changes that may help a rejected pod. Without a hint, each of them does."""

    resource: str
    action: Action
    hint: Hint | None = None

    def matches(self, pod: PodInfo, change: Change) -> bool:
        """Return whether this change may help the pod, so that it is worth another try."""
        if self.resource != change.resource or not self.action & change.action:
            return False
        return self.hint is None or self.hint(pod, change)


def becomes(change: Change, holds: Callable[[Obj], bool]) -> bool:
    """Return whether the condition holds for the new object, but not for the old one."""
    if change.new is None or not holds(change.new):
        return False
    return change.old is None or not holds(change.old)


def node_change(old: Obj | None, new: Obj | None) -> Change | None:
    """Return the change of a node, or None if it is irrelevant for all plugins, such as a
    heartbeat.
    """
    if old is None or new is None:
        return Change(NODE, Action.ADD if old is None else Action.DELETE, old, new)
    action = Action.NONE
    if (old.get("status") or {}).get("allocatable") != (new.get("status") or {}).get("allocatable"):
        action |= Action.ALLOCATABLE
    if old["metadata"].get("labels") != new["metadata"].get("labels"):
        action |= Action.LABELS
    before = old.get("spec") or {}
    after = new.get("spec") or {}
    same_taints = (before.get("taints") or []) == (after.get("taints") or [])
    if not same_taints or before.get("unschedulable") != after.get("unschedulable"):
        action |= Action.TAINTS
    return Change(NODE, action, old, new) if action else None


def assigned_change(old: Obj | None, new: Obj | None) -> Change | None:
    """Return the change of a pod that has a node, or None if it is irrelevant for all plugins."""
    if old is None or new is None:
        return Change(ASSIGNED_POD, Action.ADD if old is None else Action.DELETE, old, new)
    action = _pod_action(old, new)
    return Change(ASSIGNED_POD, action, old, new) if action else None


def pod_change(old: Obj, new: Obj) -> Change | None:
    """Return the change of a pod that waits for a node."""
    action = _pod_action(old, new)
    return Change(UNSCHEDULED_POD, action, old, new) if action else None


def object_change(resource: str, old: Obj | None, new: Obj | None) -> Change:
    if old is None or new is None:
        return Change(resource, Action.ADD if old is None else Action.DELETE, old, new)
    return Change(resource, Action.UPDATE, old, new)


def _pod_action(old: Obj, new: Obj) -> Action:
    action = Action.NONE
    if old["metadata"].get("labels") != new["metadata"].get("labels"):
        action |= Action.LABELS
    before, after = old["spec"], new["spec"]
    if before.get("schedulingGates") != after.get("schedulingGates"):
        action |= Action.GATES
    if before.get("tolerations") != after.get("tolerations"):
        action |= Action.TOLERATIONS
    if any(before.get(part) != after.get(part) for part in ("containers", "initContainers")):
        action |= Action.SCALE_DOWN
    if before.get("resources") != after.get("resources") or granted(old) != granted(new):
        action |= Action.SCALE_DOWN
    statuses = "resourceClaimStatuses"
    if (old.get("status") or {}).get(statuses) != (new.get("status") or {}).get(statuses):
        action |= Action.CLAIMS
    if not action and before != after:
        action = Action.UPDATE
    return action
