"""Namespaces: their deletion has two phases."""

from __future__ import annotations

from k8slite.api.meta import Obj
from k8slite.api.status import ApiError, forbidden
from k8slite.apiserver.request.call import Call
from k8slite.apiserver.strategies.strategy import Strategy

_IMMORTAL = frozenset(("default", "kube-system", "kube-public"))


class NamespaceStrategy(Strategy):
    """The strategy for Namespaces, which are removed only once spec.finalizers is empty too."""

    def is_finished(self, obj: Obj) -> bool:
        return not (obj.get("spec") or {}).get("finalizers")

    def check_delete(self, call: Call, obj: Obj) -> ApiError | None:
        name = obj["metadata"]["name"]
        if name in _IMMORTAL:
            return forbidden(call.kind, name, "this namespace may not be deleted")
        return None

    def mark_deleted(self, obj: Obj) -> None:
        obj["status"] = {**(obj.get("status") or {}), "phase": "Terminating"}
