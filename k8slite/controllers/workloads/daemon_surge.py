"""Rolling updates of a DaemonSet with surge (pure): new pods start before old ones are deleted.

A node that is being updated has two pods for a while. `maxSurge` limits the number of nodes whose
new pod is not yet available.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from k8slite.api.meta import Obj, deleting, labels, name
from k8slite.controllers.workloads.history import HASH_LABEL, revision_hash
from k8slite.controllers.workloads.pods import available_in, is_ready


def max_surge(daemon_set: Obj, desired: int) -> int:
    """Return the limit as a number of nodes, or 0 for no surge. Percentages are rounded up."""
    strategy = daemon_set["spec"].get("updateStrategy") or {}
    if strategy.get("type", "RollingUpdate") != "RollingUpdate":
        return 0
    value = (strategy.get("rollingUpdate") or {}).get("maxSurge") or 0
    if isinstance(value, int):
        return value
    return -(-int(value.removesuffix("%")) * desired // 100)


def split(daemon_set: Obj, living: Sequence[Obj]) -> tuple[list[Obj], list[Obj]]:
    """Split pods into those of the current template and others, each oldest first."""
    digest = revision_hash(daemon_set)
    ordered = sorted(living, key=lambda p: (p["metadata"].get("creationTimestamp") or "", name(p)))
    new = [pod for pod in ordered if labels(pod).get(HASH_LABEL) == digest]
    return new, [pod for pod in ordered if labels(pod).get(HASH_LABEL) != digest]


def surplus(daemon_set: Obj, living: Sequence[Obj], now: float) -> list[Obj]:
    """Return the pods to delete on one node: all but one new and one old pod, and the old one too
    if the new one is available or the old one is not ready.
    """
    new, old = split(daemon_set, [pod for pod in living if not deleting(pod)])
    gone = [*new[1:], *old[1:]]
    if new and old and (_is_up(daemon_set, new[0], now) or not is_ready(old[0])):
        gone.append(old[0])
    return gone


def nodes_to_surge(
    daemon_set: Obj, by_node: Mapping[str, Sequence[Obj]], desired: int, now: float
) -> list[str]:
    """Return the nodes with an old pod that get a new one now.

    `by_node` holds pods on suitable nodes.
    """
    coming = 0
    at_once: list[str] = []
    candidates: list[str] = []
    for node, living in by_node.items():
        new, old = split(daemon_set, [pod for pod in living if not deleting(pod)])
        if not old:
            continue
        if new:
            coming += not _is_up(daemon_set, new[0], now)
        elif _is_up(daemon_set, old[0], now):
            candidates.append(node)
        else:
            at_once.append(node)  # the old pod is not available, so this is free
    room = max(0, max_surge(daemon_set, desired) - coming)
    return [*at_once, *candidates[:room]]


def leavers(
    daemon_set: Obj,
    wanted: Mapping[str, Sequence[Obj]],
    unwanted: Mapping[str, Sequence[Obj]],
    desired: int,
    now: float,
) -> list[Obj]:
    """Return the old pods to delete without replacement, since their nodes (`unwanted`) accept no
    new pods.

    Unavailable ones are deleted at once, others when enough pods are available elsewhere.
    """
    spare = -desired
    candidates: list[Obj] = []
    gone: list[Obj] = []
    for node, living in [*wanted.items(), *unwanted.items()]:
        new, old = split(daemon_set, [pod for pod in living if not deleting(pod)])
        up = any(_is_up(daemon_set, pod, now) for pod in (old or new)[:1])
        spare += up
        if node in unwanted and old and not new:
            (candidates if up else gone).append(old[0])
    return [*gone, *candidates[: max(0, spare)]]


def _is_up(daemon_set: Obj, pod: Obj, now: float) -> bool:
    return available_in(pod, daemon_set["spec"].get("minReadySeconds", 0), now) <= 0
