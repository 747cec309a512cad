"""Removes the condition DisruptionTarget from pods that were not deleted after all.

An eviction first sets the condition, then deletes the pod. If the deletion fails and the pod fails
later, a Job's pod failure policy would wrongly ignore that failure.
"""

from __future__ import annotations

from k8slite.api.kinds import PODS
from k8slite.api.meta import Obj, copy, deleting, format_time, get_condition, key, time_of
from k8slite.client.workqueue import WorkQueue
from k8slite.controllers.actions import Action, Update
from k8slite.controllers.context import Context
from k8slite.controllers.execute import carry_out
from k8slite.controllers.workloads.pods import is_terminal

STALE_SECONDS = 120.0
BY_KUBELET = "TerminationByKubelet"
"""The kubelet sets it before a termination that may take long, so it is not stale."""


def is_marked(pod: Obj) -> bool:
    mark = get_condition(pod, "DisruptionTarget") or {}
    by_others = mark.get("status") == "True" and mark.get("reason") != BY_KUBELET
    return by_others and not deleting(pod) and not is_terminal(pod)


def plan(pod: Obj, now: float) -> tuple[list[Action], float | None]:
    """Plan to reset a stale DisruptionTarget condition.

    Returns the actions, and the seconds until the next check if one is needed.
    """
    if not is_marked(pod):
        return [], None
    status = copy(pod["status"])
    mark = get_condition({"status": status}, "DisruptionTarget")
    assert mark is not None
    left = time_of(mark) + STALE_SECONDS - now
    if left > 0:
        return [], left
    for told in ("reason", "message"):
        mark.pop(told, None)
    mark.update(status="False", lastTransitionTime=format_time(now))
    return [Update(PODS, {**pod, "status": status}, "status")], None


async def run_stale_disruptions(context: Context) -> None:
    """Reset stale DisruptionTarget conditions until cancelled."""
    queue: WorkQueue[str] = WorkQueue()
    recorder = context.recorder("controllermanager")
    pods = context.informer(PODS)

    def on_pod(old: Obj | None, new: Obj | None) -> None:
        if new is not None and is_marked(new):
            queue.add(key(new))

    async def reconcile(where: str) -> float | None:
        pod = pods.get(where)
        if pod is None:
            return None
        actions, again = plan(pod, context.host.now())
        await carry_out(context.api, recorder, actions)
        return again

    await pods.add_handler_stepwise(on_pod)
    await pods.wait_synced()
    await context.run_workers("stale_pod_disruption", queue, reconcile, object_of=pods.get)
