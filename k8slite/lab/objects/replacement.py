"""Replaces pods as Kubernetes does: by a rolling restart, an eviction or a deletion.

Each method returns when the pods are back and ready, so the caller limits the time. They raise
NotReplaceable and the errors of requests.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

import trio

from k8slite.api import meta
from k8slite.api.kinds import KIND, PODS, Kind, by_gvk
from k8slite.api.meta import Obj
from k8slite.api.status import CONFLICT, NOT_FOUND, ApiError, ignoring
from k8slite.client.client import Client
from k8slite.lab.objects.apps import pods_of
from k8slite.lab.objects.rolling import Roller
from k8slite.lab.objects.servers import job_of
from k8slite.lab.objects.stalls import StallDetector, Stalled
from k8slite.lab.objects.states import why_not_ready
from k8slite.lab.targets.apps import App
from k8slite.lab.targets.pods import PodInfo

POLL_SECONDS: Final = 0.2
BUDGET_SECONDS: Final = 10.0
"""For how long an eviction is repeated while a disruption budget forbids it."""
TOO_MANY_REQUESTS: Final = 429
REPLICA_SETS: Final = KIND["replicasets.apps"]
RESTARTED_AT: Final = "kubectl.kubernetes.io/restartedAt"


class NotReplaceable(Exception):
    """Raised when Kubernetes would not replace these pods. The message explains why."""


class Replacer:
    """Replaces an application's pods, calling `gone` for each pod that has disappeared."""

    def __init__(
        self,
        app: App,
        client: Client,
        gone: Callable[[PodInfo], None],
        remark: Callable[[str], None] = lambda text: None,
    ) -> None:
        self._app, self._client, self._gone = app, client, gone
        self._remark = remark
        """Is told when pods are replaced in another way than the caller has asked for."""

    async def restart_all(
        self, pods: Sequence[PodInfo], stamp: str, *, fails_fast: bool = False
    ) -> list[Obj]:
        """Restart the workloads of these pods, like `kubectl rollout restart`, and return them.

        If an operator reverts that, the pods are replaced as the workload's strategy would do it.
        With `fails_fast`, it raises Stalled as soon as the rollout cannot progress.
        """
        pods = without_jobs(pods)
        names = list(dict.fromkeys([await self.workload_of(pod) for pod in pods]))
        patch = {"spec": {"template": {"metadata": {"annotations": {RESTARTED_AT: stamp}}}}}
        namespace = self._app.namespace
        workloads = [await self._client.patch(*name, namespace, patch) for name in names]
        detector = StallDetector(self._client, min_ready_seconds(workloads))
        roller = Roller(self._client)
        reverted: set[str] = set()
        left = {pod.uid: pod for pod in pods}
        try:
            while True:
                await trio.sleep(2 * POLL_SECONDS)
                workloads = [await self._client.get(*name, namespace) for name in names]
                present = await self._note_departures(left)
                is_ready = not left and all(map(_is_ready, present))
                if is_ready and not fails_fast and len(present) >= len(pods):
                    return workloads
                # An autoscaler may have changed the number of replicas.
                if is_ready and not any(map(why_not_ready, workloads)):
                    return workloads
                for workload in (w for w in workloads if left and restart_stamp(w) != stamp):
                    # The revert is a rollout too, which must end first.
                    if meta.uid(workload) not in reverted and not why_not_ready(workload):
                        reverted.add(meta.uid(workload))
                        self._remark(_reverted_text(workload))
                    if meta.uid(workload) in reverted:
                        await roller.advance(workload, present, left)
                creators = await self._creators(workloads) if fails_fast else None
                if creators and (why := await detector.why_stalled(present, creators)):
                    replaced = f"{len(pods) - len(left)} of {len(pods)}"
                    raise Stalled(f"the rollout is stuck after stopping {replaced} old pods: {why}")
        finally:
            await roller.restore()

    async def _creators(self, workloads: Sequence[Obj]) -> set[str]:
        """The UIDs of the workloads, and of those of their ReplicaSets that fail to create pods."""
        uids = set(map(meta.uid, workloads))
        for replica_set in (await self._client.list(REPLICA_SETS, self._app.namespace)).items:
            is_own = any(meta.is_controlled_by(replica_set, workload) for workload in workloads)
            if is_own and meta.condition_is(replica_set, "ReplicaFailure"):
                uids.add(meta.uid(replica_set))
        return uids

    async def evict(self, pod: PodInfo) -> None:
        """Evict a pod. Its node is not cordoned, so the replacement may be scheduled there."""
        count = await self._count_with(pod)
        deadline = trio.current_time() + BUDGET_SECONDS
        while not await try_to_evict(pod, self._client):
            if trio.current_time() > deadline:
                raise NotReplaceable(f"a disruption budget forbids the eviction of {pod.name}")
            await trio.sleep(5 * POLL_SECONDS)
        await self._until_replaced([pod], count)

    async def replace_in_turn(self, pods: Sequence[PodInfo]) -> None:
        """Evict each pod once all are ready again. This works for any owner and update strategy.

        Operators protect their primary with a disruption budget. Such a pod is deleted gracefully
        instead, as a rolling update would do.
        """
        count = await self._count_with(pods[0])
        for pod in pods:
            with ignoring(NOT_FOUND, CONFLICT):
                if not await try_to_evict(pod, self._client):
                    await self._client.delete(PODS, pod.name, pod.namespace, uid=pod.uid)
                    self._remark(
                        f"a disruption budget forbade the eviction of {pod.name}, so it was "
                        "deleted, as in a rolling update"
                    )
            await self._until_replaced([pod], count)

    async def reschedule(self, pod: PodInfo) -> None:
        """Delete a pod, ignoring disruption budgets, so that it is recreated with a new IP."""
        count = await self._count_with(pod)
        await self._client.delete(
            PODS, pod.name, pod.namespace, grace_period_seconds=1, uid=pod.uid
        )
        await self._until_replaced([pod], count)

    async def _count_with(self, pod: PodInfo) -> int:
        """The number of the application's pods, if a controller would bring this one back."""
        _controller_of(pod.obj)
        return sum(pod.is_active for pod in without_jobs(await pods_of(self._app, self._client)))

    async def workload_of(self, pod: PodInfo) -> tuple[Kind, str]:
        """Return the kind and name of the workload whose rollout would replace this pod."""
        obj = pod.obj
        while True:
            owner = _controller_of(obj)
            kind = by_gvk(owner["apiVersion"], owner["kind"])
            if kind is None or owner["apiVersion"] != "apps/v1":
                raise NotReplaceable(
                    f"{pod.name} belongs to a {owner['kind']}, which has no rollouts"
                )
            obj = await self._client.get(kind, owner["name"], pod.namespace)
            if obj["spec"].get("paused"):
                raise NotReplaceable(f"{owner['name']} is paused: run `kubectl rollout resume`")
            strategy = obj["spec"].get("updateStrategy") or {}
            if strategy.get("type") == "OnDelete" or strategy.get("rollingUpdate", {}).get(
                "partition"
            ):
                raise NotReplaceable(f"the updateStrategy of {owner['name']} keeps its pods")
            if owner["kind"] != "ReplicaSet":
                return kind, owner["name"]

    async def _until_replaced(self, old: Sequence[PodInfo], count: int) -> None:
        left = {pod.uid: pod for pod in old}
        while True:
            pods = await self._note_departures(left)
            if not left and all(map(_is_ready, pods)) and len(pods) >= count:
                return
            await trio.sleep(POLL_SECONDS)

    async def _note_departures(self, left: dict[str, PodInfo]) -> list[PodInfo]:
        """Remove the deleted pods from `left`, and return the application's present pods."""
        pods = await pods_of(self._app, self._client)
        for uid in left.keys() - {pod.uid for pod in pods if not meta.deleting(pod.obj)}:
            self._gone(left.pop(uid))
        return without_jobs(pods)


def restart_stamp(workload: Obj) -> str | None:
    notes: dict[str, str] = workload["spec"]["template"]["metadata"].get("annotations") or {}
    return notes.get(RESTARTED_AT)


def _reverted_text(workload: Obj) -> str:
    owner = meta.controller_of(workload)
    who = f"the operator of {owner['kind']} {owner['name']}" if owner else "a controller"
    return (
        f"{who} reverted the restart of {workload['kind']} {meta.name(workload)}, so its pods were "
        "replaced as its update strategy prescribes"
    )


def without_jobs(pods: Sequence[PodInfo]) -> list[PodInfo]:
    """Leave out the pods of Jobs that merely share the labels of other workloads."""
    return [pod for pod in pods if not job_of(pod.obj)] or list(pods)


def min_ready_seconds(workloads: Sequence[Obj]) -> float:
    return float(max((obj["spec"].get("minReadySeconds", 0) for obj in workloads), default=0))


def _is_ready(pod: PodInfo) -> bool:
    return pod.is_active and meta.condition_is(pod.obj, "Ready")


async def delete_pods(
    pods: Sequence[PodInfo], client: Client, gone: Callable[[PodInfo], None] = lambda pod: None
) -> None:
    """Delete pods at once, and wait until they are gone, but not for their replacements."""
    for pod in pods:
        _controller_of(pod.obj)
    for pod in pods:
        # Without any grace period, a pod would leave the API while it still has its network.
        with ignoring(NOT_FOUND, CONFLICT):
            await client.delete(PODS, pod.name, pod.namespace, grace_period_seconds=1, uid=pod.uid)
            gone(pod)
    for pod in pods:
        with ignoring(NOT_FOUND):
            while meta.uid(await client.get(PODS, pod.name, pod.namespace)) == pod.uid:
                await trio.sleep(POLL_SECONDS)


async def try_to_evict(pod: PodInfo, client: Client) -> bool:
    """Ask for a pod's eviction. Returns False if a disruption budget forbids it for now."""
    metadata = {"name": pod.name, "namespace": pod.namespace}
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": metadata}
    try:
        await client.create(PODS, eviction, name=pod.name, subresource="eviction")
    except ApiError as error:
        if error.code != TOO_MANY_REQUESTS:
            raise
        return False
    return True


def _controller_of(obj: Obj) -> Obj:
    owners: list[Obj] = obj["metadata"].get("ownerReferences") or []
    for owner in owners:
        if owner.get("controller"):
            return owner
    raise NotReplaceable(f"{meta.name(obj)} has no controller that would bring it back")
