"""DaemonSets: one pod on every suitable node.

`plan` and `status_of` are pure. Pods are created for a node by node affinity, so the scheduler
still checks resources. Pods are deleted when their node is no longer suitable. Template changes are
rolled out within maxUnavailable or maxSurge (`daemon_surge`).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from attrs import define, field

from k8slite.api import meta
from k8slite.api.helpers.node_affinity import REQUIRED, allows, required_terms
from k8slite.api.helpers.taints import NOT_READY, UNREACHABLE, UNSCHEDULABLE, tolerates
from k8slite.api.kinds import CONTROLLER_REVISIONS, DAEMON_SETS, NODES, PODS
from k8slite.api.meta import Obj, deleting, generation, labels, name
from k8slite.api.status import ApiError
from k8slite.client.errors import ClientError
from k8slite.controllers.actions import Action, Create, Note, Update, delete
from k8slite.controllers.context import Context
from k8slite.controllers.execute import carry_out
from k8slite.controllers.ownership import controller_uid_index
from k8slite.controllers.workloads.daemon_surge import (
    leavers,
    max_surge,
    nodes_to_surge,
    surplus,
)
from k8slite.controllers.workloads.history import HASH_LABEL, plan_history, revision_hash
from k8slite.controllers.workloads.pod_fleet import PodFleet
from k8slite.controllers.workloads.pods import (
    available_in,
    is_ready,
    is_terminal,
    kept_status,
    phase,
    pod_from_template,
)
from raftkv.base.backoff import Backoff

DAEMON_TOLERATIONS: tuple[Obj, ...] = tuple(
    {"key": key, "operator": "Exists", "effect": effect}
    for key, effect in (
        (NOT_READY, "NoExecute"),
        (UNREACHABLE, "NoExecute"),
        ("node.kubernetes.io/disk-pressure", "NoSchedule"),
        ("node.kubernetes.io/memory-pressure", "NoSchedule"),
        ("node.kubernetes.io/pid-pressure", "NoSchedule"),
        (UNSCHEDULABLE, "NoSchedule"),
    )
)
HOST_NETWORK_TOLERATION: Obj = {
    "key": "node.kubernetes.io/network-unavailable",
    "operator": "Exists",
    "effect": "NoSchedule",
}

FAILURE_SECONDS = (1.0, 900.0)
"""The delay before a failed pod is replaced: from the second failure on a node, and the maximum.
"""


@define
class Plan:
    """Pods to delete and to create, and after how many seconds to plan again.

    `notes` holds events. `failed` holds nodes on which a failed pod is replaced.
    """

    deletions: list[Action] = field(factory=list)
    creations: list[Action] = field(factory=list)
    notes: list[Action] = field(factory=list)
    failed: list[str] = field(factory=list)
    again: float | None = None

    def look_in(self, seconds: float) -> None:
        if 0 < seconds < float("inf"):
            self.again = min(seconds, self.again or seconds)


def node_of(pod: Obj) -> str:
    """Return the node that the pod is bound to, or was created for."""
    bound: str = pod["spec"].get("nodeName") or ""
    if bound:
        return bound
    for term in required_terms(pod["spec"]) or ():
        for each in term.get("matchFields") or ():
            if each["key"] == "metadata.name" and each["operator"] == "In":
                return str(each["values"][0])
    return ""


def tolerations_of(daemon_set: Obj) -> list[Obj]:
    spec = daemon_set["spec"]["template"]["spec"]
    extra = [*DAEMON_TOLERATIONS, *([HOST_NETWORK_TOLERATION] if spec.get("hostNetwork") else [])]
    own = spec.get("tolerations") or []
    return [*own, *(t for t in extra if t not in own)]


def fits(daemon_set: Obj, node: Obj) -> tuple[bool, bool]:
    """Return whether a pod should be created on the node, and whether an existing one may stay."""
    spec = daemon_set["spec"]["template"]["spec"]
    elsewhere = spec.get("nodeName") not in (None, "", name(node))
    if elsewhere or not allows(spec, labels(node), name(node)):
        return False, False
    tolerations = tolerations_of(daemon_set)
    refused = [
        taint["effect"]
        for taint in (node.get("spec") or {}).get("taints") or ()
        if taint["effect"] != "PreferNoSchedule"
        and not any(tolerates(t, taint) for t in tolerations)
    ]
    return not refused, "NoExecute" not in refused


def new_pod(daemon_set: Obj, node_name: str) -> Obj:
    pod = pod_from_template(daemon_set["spec"]["template"], DAEMON_SETS, daemon_set)
    pod["metadata"].setdefault("labels", {})[HASH_LABEL] = revision_hash(daemon_set)
    if counted := meta.annotations(daemon_set).get("deprecated.daemonset.template.generation"):
        pod["metadata"]["labels"]["pod-template-generation"] = counted
    spec = pod["spec"]
    spec["tolerations"] = tolerations_of(daemon_set)
    here = {"key": "metadata.name", "operator": "In", "values": [node_name]}
    node_affinity = spec.setdefault("affinity", {}).setdefault("nodeAffinity", {})
    required = node_affinity.setdefault(REQUIRED, {})
    required["nodeSelectorTerms"] = [{"matchFields": [here]}]
    return pod


def plan(
    daemon_set: Obj,
    pods: Sequence[Obj],
    nodes: Sequence[Obj],
    now: float,
    patience: Callable[[str], float] = lambda node: 0.0,
) -> Plan:
    """Decide which pods to delete and create.

    `pods` holds all of the DaemonSet's pods, including finished ones.

    `patience` says how many seconds to keep a pod that failed on this node, to avoid a loop with a
    kubelet that rejects it.
    """
    result = Plan()
    if deleting(daemon_set):
        return result
    by_node: dict[str, list[Obj]] = {}
    for pod in pods:
        if not (is_terminal(pod) and deleting(pod)):
            by_node.setdefault(node_of(pod), []).append(pod)
    kept: list[Obj] = []
    surging: dict[str, list[Obj]] = {}
    staying: dict[str, list[Obj]] = {}
    surges = max_surge(daemon_set, len(nodes)) > 0
    desired = missing = 0
    for node in nodes:
        wanted, may_stay = fits(daemon_set, node)
        here = by_node.pop(name(node), [])
        living = [p for p in here if not is_terminal(p)]
        desired += wanted
        missing += wanted and not living
        if not may_stay or (not wanted and not living):
            result.deletions += [delete(PODS, p) for p in here if not deleting(p)]
        elif not living:
            if here:
                _replace_ended(daemon_set, here, name(node), patience, result)
            else:
                result.creations.append(Create(PODS, new_pod(daemon_set, name(node))))
        elif surges:
            result.deletions += [delete(PODS, p) for p in surplus(daemon_set, living, now)]
            (surging if wanted else staying)[name(node)] = living
        else:
            oldest, *extra = sorted(living, key=lambda pod: (deleting(pod), _oldest_first(pod)))
            result.deletions += [delete(PODS, p) for p in extra if not deleting(p)]
            kept.append(oldest)
    # A missing node may return, so its pods stay. Pods not yet bound to it can never start.
    lost = [p for rest in by_node.values() for p in rest if not p["spec"].get("nodeName")]
    result.deletions += [delete(PODS, p) for p in lost if not deleting(p)]
    if surges:
        chosen = nodes_to_surge(daemon_set, surging, desired, now)
        result.creations += [Create(PODS, new_pod(daemon_set, node)) for node in chosen]
        leaving = leavers(daemon_set, surging, staying, desired, now)
        result.deletions += [delete(PODS, pod) for pod in leaving]
        kept += [pod for living in surging.values() for pod in living]
    else:
        allowed = max_unavailable(daemon_set, desired) - missing
        result.deletions += _replacements(daemon_set, kept, allowed, now)
    for pod in kept:
        result.look_in(available_in(pod, daemon_set["spec"].get("minReadySeconds", 0), now))
    return result


def _replace_ended(
    daemon_set: Obj,
    ended: Sequence[Obj],
    node_name: str,
    patience: Callable[[str], float],
    result: Plan,
) -> None:
    """Delete finished pods, since daemons never end. They are replaced when they are gone."""
    wait = patience(node_name)
    for pod in ended:
        has_failed = phase(pod) == "Failed"
        if has_failed and wait > 0:
            result.look_in(wait)
            continue
        how, do, kind = (
            ("failed", "kill", "Warning") if has_failed else ("succeeded", "delete", "Normal")
        )
        message = f"Found {how} daemon pod {meta.key(pod)} on node {node_name}, will try to {do} it"
        result.notes.append(Note(daemon_set, kind, f"{how.title()}DaemonPod", message))
        result.deletions.append(delete(PODS, pod))
        if has_failed:
            result.failed.append(node_name)


def _oldest_first(pod: Obj) -> tuple[bool, str, str]:
    unbound = not pod["spec"].get("nodeName")
    return unbound, pod["metadata"].get("creationTimestamp") or "", name(pod)


def _replacements(daemon_set: Obj, pods: Sequence[Obj], allowed: int, now: float) -> list[Action]:
    """Return the old pods to delete now: unavailable ones, and others within maxUnavailable."""
    strategy = daemon_set["spec"].get("updateStrategy") or {}
    if strategy.get("type", "RollingUpdate") != "RollingUpdate":
        return []
    digest = revision_hash(daemon_set)
    min_ready = daemon_set["spec"].get("minReadySeconds", 0)
    broken: list[Obj] = []
    standing: list[Obj] = []
    for pod in pods:
        up = available_in(pod, min_ready, now) <= 0
        allowed -= deleting(pod) or not up
        if not deleting(pod) and labels(pod).get(HASH_LABEL) != digest:
            (standing if up else broken).append(pod)
    return [delete(PODS, p) for p in [*broken, *standing[: max(0, allowed)]]]


def max_unavailable(daemon_set: Obj, desired: int) -> int:
    rolling = (daemon_set["spec"].get("updateStrategy") or {}).get("rollingUpdate") or {}
    value = rolling.get("maxUnavailable", 1)
    if isinstance(value, int):
        return value
    return max(1, -(-int(value.removesuffix("%")) * desired // 100))


def status_of(daemon_set: Obj, pods: Sequence[Obj], nodes: Sequence[Obj], now: float) -> Obj:
    """Return the status. It counts nodes, judged by their oldest pod.

    That pod may be terminating, so a surging rollout is complete only when the old pods are gone.
    """
    digest = revision_hash(daemon_set)
    min_ready = daemon_set["spec"].get("minReadySeconds", 0)
    by_node: dict[str, list[Obj]] = {}
    for pod in pods:
        if not is_terminal(pod):
            by_node.setdefault(node_of(pod), []).append(pod)
    desired = current = misplaced = ready = available = updated = 0
    for node in nodes:
        wanted, _ = fits(daemon_set, node)
        here = sorted(by_node.get(name(node), []), key=_oldest_first)
        desired += wanted
        misplaced += bool(here) and not wanted
        if not wanted or not here:
            continue
        current += 1
        # Timestamps have whole seconds. If they are equal, the outdated pod is the older one.
        pod = min(here, key=lambda p: (_oldest_first(p)[:2], labels(p).get(HASH_LABEL) == digest))
        ready += is_ready(pod)
        available += available_in(pod, min_ready, now) <= 0
        updated += labels(pod).get(HASH_LABEL) == digest
    status: Obj = {
        "currentNumberScheduled": current,
        "numberMisscheduled": misplaced,
        "desiredNumberScheduled": desired,
        "numberReady": ready,
        "observedGeneration": generation(daemon_set),
    }
    more = {
        "updatedNumberScheduled": updated,
        "numberAvailable": available,
        "numberUnavailable": desired - available,
    }
    return kept_status(daemon_set) | status | {k: number for k, number in more.items() if number}


async def run_daemonset_controller(context: Context) -> None:
    """Reconcile DaemonSets until cancelled."""
    recorder = context.recorder("daemonset-controller")
    fleet = PodFleet(context, DAEMON_SETS, recorder)
    nodes = context.informer(NODES)
    revisions = context.informer(CONTROLLER_REVISIONS, controller=controller_uid_index)
    failures: dict[str, tuple[int, Backoff]] = {}

    def on_node(old: Obj | None, new: Obj | None) -> None:
        if old is not None and new is None:
            for _, backoff in failures.values():
                backoff.forget(name(old))
        if old is None or new is None or _view(old) != _view(new):
            for daemon_set in fleet.owners.list():
                fleet.queue.add(meta.key(daemon_set))

    async def reconcile(where: str) -> float | None:
        daemon_set = fleet.owners.get(where)
        if daemon_set is None or deleting(daemon_set):
            fleet.forget(where)
            failures.pop(where, None)
            return None
        pods = await fleet.claimed(where, daemon_set, finished=True)
        history = await fleet.claimed_revisions(daemon_set, revisions)
        live = [labels(p).get(HASH_LABEL, "") for p in pods]
        await carry_out(context.api, recorder, plan_history(DAEMON_SETS, daemon_set, history, live))
        now = context.host.now()
        turn, backoff = failures.get(where, (0, Backoff(*FAILURE_SECONDS)))
        if turn != generation(daemon_set):  # the change may have fixed it
            backoff = Backoff(*FAILURE_SECONDS)
        failures[where] = generation(daemon_set), backoff
        planned = plan(daemon_set, pods, nodes.list(), now, lambda node: backoff.left(node, now))
        for node in planned.failed:
            backoff.tried(node, now, now)
        await carry_out(context.api, recorder, planned.notes)
        error: ApiError | ClientError | None = None
        for actions in (planned.deletions, planned.creations):
            try:
                if actions:
                    await fleet.change(where, daemon_set, actions)
            except (ApiError, ClientError) as caught:
                error = caught
        pods = fleet.refreshed(where, pods)
        status = status_of(daemon_set, pods, nodes.list(), context.host.now())
        if status != daemon_set.get("status"):
            update = Update(DAEMON_SETS, {**daemon_set, "status": status}, "status")
            await carry_out(context.api, recorder, [update])
        if error is not None:
            raise error
        return planned.again

    nodes.add_handler(on_node)
    await fleet.wait_synced()
    await nodes.wait_synced()
    await revisions.wait_synced()
    await context.run_workers("daemonset", fleet.queue, reconcile, object_of=fleet.owners.get)


def _view(node: Obj) -> tuple[object, ...]:
    """Return the parts of a node that decide whether a daemon runs there; heartbeats do
    not matter.
    """
    return labels(node), (node.get("spec") or {}).get("taints")
