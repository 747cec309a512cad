"""Drains a node like `kubectl drain`, and makes it schedulable again however that ends."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence
from typing import Final

import trio

from k8slite.api import meta
from k8slite.api.kinds import NODES, PODS
from k8slite.api.status import NOT_FOUND, ignoring
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.lab.objects.replacement import BUDGET_SECONDS, try_to_evict
from k8slite.lab.objects.states import why_unschedulable
from k8slite.lab.targets.pods import PodInfo

POLL_SECONDS: Final = 0.5
UNCORDON_SECONDS: Final = 60.0


class DrainStuck(Exception):
    """Disruption budgets forbid an eviction, and no pod is on its way to change that."""


def is_drained(pod: PodInfo) -> bool:
    """Whether a drain evicts this pod. It spares DaemonSet pods, mirror pods and bare pods."""
    return pod.is_active and _controller(pod).get("kind") not in (None, "DaemonSet", "Node")


async def drain(pods: Sequence[PodInfo], client: Client, gone: Callable[[PodInfo], None]) -> None:
    """Cordon the node of these pods, evict them, and wait for their replacements.

    The caller limits the time. Raises DrainStuck and the errors of requests.
    """
    node = pods[0].node
    was_cordoned = (await client.get(NODES, node))["spec"].get("unschedulable")
    try:
        await client.patch(NODES, node, None, {"spec": {"unschedulable": True}})
        await _evict_all(pods, client, gone)
    finally:
        if not was_cordoned:
            await _uncordon(node, client)


async def _evict_all(
    pods: Sequence[PodInfo], client: Client, gone: Callable[[PodInfo], None]
) -> None:
    owners = {_controller(pod)["uid"] for pod in pods}
    doomed = {pod.uid for pod in pods}
    progressed = trio.current_time()
    calm_rounds = 0
    while calm_rounds < 2:  # a StatefulSet creates a replacement only when the old pod is gone
        listed = PodInfo.of((await client.list(PODS)).items)
        related = [pod for pod in listed if _controller(pod).get("uid") in owners]
        left = [pod for pod in related if pod.uid in doomed and pod.is_active]
        is_moving = any(map(_is_moving, related))
        for pod in left:
            with ignoring(NOT_FOUND):
                if await try_to_evict(pod, client):
                    gone(pod)
                    is_moving = True
        if is_moving:
            progressed = trio.current_time()
        elif left and trio.current_time() > progressed + BUDGET_SECONDS:
            raise DrainStuck(
                f"the drain of {left[0].node} cannot finish: {left[0].name} may not be evicted"
            )
        calm_rounds = 0 if left or is_moving else calm_rounds + 1
        await trio.sleep(POLL_SECONDS)


def _is_moving(pod: PodInfo) -> bool:
    """Whether a pod is terminating, or is starting with a chance to become ready."""
    is_settled = pod.has_ended or meta.condition_is(pod.obj, "Ready") or why_unschedulable(pod.obj)
    return bool(meta.deleting(pod.obj)) or not is_settled


async def _uncordon(node: str, client: Client) -> None:
    with trio.move_on_after(UNCORDON_SECONDS, shield=True):
        while True:
            with contextlib.suppress(*REQUEST_ERRORS):
                with ignoring(NOT_FOUND):
                    await client.patch(NODES, node, None, {"spec": {"unschedulable": None}})
                return
            await trio.sleep(POLL_SECONDS)


def _controller(pod: PodInfo) -> meta.Obj:
    owners = pod.obj["metadata"].get("ownerReferences") or ()
    return next((each for each in owners if each.get("controller")), {})
