"""Plugins that are disabled by default (`--enable-admission-plugins`)."""

from __future__ import annotations

from k8slite.api.kinds import NAMESPACES
from k8slite.api.meta import Obj, shown_name
from k8slite.api.selectors import SelectorError, parse_labels
from k8slite.api.status import ApiError, forbidden
from k8slite.api.validation.resources import is_extended
from k8slite.apiserver.request.call import Call

NODE_SELECTOR = "scheduler.alpha.kubernetes.io/node-selector"


async def always_pull(call: Call, new: Obj, old: Obj | None) -> None:
    """Force the pull policy Always, so that even cached images need credentials."""
    if call.info.subresource not in ("", "ephemeralcontainers"):
        return
    for kind in ("initContainers", "containers", "ephemeralContainers"):
        for container in new["spec"].get(kind) or ():
            container["imagePullPolicy"] = "Always"
    for volume in new["spec"].get("volumes") or ():
        if volume.get("image"):
            volume["image"]["pullPolicy"] = "Always"


async def tolerate_devices(call: Call, new: Obj, old: Obj | None) -> None:
    """Let pods that request extended resources tolerate the matching node taints."""
    if call.info.subresource:
        return
    spec = new["spec"]
    wanted = {
        name
        for kind in ("initContainers", "containers")
        for container in spec.get(kind) or ()
        for name in (container.get("resources") or {}).get("requests") or ()
        if is_extended(name)
    }
    tolerations = spec.get("tolerations") or []
    for name in sorted(wanted):
        toleration = {"key": name, "operator": "Exists", "effect": "NoSchedule"}
        if toleration not in tolerations:
            tolerations = spec["tolerations"] = [*tolerations, toleration]


async def selector_of_namespace(call: Call, new: Obj, old: Obj | None) -> None:
    """PodNodeSelector: apply the namespace's node selector. Raises ApiError 403."""
    if old is not None:
        return
    namespace = call.context.watch_cache.cache(NAMESPACES).get("", call.namespace)
    notes = (namespace.parsed()["metadata"].get("annotations") or {}) if namespace else {}
    try:
        selector = parse_labels(notes.get(NODE_SELECTOR, ""))
    except SelectorError as error:
        raise ApiError(500, "InternalError", f"Internal error occurred: {error}") from None
    wanted = {each.key: each.values[0] for each in selector.requirements if len(each.values) == 1}
    own = new["spec"].get("nodeSelector") or {}
    if any(own.get(key, value) != value for key, value in wanted.items()):
        why = "pod node label selector conflicts with its namespace node label selector"
        raise forbidden(call.kind, shown_name(new), why)
    if wanted:
        new["spec"]["nodeSelector"] = {**wanted, **own}


async def no_external_ips(call: Call, new: Obj, old: Obj | None) -> None:
    """DenyServiceExternalIPs: refuse additional external IPs. Raises ApiError 403."""
    more = {*(new["spec"].get("externalIPs") or ())}
    if more - {*((old or {"spec": {}})["spec"].get("externalIPs") or ())}:
        why = "Use of external IPs is denied by admission control"
        raise forbidden(call.kind, shown_name(new), why)
