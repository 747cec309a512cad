"""The TaintNodesByCondition admission plugin."""

from __future__ import annotations

from k8slite.api.helpers.taints import NOT_READY
from k8slite.api.meta import Obj
from k8slite.apiserver.request.call import Call


async def taint_new_node(call: Call, new: Obj, old: Obj | None) -> None:
    """Taint a new node, so that it gets no pods until a controller sees that it is ready."""
    if old is None:
        taints = new["spec"].setdefault("taints", [])
        if not any((t.get("key"), t.get("effect")) == (NOT_READY, "NoSchedule") for t in taints):
            taints.append({"key": NOT_READY, "effect": "NoSchedule"})
