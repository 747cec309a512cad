"""Writes to a pod's status why it is not scheduled, and its nominated node."""

from __future__ import annotations

from k8slite.api.kinds import PODS
from k8slite.api.meta import (
    Obj,
    format_time,
    get_condition,
    name,
    observed,
    resource_version,
    uid,
)
from k8slite.api.status import CONFLICT, ignoring
from k8slite.client.api import Api
from k8slite.scheduler.cache.pod_info import PodInfo
from raftkv.base.host import Host

ATTEMPTS = 5


def refusal(pod: Obj, message: str, reason: str, nominated: str | None, now: str) -> Obj | None:
    """Return the change of the status (pure), or None if nothing changes.

    `nominated` is the nominated node, "" for none, None to keep it.
    """
    status = pod.get("status") or {}
    old = get_condition(pod, "PodScheduled") or {}
    was_refused = old.get("status") == "False"
    nominates = nominated is not None and nominated != (status.get("nominatedNodeName") or "")
    told = (old.get("message"), old.get("reason")) == (message, reason)
    if was_refused and told and not nominates:
        return None
    condition = {
        "type": "PodScheduled",
        **observed(pod),
        "status": "False",
        "reason": reason,
        "message": message,
        "lastProbeTime": None,
        "lastTransitionTime": old.get("lastTransitionTime") if was_refused else now,
    }
    others = [c for c in status.get("conditions") or () if c["type"] != "PodScheduled"]
    changed: Obj = {"conditions": [*others, condition]}
    if nominates:
        changed["nominatedNodeName"] = nominated or None
    return changed


async def write_refusal(
    api: Api, host: Host, info: PodInfo, message: str, reason: str, nominated: str | None
) -> None:
    """Write the status unless the pod has got a node meanwhile. Raises REQUEST_ERRORS."""
    pod = info.pod
    for _ in range(ATTEMPTS):
        status = refusal(pod, message, reason, nominated, format_time(host.now()))
        if status is None:
            return
        held = {"uid": info.uid, "resourceVersion": resource_version(pod)}
        patch = {"metadata": held, "status": status}
        with ignoring(CONFLICT):
            await api.patch(PODS, name(pod), info.namespace, patch, subresource="status")
            return
        pod = await api.get(PODS, name(pod), info.namespace)
        if uid(pod) != info.uid or pod["spec"].get("nodeName"):
            return
