"""Pod garbage collection.

Deletes finished pods beyond a limit (evicted ones first, then the oldest), pods on nodes that do
not exist, terminating pods that were never scheduled, and terminating pods on unready nodes that
are marked out of service.
"""

from __future__ import annotations

import logging
from collections.abc import Container, Sequence

import trio

from k8slite.api.kinds import NODES, PODS
from k8slite.api.meta import (
    Obj,
    condition_is,
    copy,
    deleting,
    disruption_target,
    format_time,
    name,
    set_condition,
)
from k8slite.api.status import NOT_FOUND, ApiError
from k8slite.client.concurrency import for_each
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.controllers.actions import Action, Update, delete
from k8slite.controllers.context import Context
from k8slite.controllers.execute import carry_out
from k8slite.controllers.workloads.pods import is_terminal

log = logging.getLogger(__name__)

OUT_OF_SERVICE = "node.kubernetes.io/out-of-service"
NAME = "pod-garbage-collector"
REQUESTS_MAX = 8
"""The most concurrent requests, which leaves connections for the leader's Lease."""


def plan(
    pods: Sequence[Obj],
    gone_nodes: Container[str],
    out_of_service: Container[str],
    terminated_max: int,
    now: float,
) -> list[list[Action]]:
    """Return the pods to delete, with a list of actions for each (pure).

    `gone_nodes` holds names of nodes that certainly do not exist.
    """
    garbage = _garbage(pods, gone_nodes, out_of_service, terminated_max)
    return [_remove(pod, why, now) for pod, why in garbage]


def _garbage(
    pods: Sequence[Obj],
    gone_nodes: Container[str],
    out_of_service: Container[str],
    terminated_max: int,
) -> list[tuple[Obj, str | None]]:
    """Return the pods to delete, each with the message of its DisruptionTarget condition."""
    found: list[tuple[Obj, str | None]] = []
    finished = [p for p in pods if is_terminal(p) and not deleting(p)]
    surplus = len(finished) - terminated_max
    if surplus > 0:
        finished.sort(key=_rank)
        found += [(pod, None) for pod in finished[:surplus]]
    for pod in pods:
        node = pod["spec"].get("nodeName")
        if node and node in gone_nodes:
            found.append((pod, "PodGC: node no longer exists"))
        elif deleting(pod) and (not node or node in out_of_service):
            found.append((pod, None))
    return found


def _rank(pod: Obj) -> tuple[bool, str, str]:
    evicted = (pod.get("status") or {}).get("reason") == "Evicted"
    return not evicted, pod["metadata"].get("creationTimestamp") or "", name(pod)


def _remove(pod: Obj, why: str | None, now: float) -> list[Action]:
    """Set the phase Failed, then delete the pod without waiting for a kubelet."""
    actions: list[Action] = []
    if not is_terminal(pod):
        status = copy(pod.get("status") or {})
        status["phase"] = "Failed"
        if why:
            condition = disruption_target(pod, "DeletionByPodGC", why)
            set_condition(status, condition, format_time(now))
        actions.append(Update(PODS, {**pod, "status": status}, "status"))
    actions.append(delete(PODS, pod, grace_period_seconds=0))
    return actions


async def run_pod_gc_controller(context: Context) -> None:
    """Garbage-collect pods until cancelled."""
    recorder = context.recorder(NAME)
    nodes = context.informer(NODES)
    pods = context.informer(PODS)
    missing_since: dict[str, float] = {}

    async def collect(garbage: tuple[Obj, str | None]) -> None:
        pod, why = garbage
        with context.errors.contained(NAME, pod):
            try:
                await carry_out(context.api, recorder, _remove(pod, why, context.host.now()))
            except REQUEST_ERRORS as error:
                log.info("pod not collected error=%s", error)  # retried in the next round

    await nodes.wait_synced()
    await pods.wait_synced()
    while True:
        with context.errors.contained(NAME):
            gone = await _gone_nodes(context, missing_since)
            out = {name(node) for node in nodes.list() if _is_out_of_service(node)}
            limit = context.timings.terminated_pods_max
            await for_each(_garbage(pods.list(), gone, out, limit), collect, REQUESTS_MAX)
        await trio.sleep(context.timings.pod_gc_period)


async def _gone_nodes(context: Context, missing_since: dict[str, float]) -> set[str]:
    """Return the names of nodes that have pods but do not exist, after a waiting period.

    A pod may be seen before its node, so the API server is asked before a node counts as deleted.
    """
    now = trio.current_time()
    nodes = context.informer(NODES)
    bound = {
        pod["spec"]["nodeName"]: None
        for pod in context.informer(PODS).list()
        if pod["spec"].get("nodeName")
    }
    missing = {node: None for node in bound if nodes.get(node) is None}
    for node in [*missing_since]:
        if node not in missing:
            del missing_since[node]
    gone: set[str] = set()

    async def confirm(node: str) -> None:
        since = missing_since.setdefault(node, now)
        if now - since < context.timings.pod_gc_quarantine:
            return
        try:
            await context.api.get(NODES, node)
        except ApiError as error:
            if error.code == NOT_FOUND:
                gone.add(node)
        except REQUEST_ERRORS as error:
            log.info("node=%s error=%s", node, error)

    await for_each([*missing], confirm, REQUESTS_MAX)
    return gone


def _is_out_of_service(node: Obj) -> bool:
    taints = (node.get("spec") or {}).get("taints") or ()
    return not condition_is(node, "Ready") and any(t["key"] == OUT_OF_SERVICE for t in taints)
