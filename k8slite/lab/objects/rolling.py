"""Replaces a workload's pods as its update strategy would, without changing the workload.

An operator that owns a workload reverts `kubectl rollout restart`. It does not watch the pods.
"""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Sequence
from typing import Final, NamedTuple

import attrs
import trio

from k8slite.api import meta
from k8slite.api.kinds import PODS
from k8slite.api.meta import Obj
from k8slite.api.selectors import from_object
from k8slite.api.status import CONFLICT, NOT_FOUND, ignoring
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.controllers.workloads.rollout import max_surge, max_unavailable
from k8slite.lab.targets.pods import PodInfo

HASH: Final = "pod-template-hash"
"""A pod without this label leaves its ReplicaSet, which creates another. Services still use it."""
RESTORE_SECONDS: Final = 60.0


class Moves(NamedTuple):
    """The next changes to the old pods."""

    release: Sequence[PodInfo]
    """The pods that go on serving while their ReplicaSet starts their replacements."""
    delete: Sequence[PodInfo]


def next_moves(workload: Obj, old: Sequence[PodInfo], available: Collection[str]) -> Moves:
    """Plan one round. `available` has the UIDs of the available pods, both old and new."""
    surge, unavailable = _limits(workload)
    wanted = workload["spec"].get("replicas") or workload["status"]["desiredNumberScheduled"]
    spare = len(available) - (wanted - unavailable)
    released = [pod for pod in old if surge and HASH not in pod.labels]
    # A StatefulSet begins with its highest ordinal.
    kept = sorted(set(old) - set(released), key=lambda pod: (len(pod.name), pod.name), reverse=True)
    delete = [*released, *kept][: max(0, spare)]
    staying = [pod for pod in kept if pod not in delete]
    room = surge - sum(pod not in delete for pod in released)
    return Moves(staying[: max(0, room)], delete)


def _limits(workload: Obj) -> tuple[int, int]:
    """How many extra pods may run, and how many pods may be unavailable."""
    if workload["kind"] != "Deployment":
        return 0, 1
    if workload["spec"]["strategy"]["type"] == "Recreate":
        return 0, workload["spec"]["replicas"]
    return max_surge(workload), max_unavailable(workload)


@attrs.define
class Roller:
    """Carries out `next_moves`. Call `restore` however the update ends."""

    _client: Client
    _ready_since: dict[str, float] = attrs.Factory(dict)
    _released: list[PodInfo] = attrs.Factory(list)

    async def advance(self, workload: Obj, pods: Sequence[PodInfo], old: Collection[str]) -> None:
        """Make the next moves. `old` has the UIDs of the pods to replace."""
        selector = from_object(workload["spec"]["selector"])
        own = [pod for pod in pods if pod.is_active and selector.matches(pod.labels)]
        now = trio.current_time()
        ready = [pod.uid for pod in own if meta.condition_is(pod.obj, "Ready")]
        latest = now - workload["spec"].get("minReadySeconds", 0)
        available = [u for u in ready if self._ready_since.setdefault(u, now) <= latest or u in old]
        if not (left := [pod for pod in own if pod.uid in old]):
            return
        moves = next_moves(workload, left, available)
        for pod in moves.delete:
            with ignoring(NOT_FOUND, CONFLICT):
                await self._client.delete(PODS, pod.name, pod.namespace, uid=pod.uid)
        for pod in moves.release:
            self._released.append(pod)
            await self._label(pod, None)

    async def restore(self) -> None:
        """Return the released pods that still run to their ReplicaSets, even if cancelled."""
        with trio.move_on_after(RESTORE_SECONDS, shield=True):
            while self._released:
                pod = self._released[-1]
                with contextlib.suppress(*REQUEST_ERRORS):
                    await self._label(pod, pod.labels[HASH])
                    self._released.pop()
                    continue
                await trio.sleep(1)

    async def _label(self, pod: PodInfo, value: str | None) -> None:
        patch = {"metadata": {"labels": {HASH: value}}}
        with ignoring(NOT_FOUND):
            await self._client.patch(PODS, pod.name, pod.namespace, patch)
