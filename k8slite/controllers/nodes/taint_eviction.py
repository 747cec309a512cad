"""Taint eviction: deletes pods that do not tolerate a NoExecute taint of their node.

`plan` is pure. `tolerationSeconds` counts from when the taint was added, so a change of leader does
not restart it, or from when the pod was bound, if that was later. Taints without `timeAdded`, such
as those of kubectl, count from when they were first seen. Pods are deleted gracefully. On a dead
node they stay Terminating until the node returns or is deleted, since their containers may still
run.
"""

from __future__ import annotations

from collections.abc import Sequence

from k8slite.api.helpers.taints import tolerates
from k8slite.api.kinds import NODES, PODS
from k8slite.api.meta import (
    Obj,
    copy,
    deleting,
    disruption_target,
    format_micro_time,
    format_time,
    get_condition,
    key,
    name,
    namespace,
    parse_time,
    set_condition,
    time_of,
)
from k8slite.client.workqueue import WorkQueue
from k8slite.controllers.actions import Action, Note, Update, delete
from k8slite.controllers.context import Context
from k8slite.controllers.execute import carry_out
from k8slite.controllers.workloads.pods import is_terminal, node_index

NEVER = float("inf")


def evicting(taints: Sequence[Obj], before: Sequence[Obj], now: float) -> list[Obj]:
    """Return the NoExecute taints of a node, each with a time.

    `before` gives the previous result.
    """
    seen = {(t["key"], t.get("value")): t["timeAdded"] for t in before}
    stamp = format_micro_time(now)
    return [
        t if t.get("timeAdded") else {**t, "timeAdded": seen.get((t["key"], t.get("value")), stamp)}
        for t in taints
        if t["effect"] == "NoExecute"
    ]


def eviction_time(
    tolerations: Sequence[Obj], taints: Sequence[Obj], now: float, placed: float = 0.0
) -> float:
    """Return when the pod must be evicted (wall clock), or infinity for never.

    `taints` come from `evicting`. If several tolerations match a taint, the first one applies.
    `placed` is when the pod was bound.
    """
    due = NEVER
    for one in taints:
        first = next((t for t in tolerations if tolerates(t, one)), None)
        if first is None:
            return now
        if "tolerationSeconds" in first:
            since = max(placed, parse_time(one["timeAdded"]))
            due = min(due, since + max(0, first["tolerationSeconds"]))
    return due


def plan(pod: Obj, taints: Sequence[Obj], now: float) -> tuple[list[Action], float | None]:
    """Return the actions for a pod on a node with these taints, or after how many seconds to check
    again.
    """
    if not taints or deleting(pod) or is_terminal(pod):
        return [], None
    placed = time_of(get_condition(pod, "PodScheduled") or {})
    due = eviction_time(pod["spec"].get("tolerations") or [], taints, now, placed)
    if due == NEVER:
        return [], None
    if due > now:
        return [], due - now
    status = copy(pod.get("status") or {})
    why = "Taint manager: deleting due to NoExecute taint"
    condition = disruption_target(pod, "DeletionByTaintManager", why)
    actions: list[Action] = []
    if set_condition(status, condition, format_time(now)):
        actions.append(Update(PODS, {**pod, "status": status}, "status"))
    message = f"Marking for deletion Pod {namespace(pod)}/{name(pod)}"
    actions.append(Note(pod, "Normal", "TaintManagerEviction", message))
    actions.append(delete(PODS, pod))
    return actions, None


async def run_taint_eviction_controller(context: Context) -> None:
    """Evict pods that do not tolerate their node's NoExecute taints, until cancelled."""
    queue: WorkQueue[str] = WorkQueue()
    recorder = context.recorder("taint-eviction-controller")
    nodes = context.informer(NODES)
    pods = context.informer(PODS, node=node_index)
    tainted: dict[str, list[Obj]] = {}
    condemned: dict[str, Obj] = {}
    """Pods with a pending eviction, unless they or their node change."""

    def on_node(old: Obj | None, new: Obj | None) -> None:
        before = ((old or {}).get("spec") or {}).get("taints")
        after = ((new or {}).get("spec") or {}).get("taints")
        node = new or old
        if before != after and node is not None:
            known = tainted.pop(name(node), [])
            found = evicting(after or (), known, context.host.now())
            if found:
                tainted[name(node)] = found
            for pod in pods.by_index("node", name(node)):
                queue.add(key(pod))

    def on_pod(old: Obj | None, new: Obj | None) -> None:
        pod = new or old
        assert pod is not None
        if pod["spec"].get("nodeName") in tainted or key(pod) in condemned:
            queue.add(key(pod))

    async def reconcile(where: str) -> float | None:
        pod = pods.get(where)
        actions: list[Action] = []
        again = None
        if pod is not None:
            taints = tainted.get(pod["spec"].get("nodeName") or "", ())
            actions, again = plan(pod, taints, context.host.now())
        spared = condemned.pop(where, None)
        if pod is not None and again is not None:
            condemned[where] = pod
        elif spared is not None and not actions:
            message = f"Cancelling deletion of Pod {where}"
            recorder.event(spared, "Normal", "TaintManagerEviction", message)
        await carry_out(context.api, recorder, actions)
        return again

    nodes.add_handler(on_node)
    pods.add_handler(on_pod)
    await nodes.wait_synced()
    await pods.wait_synced()
    await context.run_workers("taint-eviction", queue, reconcile, object_of=pods.get)
