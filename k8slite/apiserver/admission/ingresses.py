"""DefaultIngressClass: the default class of Ingresses."""

from __future__ import annotations

from k8slite.api.kinds import INGRESS_CLASSES
from k8slite.api.meta import Obj, shown_name
from k8slite.api.status import forbidden
from k8slite.apiserver.request.call import Call

_DEFAULT = "ingressclass.kubernetes.io/is-default-class"
_OLD_CLASS = "kubernetes.io/ingress.class"


async def default_ingress_class(call: Call, new: Obj, old: Obj | None) -> None:
    """Set the default class if none is given. Raises ApiError 403 if there are two."""
    spec = new.setdefault("spec", {})
    metadata = new["metadata"]
    if old is not None or spec.get("ingressClassName") is not None:
        return
    if _OLD_CLASS in (metadata.get("annotations") or {}):
        return
    found = [
        entry.name
        for entry in call.context.watch_cache.cache(INGRESS_CLASSES).entries.values()
        if (entry.parsed()["metadata"].get("annotations") or {}).get(_DEFAULT) == "true"
    ]
    if len(found) > 1:
        why = f"{len(found)} default IngressClasses were found, only 1 allowed"
        raise forbidden(call.kind, shown_name(new), f"Internal error occurred: {why}")
    if found:
        spec["ingressClassName"] = found[0]
