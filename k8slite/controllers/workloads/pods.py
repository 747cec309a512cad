"""Helpers for pods, shared by controllers (pure)."""

from __future__ import annotations

from collections.abc import Iterable

from k8slite.api.kinds import Kind
from k8slite.api.meta import (
    Obj,
    condition_is,
    copy,
    deleting,
    get_condition,
    name,
    namespace,
    owner_reference,
    parse_time,
)


def phase(pod: Obj) -> str:
    return (pod.get("status") or {}).get("phase") or "Pending"


def is_terminal(pod: Obj) -> bool:
    """Return whether it has finished and will not run again."""
    return phase(pod) in ("Succeeded", "Failed")


def is_active(pod: Obj) -> bool:
    """Return whether it counts as a replica: neither finished nor terminating."""
    return not is_terminal(pod) and not deleting(pod)


def is_ready(pod: Obj) -> bool:
    return condition_is(pod, "Ready")


def available_in(pod: Obj, min_ready_seconds: int, now: float) -> float:
    """Return the seconds until a ready pod is available (0 or less: it is), or infinity if it is
    not ready.
    """
    condition = get_condition(pod, "Ready")
    if condition is None or condition.get("status") != "True":
        return float("inf")
    since = condition.get("lastTransitionTime")
    if not min_ready_seconds or not since:
        return 0.0 if not min_ready_seconds else float(min_ready_seconds)
    return parse_time(since) + min_ready_seconds - now


def kept_status(owner: Obj) -> Obj:
    """Return the conditions in the status, which other components may have written."""
    conditions = (owner.get("status") or {}).get("conditions")
    return {"conditions": conditions} if conditions else {}


def node_index(pod: Obj) -> list[str]:
    """Index pods by node."""
    node = pod["spec"].get("nodeName")
    return [node] if node else []


def pod_from_template(template: Obj, owner_kind: Kind, owner: Obj) -> Obj:
    """Return a new pod from a template, with its owner. The API server completes its name."""
    given = template.get("metadata") or {}
    metadata: Obj = {
        "generateName": f"{name(owner)}-",
        "namespace": namespace(owner),
        "ownerReferences": [owner_reference(owner_kind, owner)],
    }
    for field in ("labels", "annotations", "finalizers"):
        if given.get(field):
            metadata[field] = copy(given[field])
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": metadata,
        "spec": copy(template["spec"]),
    }


def restarts_of(pods: Iterable[Obj]) -> int:
    """Return the container restarts in unfinished pods with restartPolicy OnFailure."""
    return sum(
        container.get("restartCount", 0)
        for pod in pods
        if pod["spec"].get("restartPolicy") == "OnFailure" and not is_terminal(pod)
        for field in ("initContainerStatuses", "containerStatuses")
        for container in (pod.get("status") or {}).get(field) or ()
    )
