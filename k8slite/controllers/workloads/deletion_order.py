"""Orders pods for scaling down like kube-controller-manager (pure)."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from functools import cmp_to_key

from attrs import frozen

from k8slite.api import meta
from k8slite.api.meta import Obj, get_condition, parse_time, uid
from k8slite.api.values.numbers import int_or_none
from k8slite.controllers.workloads.pods import is_active, is_ready, phase

DELETION_COST = "controller.kubernetes.io/pod-deletion-cost"
PHASE_ORDER = {"Pending": 0, "Unknown": 1, "Running": 2}
NANOSECONDS = 1e9


@frozen
class _Rank:
    """A pod's deletion priority. Lower `state` goes first, then age and restarts break ties."""

    state: tuple[int, ...]
    ready_since: float | None
    restarts: tuple[int, int]
    created_at: float | None
    uid: str


def deletion_order(
    pods: Sequence[Obj], related: Iterable[Obj] | None = None, now: float | None = None
) -> list[Obj]:
    """Sort pods by deletion order.

    First: not scheduled, pending, not ready, low deletion cost, many pods on the same node, and
    then recently ready, often restarted, or recently created.

    `related` gives the pods of all ReplicaSets with the same owner, to count pods on a node.
    Without it, deletion costs and nodes are ignored. With `now`, ages are compared by powers of
    two, and pods of similar age have a random order. Otherwise the pods of one rollout or zone
    would be deleted together.
    """
    crowd: dict[str, int] = {}
    for pod in related or ():
        node = pod["spec"].get("nodeName")
        if node and is_active(pod):
            crowd[node] = crowd.get(node, 0) + 1

    def rank(pod: Obj) -> _Rank:
        node = pod["spec"].get("nodeName", "")
        ready = is_ready(pod)
        state: tuple[int, ...] = (bool(node), PHASE_ORDER.get(phase(pod), 2), ready)
        if related is not None:
            state += (_deletion_cost(pod), -crowd.get(node, 0))
        since = (get_condition(pod, "Ready") or {}).get("lastTransitionTime") if ready else None
        created = pod["metadata"].get("creationTimestamp")
        return _Rank(state, _time(since), _restarts(pod), _time(created), uid(pod))

    def compare(one: _Rank, other: _Rank) -> int:
        if one.state != other.state:
            return -1 if one.state < other.state else 1
        if one.ready_since != other.ready_since:
            return _by_age(one, one.ready_since, other, other.ready_since, now)
        if one.restarts != other.restarts:
            return -1 if one.restarts > other.restarts else 1
        return _by_age(one, one.created_at, other, other.created_at, now)

    by_rank = cmp_to_key(compare)
    return sorted(pods, key=lambda pod: by_rank(rank(pod)))


def _by_age(
    one: _Rank, since: float | None, other: _Rank, since_then: float | None, now: float | None
) -> int:
    """Compare ages: younger first. An unknown time counts as the youngest."""
    if since is None or since_then is None:
        return (since_then is None) - (since is None)
    if now is None:
        return (since < since_then) - (since > since_then)
    ages = _magnitude(now - since), _magnitude(now - since_then)
    if ages[0] != ages[1]:
        return ages[0] - ages[1]
    return -1 if one.uid < other.uid else 1


def _magnitude(seconds: float) -> int:
    return int(math.log2(seconds * NANOSECONDS)) if seconds > 0 else -1


def _time(text: str | None) -> float | None:
    return parse_time(text) if text else None


def _deletion_cost(pod: Obj) -> int:
    return int_or_none(meta.annotations(pod).get(DELETION_COST, "")) or 0


def _restarts(pod: Obj) -> tuple[int, int]:
    """Return the highest restart counts of the containers and of the sidecars."""
    status = pod.get("status") or {}
    containers = pod["spec"].get("initContainers") or ()
    sidecars = [c["name"] for c in containers if c.get("restartPolicy") == "Always"]
    of_sidecars = [
        s for s in status.get("initContainerStatuses") or () if s.get("name") in sidecars
    ]
    return _most(status.get("containerStatuses") or ()), _most(of_sidecars)


def _most(statuses: Sequence[Obj]) -> int:
    return max((status.get("restartCount", 0) for status in statuses), default=0)
