"""Functions that the scheduler provides to plugins: writes to the API, and waking pods.

External plugins find them as `handle.services`, with the API client as `api`.
"""

from __future__ import annotations

import logging
import random
from collections.abc import Callable, Mapping, Sequence

import trio

from k8slite.api.kinds import PODS
from k8slite.api.meta import (
    copy,
    disruption_target,
    format_time,
    get_condition,
    name,
    resource_version,
    set_condition,
    uid,
)
from k8slite.api.status import CONFLICT, NOT_FOUND, ApiError
from k8slite.client.api import Api
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.client.events import EventRecorder
from k8slite.scheduler.bind.claims import ClaimBinder
from k8slite.scheduler.bind.permit import WaitingPods
from k8slite.scheduler.bind.volumes import VolumeBinder
from k8slite.scheduler.cache.pod_info import PodInfo
from k8slite.scheduler.cache.snapshot import Snapshot
from k8slite.scheduler.extenders import Extenders
from k8slite.scheduler.profile import Profile
from raftkv.base.host import Host

log = logging.getLogger(__name__)
ATTEMPTS = 5


class Services:
    """The services during one leadership. `activate(uid, gated_only)` retries a pod."""

    def __init__(
        self,
        api: Api,
        host: Host,
        recorder: EventRecorder,
        snapshot: Snapshot,
        nursery: trio.Nursery,
        activate: Callable[[str, bool], None],
    ) -> None:
        self.api = api
        self.activate = activate
        self.recorder = recorder
        self.waiting = WaitingPods()
        self.volumes = VolumeBinder(api, snapshot)
        self.claims = ClaimBinder(api, snapshot, host, recorder)
        self.extenders: Extenders | None = None
        self._host = host
        self._snapshot = snapshot
        self._nursery = nursery
        self._profiles: Mapping[str, Profile] = {}

    @property
    def rng(self) -> random.Random:
        """The scheduler's source of random numbers, which is seeded in a simulation."""
        return self._host.rng

    def use(self, profiles: Mapping[str, Profile]) -> None:
        """Set the profiles. Called once, when the plugins have been created."""
        self._profiles = profiles

    def profile(self, scheduler_name: str) -> Profile:
        """Return the profile with this scheduler name. Raises KeyError."""
        return self._profiles[scheduler_name]

    async def bind(self, pod: PodInfo, node: str) -> None:
        """Create the Binding. Raises REQUEST_ERRORS."""
        binding = {
            "apiVersion": "v1",
            "kind": "Binding",
            "metadata": {"name": name(pod.pod), "namespace": pod.namespace, "uid": pod.uid},
            "target": {"apiVersion": "v1", "kind": "Node", "name": node},
        }
        own = name(pod.pod)
        await self.api.create(
            PODS, binding, namespace=pod.namespace, name=own, subresource="binding"
        )

    async def evict(self, pod: PodInfo, victims: Sequence[PodInfo], node: str) -> bool:
        """Delete the victims of a preemption. Returns False if one could not be deleted."""
        failures: list[str] = []

        async def one(victim: PodInfo) -> None:
            try:
                await self._evict(pod, victim, node)
            except REQUEST_ERRORS as error:
                log.info("pod=%s victim=%s error=%s", pod.key, victim.key, error)
                failures.append(victim.key)

        async with trio.open_nursery() as nursery:
            for victim in victims:
                nursery.start_soon(one, victim)
        return not failures

    async def _evict(self, pod: PodInfo, victim: PodInfo, node: str) -> None:
        held = self.waiting.get(victim.uid)
        if held is not None:
            held.reject("DefaultPreemption", "preempted")
        else:
            try:
                await self._mark(victim, pod.scheduler_name)
                await self.api.delete(PODS, name(victim.pod), victim.namespace, uid=victim.uid)
            except ApiError as error:
                if error.code != NOT_FOUND:
                    raise
                return
        message = f"Preempted by pod {pod.uid} on node {node}"
        self.recorder.event(victim.pod, "Normal", "Preempted", message)

    async def _mark(self, victim: PodInfo, scheduler_name: str) -> None:
        """Set the condition DisruptionTarget, so that Jobs do not count this as a failure."""
        why = f"{scheduler_name}: preempting to accommodate a higher priority pod"
        condition = disruption_target(victim.pod, "PreemptionByScheduler", why)
        live = victim.pod
        for attempt in range(ATTEMPTS):
            if (get_condition(live, "DisruptionTarget") or {}).get("status") == "True":
                return
            status = {"conditions": copy((live.get("status") or {}).get("conditions") or [])}
            set_condition(status, condition, format_time(self._host.now()))
            held = {"uid": victim.uid, "resourceVersion": resource_version(live)}
            patch = {"metadata": held, "status": status}
            try:
                await self.api.patch(
                    PODS, name(live), victim.namespace, patch, subresource="status"
                )
                return
            except ApiError as error:
                if error.code != CONFLICT or attempt == ATTEMPTS - 1:
                    raise
            live = await self.api.get(PODS, name(live), victim.namespace)
            if uid(live) != victim.uid:
                return

    def denominate(self, pod: PodInfo) -> None:
        """Cancel a nomination, since a pod with higher priority takes the node."""
        self._snapshot.withdraw(pod)
        self._nursery.start_soon(self._clear_nomination, pod)
        self.activate(pod.uid, False)

    async def _clear_nomination(self, pod: PodInfo) -> None:
        patch = {"metadata": {"uid": pod.uid}, "status": {"nominatedNodeName": None}}
        try:
            await self.api.patch(PODS, name(pod.pod), pod.namespace, patch, subresource="status")
        except REQUEST_ERRORS as error:
            log.info("pod=%s nomination not cleared error=%s", pod.key, error)
