"""Decides the next step of a StatefulSet (pure).

Pods are named by their ordinals, so each exists only once. With ordered management, a pod is
created when all lower ones are available. Surplus pods are deleted from the highest ordinal down,
and updates go the same way, down to the partition. Parallel management does not wait, except for
updates.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from attrs import define, field

from k8slite.api.kinds import PODS, STATEFUL_SETS
from k8slite.api.meta import Obj, deleting, generation, labels, name, namespace
from k8slite.controllers.actions import Action, Create, Note, delete, patch_metadata
from k8slite.controllers.workloads.history import HASH_LABEL, revision_hash
from k8slite.controllers.workloads.pods import (
    available_in,
    is_ready,
    is_terminal,
    kept_status,
    phase,
    pod_from_template,
)
from k8slite.controllers.workloads.replicaset import BURST_REPLICAS
from k8slite.controllers.workloads.stateful_claims import claims_of

POD_NAME = "statefulset.kubernetes.io/pod-name"
POD_INDEX = "apps.kubernetes.io/pod-index"


def update_revision(stateful_set: Obj) -> str:
    """Return the name of the current template's revision, which is in the labels of its pods."""
    return f"{name(stateful_set)}-{revision_hash(stateful_set)}"


def current_revision(stateful_set: Obj) -> str:
    status = stateful_set.get("status") or {}
    return status.get("currentRevision") or update_revision(stateful_set)


def ordinal_of(stateful_set: Obj, pod: Obj) -> int | None:
    """Return the pod's ordinal, or None if its name does not match the StatefulSet."""
    owner, _, number = name(pod).rpartition("-")
    return int(number) if owner == name(stateful_set) and number.isdigit() else None


def partition_of(stateful_set: Obj) -> int:
    """Return the partition of a rolling update, or 0 for OnDelete."""
    strategy = stateful_set["spec"].get("updateStrategy") or {}
    rolling = strategy.get("rollingUpdate") or {}
    partition: int = rolling.get("partition") or 0
    return partition


def start_of(stateful_set: Obj) -> int:
    start: int = (stateful_set["spec"].get("ordinals") or {}).get("start") or 0
    return start


def numbers_of(stateful_set: Obj) -> range:
    """Return the ordinals of the desired pods."""
    start = start_of(stateful_set)
    return range(start, start + stateful_set["spec"].get("replicas", 1))


def max_unavailable(stateful_set: Obj) -> int:
    """Return the limit for rolling updates, at least 1. Percentages are rounded down."""
    rolling = (stateful_set["spec"].get("updateStrategy") or {}).get("rollingUpdate") or {}
    value = rolling.get("maxUnavailable")
    if value is None:
        return 1
    if isinstance(value, str):
        size = stateful_set["spec"].get("replicas", 1)
        value = int(value.removesuffix("%")) * size // 100
    return max(1, int(value))


@define
class StatefulPlan:
    """The actions of one StatefulSet sync.

    In order: claims to create, pods to delete, pods to create. `notes` holds events, and patches
    that restore identity labels.
    """

    notes: list[Action] = field(factory=list)
    claims: list[Action] = field(factory=list)
    deletions: list[Action] = field(factory=list)
    creations: list[Action] = field(factory=list)
    again: float | None = None


def plan(
    stateful_set: Obj, pods: Sequence[Obj], templates: Mapping[str, Obj], now: float
) -> StatefulPlan:
    """Plan the next step. `templates` holds pod templates by revision name."""
    result = StatefulPlan()
    if deleting(stateful_set):
        return result
    spec = stateful_set["spec"]
    ordered = spec.get("podManagementPolicy", "OrderedReady") == "OrderedReady"
    by_number = {n: p for p in pods if (n := ordinal_of(stateful_set, p)) is not None}
    numbers = numbers_of(stateful_set)
    settled = _fill(stateful_set, by_number, numbers, templates, ordered, result, now)
    if ordered and not settled:
        return result
    condemned = [by_number[n] for n in sorted(by_number, reverse=True) if n not in numbers]
    if ordered and condemned:
        if not deleting(condemned[0]) and _may_go(stateful_set, condemned, now):
            result.deletions.append(delete(PODS, condemned[0]))
        return result
    result.deletions += [delete(PODS, pod) for pod in condemned if not deleting(pod)]
    _update(stateful_set, by_number, numbers, result, now)
    return result


def _may_go(stateful_set: Obj, condemned: Sequence[Obj], now: float) -> bool:
    """Return whether the highest surplus pod may be deleted: it is available, or it is the only
    unavailable one.

    So a scale-down does not make an outage worse.
    """
    min_ready = stateful_set["spec"].get("minReadySeconds", 0)
    lower = condemned[1:]
    return available_in(condemned[0], min_ready, now) <= 0 or all(
        not deleting(pod) and available_in(pod, min_ready, now) <= 0 for pod in lower
    )


def _fill(
    stateful_set: Obj,
    by_number: Mapping[int, Obj],
    numbers: Sequence[int],
    templates: Mapping[str, Obj],
    ordered: bool,
    result: StatefulPlan,
    now: float,
) -> bool:
    """Create missing pods. Returns False if an ordered StatefulSet must wait for one."""
    min_ready = stateful_set["spec"].get("minReadySeconds", 0)
    settled = True
    for number in numbers:
        pod = by_number.get(number)
        if pod is not None and is_terminal(pod):
            if not deleting(pod):
                result.notes.append(_recreation(stateful_set, pod))
                result.deletions.append(delete(PODS, pod))
            settled = False
        elif pod is None:
            revision = _revision_for(stateful_set, number, by_number, templates)
            result.creations.append(
                Create(PODS, _new_pod(stateful_set, number, revision, templates))
            )
            result.claims += claims_of(stateful_set, number)
            settled = False
        else:
            if phase(pod) == "Pending" and not deleting(pod):  # its claims may be gone
                result.claims += claims_of(stateful_set, number)
            wait = available_in(pod, min_ready, now)
            if deleting(pod) or wait > 0:
                settled = False
            if 0 < wait < float("inf"):
                result.again = wait
            if not (ordered and not settled) and not deleting(pod):
                result.notes += _identified(stateful_set, pod, number)
        if (ordered and not settled) or len(result.creations) >= BURST_REPLICAS:
            return False
    return settled


def _identified(stateful_set: Obj, pod: Obj, number: int) -> list[Action]:
    """Restore a missing pod-name label, which Services for single pods select."""
    if labels(pod).get(POD_NAME) == name(pod):
        return []
    message = f"update Pod {name(pod)} in StatefulSet {name(stateful_set)} successful"
    return [
        patch_metadata(PODS, pod, {"labels": _identity(name(pod), number)}),
        Note(stateful_set, "Normal", "SuccessfulUpdate", message),
    ]


def _identity(own: str, number: int) -> dict[str, str]:
    return {POD_NAME: own, POD_INDEX: str(number)}


def _recreation(stateful_set: Obj, pod: Obj) -> Note:
    """Return the event for replacing a finished pod."""
    failed = phase(pod) == "Failed"
    how, kind = ("failed", "Warning") if failed else ("terminated", "Normal")
    owner = f"{namespace(stateful_set)}/{name(stateful_set)}"
    message = f"StatefulSet {owner} is recreating {how} Pod {name(pod)}"
    return Note(stateful_set, kind, f"Recreating{how.title()}Pod", message)


def _update(
    stateful_set: Obj,
    by_number: Mapping[int, Obj],
    numbers: Sequence[int],
    result: StatefulPlan,
    now: float,
) -> None:
    """Replace the highest outdated pod if all higher ones are available. With maxUnavailable above
    1, replace several together.
    """
    strategy = stateful_set["spec"].get("updateStrategy") or {}
    if strategy.get("type", "RollingUpdate") != "RollingUpdate":
        return
    min_ready = stateful_set["spec"].get("minReadySeconds", 0)
    first = start_of(stateful_set) + partition_of(stateful_set)
    if max_unavailable(stateful_set) > 1:
        _update_together(stateful_set, by_number, numbers, first, result, now)
        return
    for number in reversed(numbers):
        pod = by_number.get(number)
        if number < first or pod is None:
            return
        if labels(pod).get(HASH_LABEL) != update_revision(stateful_set):
            if not deleting(pod):
                result.deletions.append(delete(PODS, pod))
            return
        if deleting(pod) or available_in(pod, min_ready, now) > 0:
            return


def _update_together(
    stateful_set: Obj,
    by_number: Mapping[int, Obj],
    numbers: Sequence[int],
    first: int,
    result: StatefulPlan,
    now: float,
) -> None:
    min_ready = stateful_set["spec"].get("minReadySeconds", 0)
    update = update_revision(stateful_set)

    def is_down(number: int) -> bool:
        pod = by_number.get(number)
        return pod is None or deleting(pod) or available_in(pod, min_ready, now) > 0

    up = sum(number in numbers and not is_down(number) for number in by_number)
    budget = max_unavailable(stateful_set) - (len(numbers) - up)
    for number in reversed(numbers):
        pod = by_number.get(number)
        if number < first or pod is None:
            return
        if labels(pod).get(HASH_LABEL) == update or deleting(pod):
            continue
        if not is_down(number):
            if budget <= 0:
                continue  # a lower one may be unavailable already
            budget -= 1
        result.deletions.append(delete(PODS, pod))


def _revision_for(
    stateful_set: Obj, number: int, by_number: Mapping[int, Obj], templates: Mapping[str, Obj]
) -> str:
    """Return the revision for a new pod. Below the partition it is the old one.

    Without `rollingUpdate`, Kubernetes takes the number of old pods for the partition.
    """
    current = current_revision(stateful_set)
    partition = partition_of(stateful_set)
    if stateful_set["spec"].get("updateStrategy") == {"type": "RollingUpdate"}:
        running = (pod for pod in by_number.values() if not deleting(pod))
        partition = sum(labels(pod).get(HASH_LABEL) == current for pod in running)
    keeps = number < start_of(stateful_set) + partition
    return current if keeps and current in templates else update_revision(stateful_set)


def _new_pod(stateful_set: Obj, number: int, revision: str, templates: Mapping[str, Obj]) -> Obj:
    template = templates.get(revision) or stateful_set["spec"]["template"]
    if revision == update_revision(stateful_set):
        template = stateful_set["spec"]["template"]
    pod = pod_from_template(template, STATEFUL_SETS, stateful_set)
    own = f"{name(stateful_set)}-{number}"
    metadata, spec = pod["metadata"], pod["spec"]
    metadata["name"] = own
    metadata.setdefault("labels", {}).update(_identity(own, number), **{HASH_LABEL: revision})
    spec["hostname"] = own
    if stateful_set["spec"].get("serviceName"):
        spec["subdomain"] = stateful_set["spec"]["serviceName"]
    claimed = [
        {"name": name(t), "persistentVolumeClaim": {"claimName": f"{name(t)}-{own}"}}
        for t in stateful_set["spec"].get("volumeClaimTemplates") or ()
    ]
    if claimed:
        mounted = [c["name"] for c in claimed]
        rest = [v for v in spec.get("volumes") or () if v["name"] not in mounted]
        spec["volumes"] = [*claimed, *rest]
    return pod


def status_of(stateful_set: Obj, pods: Sequence[Obj], now: float) -> Obj:
    """Return the status. After a complete rollout, the new revision becomes the current one."""
    current = current_revision(stateful_set)
    update = update_revision(stateful_set)
    min_ready = stateful_set["spec"].get("minReadySeconds", 0)
    numbered = [p for p in pods if ordinal_of(stateful_set, p) is not None]
    there = [p for p in numbered if not deleting(p)]
    ready = [p for p in numbered if phase(p) == "Running" and is_ready(p)]
    updated = sum(labels(p).get(HASH_LABEL) == update for p in there)
    old = sum(labels(p).get(HASH_LABEL) == current for p in there)
    size = stateful_set["spec"].get("replicas", 1)
    strategy = stateful_set["spec"].get("updateStrategy") or {}
    rolling = strategy.get("type", "RollingUpdate") == "RollingUpdate"
    complete = updated == len(numbered) == len(ready) == size
    if rolling and complete:
        current, old = update, updated
    status: Obj = {
        "observedGeneration": generation(stateful_set),
        "replicas": len(numbered),
        "availableReplicas": sum(available_in(p, min_ready, now) <= 0 for p in ready),
        "currentRevision": current,
        "updateRevision": update,
        "collisionCount": 0,
    }
    counts = {"readyReplicas": len(ready), "currentReplicas": old, "updatedReplicas": updated}
    more = {key: number for key, number in counts.items() if number}
    return kept_status(stateful_set) | status | more
