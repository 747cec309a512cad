"""PodDisruptionBudgets: how many pods can be evicted now.

`plan` is pure. An eviction by the API server decreases disruptionsAllowed and adds the pod to
disruptedPods. Such a pod counts as deleted until its deletion is seen, or for two minutes.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

import trio

from k8slite.api.kinds import (
    DEPLOYMENTS,
    POD_DISRUPTION_BUDGETS,
    PODS,
    REPLICA_SETS,
    REPLICATION_CONTROLLERS,
    STATEFUL_SETS,
)
from k8slite.api.meta import (
    Obj,
    controller_of,
    copy,
    deleting,
    format_time,
    generation,
    key,
    name,
    namespace,
    parse_time,
    set_condition,
    uid,
)
from k8slite.api.selectors import shown_selector
from k8slite.api.status import NOT_FOUND, ignoring
from k8slite.client.workqueue import WorkQueue
from k8slite.controllers.actions import Action, Note, Update
from k8slite.controllers.context import Context, enqueue_to
from k8slite.controllers.custom_kinds import CustomKinds
from k8slite.controllers.execute import carry_out
from k8slite.controllers.ownership import controller_key, controller_name_index, spec_selector
from k8slite.controllers.workloads.pods import is_ready
from k8slite.controllers.workloads.rollout import pod_count
from k8slite.controllers.workloads.stale_disruptions import run_stale_disruptions

SIZED = (DEPLOYMENTS, REPLICA_SETS, STATEFUL_SETS, REPLICATION_CONTROLLERS)
"""Workloads with an informer. For others the scale subresource is read."""
UNMANAGED = (
    "Pods selected by this PodDisruptionBudget (selector: {selector}) were found to be unmanaged. "
    "As a result, the status of the PDB cannot be calculated correctly, which may result in "
    'undefined behavior. To account for these pods please set ".spec.minAvailable" field of the '
    "PDB to an integer value."
)
DISRUPTED_SECONDS_MAX = 120.0
"""How long an eviction counts if the pod does not terminate."""

Scale = Callable[[Obj], tuple[str, int]]
"""Returns (uid, replicas) of the workload that controls a pod. Raises NoSize."""


class NoSize(Exception):
    """Raised when the desired number of pods of a workload is unknown."""


def plan(
    budget: Obj, chosen: Sequence[Obj], scale_of: Scale, now: float
) -> tuple[list[Action], float | None]:
    """Return the new status, and after how many seconds an entry in disruptedPods expires.

    `chosen` gives the selected pods, including finished ones.
    """
    notes: list[Action] = []
    if not chosen:
        notes.append(Note(budget, "Normal", "NoPods", "No matching pods found"))
    elif needs_sizes(budget) and not all(map(controller_of, chosen)):
        shown = shown_selector(budget["spec"].get("selector"))
        notes.append(Note(budget, "Warning", "UnmanagedPods", UNMANAGED.format(selector=shown)))
    noted, again = _still_noted(budget, chosen, now)
    notes += _spared(budget, chosen, now)
    try:
        expected, desired = _expectation(budget, chosen, scale_of)
    except NoSize as error:
        return _give_up(budget, str(error), now), None
    healthy = sum(is_ready(p) and not deleting(p) and name(p) not in noted for p in chosen)
    allowed = max(0, healthy - desired) if expected > 0 else 0
    status = copy(budget.get("status") or {})
    status.update(
        currentHealthy=healthy,
        desiredHealthy=desired,
        expectedPods=expected,
        disruptionsAllowed=allowed,
        observedGeneration=generation(budget),
    )
    status.pop("disruptedPods", None)
    if noted:
        status["disruptedPods"] = noted
    condition = {
        "type": "DisruptionAllowed",
        "status": "True" if allowed else "False",
        "reason": "SufficientPods" if allowed else "InsufficientPods",
        "message": "",
        "observedGeneration": generation(budget),
    }
    set_condition(status, condition, format_time(now))
    return [*notes, *_written(budget, status)], again


def needs_sizes(budget: Obj) -> bool:
    """Return whether the budget depends on the desired number of pods instead of the
    existing ones.
    """
    spec = budget["spec"]
    return spec.get("maxUnavailable") is not None or isinstance(spec.get("minAvailable"), str)


def _give_up(budget: Obj, why: str, now: float) -> list[Action]:
    """Allow no disruptions, since the desired number of pods is unknown."""
    status = copy(budget.get("status") or {})
    status["disruptionsAllowed"] = 0
    condition = {
        "type": "DisruptionAllowed",
        "status": "False",
        "reason": "SyncFailed",
        "message": why,
        "observedGeneration": status.get("observedGeneration", 0),
    }
    set_condition(status, condition, format_time(now))
    message = f"Failed to calculate the number of expected pods: {why}"
    event = Note(budget, "Warning", "CalculateExpectedPodCountFailed", message)
    return [event, *_written(budget, status)]


def _written(budget: Obj, status: Obj) -> list[Action]:
    if status == budget.get("status"):
        return []
    return [Update(POD_DISRUPTION_BUDGETS, {**budget, "status": status}, "status")]


def _still_noted(
    budget: Obj, pods: Sequence[Obj], now: float
) -> tuple[dict[str, str], float | None]:
    there = [name(p) for p in pods if not deleting(p)]
    noted: dict[str, str] = {}
    again: float | None = None
    for pod, since in ((budget.get("status") or {}).get("disruptedPods") or {}).items():
        left = parse_time(since) + DISRUPTED_SECONDS_MAX - now
        if pod in there and left > 0:
            noted[pod] = since
            again = left if again is None else min(again, left)
    return noted, again


def _spared(budget: Obj, pods: Sequence[Obj], now: float) -> list[Action]:
    """Return the events for pods that were to be evicted, but were not deleted."""
    evictions = (budget.get("status") or {}).get("disruptedPods") or {}
    message = f"Pod was expected by PDB {key(budget)} to be deleted but it wasn't"
    return [
        Note(pod, "Warning", "NotDeleted", message)
        for pod in pods
        if name(pod) in evictions
        and not deleting(pod)
        and parse_time(evictions[name(pod)]) + DISRUPTED_SECONDS_MAX <= now
    ]


def _expectation(budget: Obj, pods: Sequence[Obj], scale_of: Scale) -> tuple[int, int]:
    """Return the number of expected pods and the number that must be healthy."""
    spec = budget["spec"]
    most = spec.get("maxUnavailable")
    least = spec.get("minAvailable")
    if not needs_sizes(budget):
        return (0, 0) if least is None else (len(pods), least)
    expected = sum(dict(scale_of(p) for p in pods if controller_of(p)).values())
    if most is not None:
        return expected, max(0, expected - pod_count(most, expected))
    return expected, pod_count(least, expected)


async def run_disruption_controller(context: Context) -> None:
    """Keep the status of PodDisruptionBudgets up to date, until cancelled."""
    await _Controller(context).run()


class _Controller:
    """Keeps the status of each PodDisruptionBudget."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._queue: WorkQueue[str] = WorkQueue(spacing_seconds=context.timings.coalesce)
        self._recorder = context.recorder("controllermanager")
        self._budgets = context.informer(POD_DISRUPTION_BUDGETS)
        self._pods = context.informer(PODS, controller_name=controller_name_index)
        self._sized = {kind: context.informer(kind) for kind in SIZED}
        self._sized[REPLICA_SETS].add_index("controller_name", controller_name_index)
        self._kinds = CustomKinds(context)

    async def run(self) -> None:
        self._budgets.add_handler(enqueue_to(self._queue))
        self._pods.add_handler(self._on_pod)
        for informer in self._sized.values():
            informer.add_handler(self._on_workload)
        for informer in (self._budgets, self._pods, *self._sized.values(), self._kinds.definitions):
            await informer.wait_synced()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(run_stale_disruptions, self._context)
            run_workers = partial(self._context.run_workers, object_of=self._budgets.get)
            nursery.start_soon(run_workers, "disruption", self._queue, self._reconcile)

    def _cached_workload(self, pod: Obj) -> Obj | None:
        """Return the topmost workload that controls the pod, if its kind has an informer."""
        for kind in SIZED[1:]:
            own = controller_key(pod, kind)
            obj = self._sized[kind].get(own) if own is not None else None
            if obj is not None:
                above = controller_key(obj, DEPLOYMENTS)
                return (self._sized[DEPLOYMENTS].get(above) if above else None) or obj
        return None

    async def _scale_from_api(self, pod: Obj) -> tuple[str, int] | str:
        """Return the size of another kind of workload, or the reason why it is unknown."""
        reference = controller_of(pod)
        assert reference is not None
        kind = self._kinds.find(reference["apiVersion"], reference["kind"])
        if kind is None:
            own, version = reference["kind"], reference["apiVersion"]
            return f'no matches for kind "{own}" in version "{version}"'
        if "scale" not in kind.subresources:
            return f"{kind.resource} does not implement the scale subresource"
        space = namespace(pod)
        with ignoring(NOT_FOUND):
            scale = await self._context.api.get(kind, reference["name"], space, subresource="scale")
            if uid(scale) == reference["uid"]:
                return uid(scale), scale["spec"].get("replicas", 0)
        return f'found no controllers for pod "{name(pod)}"'

    async def _scales(self, pods: Sequence[Obj]) -> Scale:
        sizes: dict[str, tuple[str, int] | str] = {}
        for pod in pods:
            reference = controller_of(pod)
            if reference is not None and reference["uid"] not in sizes:
                top = self._cached_workload(pod)
                sizes[reference["uid"]] = (
                    await self._scale_from_api(pod)
                    if top is None
                    else (uid(top), top["spec"].get("replicas", 1))
                )

        def scale_of(pod: Obj) -> tuple[str, int]:
            found = sizes[(controller_of(pod) or {})["uid"]]
            if isinstance(found, str):
                raise NoSize(found)
            return found

        return scale_of

    def _on_pod(self, old: Obj | None, new: Obj | None) -> None:
        for pod in (old, new):
            if pod is not None:
                for budget in self._budgets.selecting(spec_selector, pod):
                    self._queue.add(key(budget))

    def _on_workload(self, old: Obj | None, new: Obj | None) -> None:
        before = (old or {}).get("spec", {}).get("replicas")
        after = (new or {}).get("spec", {}).get("replicas")
        obj = new or old
        if before != after and obj is not None and len(self._budgets):
            for pod in self._pods_of(obj):
                self._on_pod(None, pod)

    def _pods_of(self, workload: Obj) -> list[Obj]:
        """Return the pods that a workload controls, itself or through ReplicaSets."""
        owners = [f"{workload['kind']}/{key(workload)}"]
        replica_sets = self._sized[REPLICA_SETS].by_index("controller_name", owners[0])
        owners += [f"{REPLICA_SETS.kind}/{key(replica_set)}" for replica_set in replica_sets]
        return [pod for owner in owners for pod in self._pods.by_index("controller_name", owner)]

    async def _reconcile(self, where: str) -> float | None:
        budget = self._budgets.get(where)
        if budget is None:
            return None
        chosen = self._pods.select(namespace(budget), spec_selector(budget))
        scale_of = await self._scales(chosen if needs_sizes(budget) else ())
        actions, again = plan(budget, chosen, scale_of, self._context.host.now())
        await carry_out(self._context.api, self._recorder, actions)
        return again
