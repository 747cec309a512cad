"""Notices that a rollout or a drain cannot progress."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Final

import attrs
import trio

from k8slite.api import meta
from k8slite.api.kinds import EVENTS, LEASES, POD_DISRUPTION_BUDGETS, PODS
from k8slite.api.meta import Obj
from k8slite.client.client import Client
from k8slite.lab.objects.blockers import PREEMPTION
from k8slite.lab.objects.states import why_unschedulable
from k8slite.lab.targets.pods import PodInfo

CALM_SECONDS: Final = 12.0
"""Longer than the scheduler's longest back-off, after which it retries a pod."""
DECIDERS: Final = ("kube-controller-manager", "kube-scheduler")
RENEWALS_MIN: Final = 4
"""How often each decider must renew its Lease to show that the calm is not its own outage."""
MULTI_ATTACH: Final = "Multi-Attach error"


class Stalled(Exception):
    """A task cannot finish, and no pod is on its way to change that."""


def why_blocked(pod: PodInfo, attach_errors: Mapping[str, str], pods: Sequence[PodInfo]) -> str:
    """Explain why a pod cannot start until another pod makes way, or return "".

    `attach_errors` has the Multi-Attach events by pod UID, and `pods` are all pods.
    """
    status = pod.obj.get("status", {})
    if status.get("phase") != "Pending" or status.get("nominatedNodeName"):
        return ""
    if reason := why_unschedulable(pod.obj):
        return f"{pod.name} cannot be scheduled: {PREEMPTION.sub('', reason).rstrip('.')}"
    if pod.uid not in attach_errors or pod.ip:
        return ""
    # The event outlives its reason, so another node must still use one of the claims.
    elsewhere = (other for other in pods if other.is_active and other.node != pod.node)
    is_held = any(_claims(pod) & _claims(other) for other in elsewhere)
    return f"{pod.name} cannot start: {attach_errors[pod.uid]}" if is_held else ""


def _claims(pod: PodInfo) -> set[tuple[str, str]]:
    sources = (volume.get("persistentVolumeClaim") for volume in pod.obj["spec"].get("volumes", ()))
    return {(pod.namespace, source["claimName"]) for source in sources if source}


@attrs.define
class StallDetector:
    """Follows the pods of one task. The caller polls `why_stalled`."""

    _client: Client
    _min_ready_seconds: float = 0.0
    _began: float = attrs.Factory(trio.current_time)
    _progressed: float = attrs.Factory(trio.current_time)
    _state: object = None
    _renewals: dict[str, set[str]] = attrs.Factory(dict)

    async def why_stalled(
        self, pods: Sequence[PodInfo], creators: Collection[str] = (), refusal: str = ""
    ) -> str:
        """Return the obstacle if nothing has moved for a while and nothing will, or else "".

        `creators` are the UIDs of controllers that may lack pods, and `refusal` is an obstacle
        that the caller has met. Raises the errors of requests.
        """
        now = trio.current_time()
        unready = [pod for pod in pods if not meta.condition_is(pod.obj, "Ready")]
        listed = (await self._client.list(LEASES, "kube-system")).items
        leases = {meta.name(obj): obj["spec"] for obj in listed if meta.name(obj) in DECIDERS}
        terms = [lease.get("acquireTime") for lease in leases.values()]
        state = terms, {(pod.uid, pod.node, pod in unready) for pod in pods}
        if state != self._state or any(meta.deleting(pod.obj) for pod in pods):
            self._state = state
            self._progressed = now
            self._renewals = {}
        for name, lease in leases.items():
            self._renewals.setdefault(name, set()).add(lease.get("renewTime", ""))
        overdue = now - self._progressed - CALM_SECONDS - self._min_ready_seconds
        if overdue < 0 or any(len(seen) <= RENEWALS_MIN for seen in self._renewals.values()):
            return ""
        budgets = (await self._client.list(POD_DISRUPTION_BUDGETS)).items if refusal else []
        if any(budget.get("status", {}).get("disruptedPods") for budget in budgets):
            return ""  # its controller has not seen the last eviction yet
        everything = PodInfo.of((await self._client.list(PODS)).items)
        events = (await self._client.list(EVENTS, fields="type=Warning")).items
        attach_errors = _messages(events, "FailedAttachVolume", MULTI_ATTACH)
        obstacles = [why_blocked(pod, attach_errors, everything) for pod in unready]
        # Any pod that terminates may free a node, a volume or a quota.
        if not all(obstacles) or any(meta.deleting(pod.obj) for pod in everything):
            self._progressed = now
            return ""
        failures = [
            text for uid, text in _messages(events, "FailedCreate").items() if uid in creators
        ]
        # A controller doubles its back-off, so it may wait as long again as it has been failing.
        if failures and overdue < self._progressed - self._began:
            return ""
        return next(filter(None, [refusal, *obstacles, *failures]), "")


def _messages(events: Sequence[Obj], reason: str, prefix: str = "") -> dict[str, str]:
    return {
        event["involvedObject"].get("uid", ""): event.get("message", "")
        for event in events
        if event.get("reason") == reason and event.get("message", "").startswith(prefix)
    }
