"""In-place resize of pods: which changes are applied, and which must wait. Pure.

The spec contains the desired resources; the allocated ones are those that the kubelet has granted.
A change is granted for all containers of the pod together, if the node has enough resources.
Messages are the kubelet's.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

import attrs

from k8slite.api.meta import Obj
from k8slite.kubelet.node.admission import Rejection, out_of_resource
from k8slite.kubelet.pods import containers, init_containers

PENDING: Final = "PodResizePending"
IN_PROGRESS: Final = "PodResizeInProgress"
POD: Final = ""
Allocated = Mapping[str, Obj]
"""Requests and limits by container name; POD is the key of pod-level resources."""


@attrs.frozen
class Resize:
    """The decision about an in-place pod resize.

    `refused` holds the reason (Deferred, Infeasible) and message if nothing changes. `changed`
    gives the containers with changed resources, and whether each must be restarted.
    """

    refused: Rejection | None = None
    changed: Mapping[str, bool] = attrs.field(factory=dict)


def _resizable(pod: Obj) -> list[Obj]:
    return [*containers(pod), *init_containers(pod)]


def _resources(container: Obj) -> Obj:
    """Return the resizable part of a container's resources."""
    given = container.get("resources") or {}
    return {part: dict(given[part]) for part in ("requests", "limits") if given.get(part)}


def first_allocated(pod: Obj) -> dict[str, Obj]:
    """Return the initially allocated resources of a pod: from its status for running containers,
    else from its spec.
    """
    status = pod.get("status") or {}
    told = [*(status.get("containerStatuses") or ()), *(status.get("initContainerStatuses") or ())]
    running = {each["name"]: each for each in told if "running" in (each.get("state") or {})}
    together = {}
    if pod["spec"].get("resources"):
        is_granted = running and status.get("resources")
        together[POD] = _resources(status if is_granted else pod["spec"])
    return together | {
        each["name"]: _resources(running.get(each["name"]) or each)
        if "resources" in running.get(each["name"], {})
        else _resources(each)
        for each in _resizable(pod)
    }


def with_allocated(pod: Obj, allocated: Allocated) -> Obj:
    """Return the pod with its allocated resources."""
    spec = dict(pod["spec"])
    for field in ("containers", "initContainers"):
        if field in spec:
            spec[field] = [
                {**each, "resources": {**(each.get("resources") or {}), **_parts(granted)}}
                if (granted := allocated.get(each["name"])) is not None
                and granted != _resources(each)
                else each
                for each in spec[field]
            ]
    together = allocated.get(POD)
    if together is not None and together != _resources(spec):
        spec["resources"] = {**(spec.get("resources") or {}), **_parts(together)}
    return {**pod, "spec": spec}


def _parts(granted: Obj) -> Obj:
    return {part: granted.get(part, {}) for part in ("requests", "limits")}


def differs(pod: Obj, allocated: Allocated) -> dict[str, Obj]:
    """Return the containers whose desired resources differ from the allocated ones, by name; POD
    for pod-level resources.
    """
    found = {each["name"]: each for each in _resizable(pod) if each["name"] in allocated}
    if POD in allocated or pod["spec"].get("resources"):
        found[POD] = {"resources": pod["spec"].get("resources") or {}}
    return {name: each for name, each in found.items() if _resources(each) != allocated.get(name)}


def plan_resize(
    pod: Obj, allocated: Allocated, others: Iterable[Obj], allocatable: Mapping[str, str]
) -> Resize:
    """Decide whether a pod can be resized in place, given the node's other pods."""
    changed = {
        name: _restarts(each, allocated.get(name) or {})
        for name, each in differs(pod, allocated).items()
    }
    if not changed:
        return Resize()
    never = out_of_resource(pod, (), allocatable)
    if never is not None:
        asked, _, capacity = never.amounts
        text = (
            f"Node didn't have enough capacity: {never.resource}, requested: {asked}, "
            f"capacity: {capacity}"
        )
        return Resize(Rejection("Infeasible", text))
    now = out_of_resource(pod, others, allocatable)
    if now is not None:
        return Resize(Rejection("Deferred", now.message))
    return Resize(None, changed)


def _restarts(container: Obj, allocated: Obj) -> bool:
    """Return whether the change requires a restart according to `resizePolicy`."""
    policies = {
        each["resourceName"]: each["restartPolicy"] for each in container.get("resizePolicy") or ()
    }
    wanted = _resources(container)
    return any(
        policies.get(resource) == "RestartContainer"
        and any(
            (wanted.get(part) or {}).get(resource) != (allocated.get(part) or {}).get(resource)
            for part in ("requests", "limits")
        )
        for resource in ("cpu", "memory")
    )
