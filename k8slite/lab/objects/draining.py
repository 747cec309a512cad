"""Drains a node like `kubectl drain`, and makes it schedulable again however that ends."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Callable, Collection, Sequence
from typing import Final

import trio

from k8slite.api import meta
from k8slite.api.kinds import NODES, PODS
from k8slite.api.selectors import from_object
from k8slite.api.status import NOT_FOUND, ignoring
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.lab.objects.replacement import BUDGET_SECONDS, try_to_evict
from k8slite.lab.objects.stalls import StallDetector, Stalled
from k8slite.lab.objects.states import why_unschedulable
from k8slite.lab.objects.templates import startup_seconds, templates_in
from k8slite.lab.targets.pods import PodInfo

POLL_SECONDS: Final = 0.5
RESTORE_SECONDS: Final = 60.0
STARTUP_SECONDS: Final = 90.0
"""How long a replacement gets to satisfy a budget, beyond the time that its probes allow."""


def is_drained(pod: PodInfo) -> bool:
    """Whether a drain evicts this pod. It spares DaemonSet pods, mirror pods and bare pods."""
    return pod.is_active and controller_of(pod).get("kind") not in (None, "DaemonSet", "Node")


async def drain(pods: Sequence[PodInfo], client: Client, gone: Callable[[PodInfo], None]) -> None:
    """Cordon the node of these pods, evict them, uncordon it, and wait for their replacements.

    If a replacement can run only on that node, no replacement is awaited, since the others may
    need it. The caller limits the time. Raises Stalled and the errors of requests.
    """
    owners = {controller_of(pod)["uid"] for pod in pods}
    async with _cordoned(pods[0].node, client):
        related = await _empty_node(pods, client, gone)
    while any(map(_is_moving, related)) and not _stranded(related):
        await trio.sleep(POLL_SECONDS)
        related = await _owned_by(owners, client)


async def drain_in_turn(
    pods: Sequence[PodInfo], client: Client, gone: Callable[[PodInfo], None]
) -> None:
    """Drain the nodes of these pods like a node upgrade, and then wait for the replacements.

    The next node follows as soon as the evicted pods are gone. Replacements are not evicted, so
    the result does not depend on where they land. Raises Stalled and the errors of requests.
    """
    owners = {controller_of(pod)["uid"] for pod in pods}
    detector = StallDetector(client)
    for node in sorted({pod.node for pod in pods}):
        doomed = {pod.uid for pod in pods if pod.node == node}
        async with _cordoned(node, client):
            while True:
                related = await _owned_by(owners, client)
                if not (left := [pod for pod in related if pod.uid in doomed]):
                    break
                kept = await _evict([pod for pod in left if pod.is_active], client, gone)
                refusal = f"{kept[0].name} may not be evicted" if kept else ""
                if why := await detector.why_stalled(related, owners, refusal):
                    raise Stalled(f"the drain of {node} cannot finish: {why}")
                await trio.sleep(POLL_SECONDS)
    calm_rounds = 0
    while calm_rounds < 2:  # a StatefulSet creates a replacement only when the old pod is gone
        await trio.sleep(POLL_SECONDS)
        related = await _owned_by(owners, client)
        if why := await detector.why_stalled(related):
            raise Stalled(f"the drained pods cannot come back: {why}")
        is_calm = all(meta.condition_is(pod.obj, "Ready") for pod in related)
        calm_rounds = calm_rounds + 1 if is_calm else 0


def unprotected(pods: Sequence[PodInfo], budgets: Sequence[meta.Obj]) -> list[PodInfo]:
    """Return the pods of the workloads that the budgets let a drain evict completely.

    The cluster's own add-ons are left out, since the user's manifests cannot protect them.
    """

    def keeps_one(budget: meta.Obj, replicas: Sequence[PodInfo]) -> bool:
        selector = from_object(budget["spec"].get("selector"))
        near = (pod for pod in replicas if pod.namespace == meta.namespace(budget))
        selected = sum(selector.matches(pod.labels) for pod in near)
        return bool(selected > budget.get("status", {}).get("disruptionsAllowed", 0))

    workloads: dict[str, list[PodInfo]] = {}
    for pod in pods:
        if pod.namespace != "kube-system":
            workloads.setdefault(controller_of(pod)["uid"], []).append(pod)
    return [
        pod
        for replicas in workloads.values()
        if not any(keeps_one(budget, replicas) for budget in budgets)
        for pod in replicas
    ]


async def evict_at_once(
    pods: Sequence[PodInfo], delay: float, client: Client, gone: Callable[[PodInfo], None]
) -> None:
    """Evict pods, and keep all nodes cordoned until `delay` seconds after the pods are gone.

    A replacement that starts quickly would otherwise hide the outage that a slow image pull or a
    new node causes. Raises the errors of requests.
    """
    owners = {controller_of(pod)["uid"] for pod in pods}
    grace = max(pod.obj["spec"].get("terminationGracePeriodSeconds", 30) for pod in pods)
    async with contextlib.AsyncExitStack() as stack:
        for node in (await client.list(NODES)).items:
            await stack.enter_async_context(_cordoned(meta.name(node), client))
        await trio.sleep(POLL_SECONDS)  # for the scheduler to see that
        kept = await _evict(pods, client, gone)
        evicted = {pod.uid for pod in pods if pod not in kept}
        with trio.move_on_after(grace):  # a finalizer may need one of the replacements
            while any(pod.uid in evicted for pod in await _owned_by(owners, client)):
                await trio.sleep(POLL_SECONDS)
        await trio.sleep(delay)


async def _owned_by(owners: Collection[str], client: Client) -> list[PodInfo]:
    listed = PodInfo.of((await client.list(PODS)).items)
    owned = (pod for pod in listed if controller_of(pod).get("uid") in owners)
    return [pod for pod in owned if meta.deleting(pod.obj) or not pod.has_ended]


async def _evict(
    pods: Sequence[PodInfo], client: Client, gone: Callable[[PodInfo], None]
) -> list[PodInfo]:
    """Try to evict each pod once, and return the pods that a budget has kept."""
    kept = []
    for pod in pods:
        with ignoring(NOT_FOUND):
            if await try_to_evict(pod, client):
                gone(pod)
            else:
                kept.append(pod)
    return kept


async def _empty_node(
    pods: Sequence[PodInfo], client: Client, gone: Callable[[PodInfo], None]
) -> list[PodInfo]:
    """Evict the pods, and return their owners' pods once the scheduler has dealt with all."""
    owners = {controller_of(pod)["uid"] for pod in pods}
    doomed = {pod.uid for pod in pods}
    startup = STARTUP_SECONDS + startup_seconds(templates_in(_manifests(pods)))
    changed = progressed = trio.current_time()
    calm_rounds = 0
    while True:
        related = await _owned_by(owners, client)
        left = [pod for pod in related if pod.uid in doomed and pod.is_active]
        has_evicted = await _evict(left, client, gone) != left
        is_changing = has_evicted or any(map(_is_changing_nodes, related))
        now = trio.current_time()
        changed = now if is_changing else changed
        stranded = _stranded(related)
        # A starting pod may satisfy a budget, unless it needs a pod that waits for this node.
        may_start = not stranded or now < changed + startup
        if is_changing or (may_start and any(map(_is_moving, related))):
            progressed = now
        elif left and now > progressed + BUDGET_SECONDS:
            why = f"{left[0].name} may not be evicted"
            if stranded:
                why += f", and {stranded[0].name} can run on no other node"
            raise Stalled(f"the drain of {left[0].node} cannot finish: {why}")
        calm_rounds = 0 if left or is_changing else calm_rounds + 1
        if calm_rounds == 2:  # a StatefulSet creates a replacement only when the old pod is gone
            return related
        await trio.sleep(POLL_SECONDS)


def _manifests(pods: Sequence[PodInfo]) -> list[meta.Obj]:
    return [{**pod.obj, "apiVersion": "v1", "kind": "Pod"} for pod in pods]


def _stranded(pods: Sequence[PodInfo]) -> list[PodInfo]:
    return [pod for pod in pods if why_unschedulable(pod.obj)]


def _is_changing_nodes(pod: PodInfo) -> bool:
    """Whether a pod is terminating, or the scheduler has yet to look at it."""
    return bool(meta.deleting(pod.obj)) or not (pod.node or why_unschedulable(pod.obj))


def _is_moving(pod: PodInfo) -> bool:
    """Whether a pod is terminating, or is starting with a chance to become ready."""
    is_settled = meta.condition_is(pod.obj, "Ready") or why_unschedulable(pod.obj)
    return bool(meta.deleting(pod.obj)) or not is_settled


@contextlib.asynccontextmanager
async def _cordoned(node: str, client: Client) -> AsyncIterator[None]:
    was_cordoned = (await client.get(NODES, node))["spec"].get("unschedulable")
    try:
        await client.patch(NODES, node, None, {"spec": {"unschedulable": True}})
        yield
    finally:
        if not was_cordoned:
            await restore_nodes([node], {"spec": {"unschedulable": None}}, client)


async def restore_nodes(nodes: Sequence[str], patch: meta.Obj, client: Client) -> None:
    """Patch nodes, even if the caller is cancelled or the API is down for a while."""
    with trio.move_on_after(RESTORE_SECONDS, shield=True):
        while True:
            with contextlib.suppress(*REQUEST_ERRORS):
                for node in nodes:
                    with ignoring(NOT_FOUND):
                        await client.patch(NODES, node, None, patch)
                return
            await trio.sleep(POLL_SECONDS)


def controller_of(pod: PodInfo) -> meta.Obj:
    owners = pod.obj["metadata"].get("ownerReferences") or ()
    return next((each for each in owners if each.get("controller")), {})
