"""Chooses the next step to add or remove nodes. Pure.

A node that leaves is cordoned, drained by evictions, stopped, and deleted.
An annotation marks the nodes that were cordoned for this, so that a later run can finish or undo
it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import Final

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.cluster.changes.steps import (
    Cordon,
    DeleteNodes,
    Evict,
    Pod,
    Resize,
    SetNodes,
    Step,
    Uncordon,
    Wait,
)
from k8slite.cluster.changes.view import Node, View
from k8slite.cluster.health.nodes import waits_for_network

DRAINING: Final = "k8slite.io/draining"
"""Marks a node that is being drained, with its former state: `schedulable` or `unschedulable`."""
MIRROR: Final = "kubernetes.io/config.mirror"
STARTUP_TAINTS: Final = (
    "node.kubernetes.io/not-ready",
    "node.kubernetes.io/network-unavailable",
    "node.cloudprovider.kubernetes.io/uninitialized",
)
LISTED_MAX: Final = 4


def node_of(node: Obj) -> Node:
    taints = (node.get("spec") or {}).get("taints") or ()
    return Node(
        name=meta.name(node),
        ready=(meta.get_condition(node, "Ready") or {}).get("status", "False"),
        tainted=any(taint["key"] in STARTUP_TAINTS for taint in taints),
        draining=DRAINING in meta.annotations(node),
        waits_for_network=waits_for_network(node),
    )


def pod_of(pod: Obj) -> Pod | None:
    """A pod as a drain sees it; None for static pods and DaemonSets', which end with the node."""
    controller = meta.controller_of(pod)
    if MIRROR in meta.annotations(pod) or (controller and controller["kind"] == "DaemonSet"):
        return None
    return Pod(
        meta.namespace(pod),
        meta.name(pod),
        meta.uid(pod),
        pod["spec"]["nodeName"],
        managed=controller is not None,
        terminating=meta.deleting(pod),
    )


def listed(things: Sequence[object]) -> str:
    """The first few names, and how many more there are."""
    more = len(things) - LISTED_MAX
    return ", ".join(map(str, things[:LISTED_MAX])) + (f" and {more} more" if more > 0 else "")


def _names(view: View, numbers: Iterable[int]) -> list[str]:
    return [view.node_name(number) for number in sorted(numbers)]


def plan_nodes(view: View, wanted: int | Collection[int], *, drain: bool = True) -> Step | None:
    """The next step towards the `wanted` nodes; None when it is reached.

    They are given by their numbers, or by their count: then those with the highest numbers leave.
    """
    now = set(view.node_numbers())
    target = set(view.node_numbers(wanted) if isinstance(wanted, int) else wanted)
    existing = set(_names(view, now))
    if gone := tuple(n.name for n in view.nodes.values() if n.draining and n.name not in existing):
        return DeleteNodes(f"deleting {listed(gone)}", gone)
    staying = [view.nodes[name] for name in _names(view, target) if name in view.nodes]
    if back := tuple(node.name for node in staying if node.draining):
        return Uncordon(f"uncordoning {listed(back)}", back)
    if coming := _names(view, target - now):
        return _resize(view, f"starting {listed(coming)}", now | target)
    if now == target:
        return _wait_until_ready(view)
    leaving = _names(view, now - target)
    if open_ := tuple(n for n in leaving if n in view.nodes and not view.nodes[n].draining):
        return Cordon(f"cordoning {listed(open_)}", open_)
    if drain and (step := _drain(view, set(leaving))):
        return step
    return _resize(view, f"stopping {listed(leaving)}", target)


def _resize(view: View, words: str, numbers: set[int]) -> Step:
    if view.node_numbers(len(numbers)) == sorted(numbers):
        return Resize(words, view.control_planes, len(numbers))
    return SetNodes(words, tuple(sorted(numbers)))


def _drain(view: View, leaving: set[str]) -> Step | None:
    pods = [pod for pod in view.pods if pod.node in leaving]
    if running := tuple(pod for pod in pods if not pod.terminating):
        return Evict(f"evicting {listed(running)}", running)
    # Only its kubelet can confirm that a pod has ended. Stopping the node ends the others.
    silent = _silent_nodes(view)
    if ending := [pod for pod in pods if pod.node not in silent]:
        return Wait(f"waiting for the end of {listed(ending)}", draining=True)
    return None


def _silent_nodes(view: View) -> set[str]:
    """The nodes that a fault keeps from reporting."""
    down = [p for p in view.of_role("kubelet") if p.state in ("paused", "killed")]
    unreachable = {node.name for node in view.nodes.values() if node.ready == "Unknown"}
    return unreachable | {view.node_name(process.number) for process in down}


def _wait_until_ready(view: View) -> Step | None:
    for process in view.of_role("kubelet", "proxy", "fleet"):
        if process.state not in ("running", "paused", "killed"):
            return Wait(f"waiting: {view.why_not_ready(process)}")
    silent = _silent_nodes(view)
    has_add_on = any(node.ready == "True" for node in view.nodes.values())
    for name in _names(view, view.node_numbers()):
        node = view.nodes.get(name)
        if node is not None and node.waits_for_network and not has_add_on:
            continue  # it stays NotReady until the user installs one
        if name not in silent and (node is None or node.ready != "True" or node.tainted):
            return Wait(f"waiting: {name} is not ready")
    return None
