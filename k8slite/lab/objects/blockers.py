"""Explains why workloads do not start, and whether waiting can still help. Pure."""

from __future__ import annotations

import enum
import re
from collections.abc import Iterator, Sequence
from typing import Final

import attrs

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.lab.journal.secrets.foreign import redacted, redacted_event
from k8slite.lab.objects.requests import label_of
from k8slite.lab.objects.states import why_not_ready, why_not_started
from k8slite.lab.objects.templates import (
    AUTOSCALER,
    REPLICATED,
    creators_of,
    of_kind,
    wanted_replicas,
)

NO_IMAGE: Final = ("ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName")
BUSY_REGISTRY: Final = re.compile(r"(?i)timeout|timed out|reset by|too ?many|\b(429|50[0234])\b")
PREEMPTION: Final = re.compile(r" (no new claims to deallocate,|preemption:).*")
PREREQUISITES: Final = (
    "secrets", "configmaps", "serviceaccounts", "persistentvolumeclaims", "persistentvolumes",
    "nodes",
)  # fmt: skip
RESTARTS_MAX: Final = 3


class Outlook(enum.IntEnum):
    """What could remove a blocker. The likeliest root cause sorts first."""

    NOTHING = enum.auto()
    NEW_OBJECT = enum.auto()
    RESTART = enum.auto()
    TIME = enum.auto()


@attrs.frozen
class Blocker:
    """Why a pod is not ready, or why a workload lacks pods."""

    obj: Obj
    reason: str
    outlook: Outlook
    container: str = ""
    """The container whose log may say more."""

    def __str__(self) -> str:
        return f"{label_of(self.obj)}: {self.reason}"


class ClusterState:
    """A cluster's workloads, pods, claims, events and RBAC objects at one moment."""

    def __init__(self, objects: Sequence[Obj]) -> None:
        self.objects = objects
        self._by_uid = {meta.uid(obj): obj for obj in objects}
        self._pods = [pod for pod in of_kind(objects, "Pod") if not meta.deleting(pod)]
        self._events: dict[str, list[Obj]] = {}
        for event in sorted(of_kind(objects, "Event"), key=lambda e: e.get("lastTimestamp") or ""):
            self._events.setdefault(event["involvedObject"].get("uid", ""), []).append(event)
        found = [*filter(None, map(self._of_pod, self._pods)), *self._of_workloads()]
        self.blockers = sorted(found, key=lambda blocker: blocker.outlook)

    def workload_of(self, obj: Obj) -> Obj:
        """Return the topmost built-in controller of an object, or the object itself."""
        for _ in ("ReplicaSet", "Deployment"):
            obj = self._by_uid.get((meta.controller_of(obj) or {}).get("uid", ""), obj)
        return obj

    def is_final(self, blocker: Blocker) -> bool:
        """Whether nothing that runs or starts in the cluster could remove a blocker."""
        if blocker.outlook is Outlook.NEW_OBJECT:
            stuck = {meta.uid(b.obj) for b in self.blockers if b.outlook <= Outlook.NEW_OBJECT}
            return not any(
                pod.owner["kind"] == "Pod"
                and not _has_ended(pod.owner)
                and meta.uid(pod.owner) not in stuck
                for pod in creators_of(PREREQUISITES, self.objects)
            )
        if blocker.outlook is Outlook.RESTART:
            return self._has_crashed_for_good(blocker)
        return blocker.outlook is Outlook.NOTHING

    def _has_crashed_for_good(self, blocker: Blocker) -> bool:
        """Whether a container still crashes after all that it could be waiting for has started."""
        status = next(s for s in _statuses(blocker.obj) if s["name"] == blocker.container)
        started = _last_exit(status).get("startedAt") or ""
        crashing = {meta.uid(b.obj) for b in self.blockers if b.outlook < Outlook.TIME}
        for pod in (pod for pod in self._pods if meta.uid(pod) not in crashing):
            ready = meta.get_condition(pod, "Ready") or {}
            is_task = pod["spec"].get("restartPolicy", "Always") != "Always"
            is_settled = _has_ended(pod) or (ready.get("status") == "True" and not is_task)
            if not is_settled or (ready.get("lastTransitionTime") or "") >= started:
                return False
        return bool(status["restartCount"] >= RESTARTS_MAX)

    def _last_event(self, obj: Obj, *reasons: str) -> str:
        """Return the message of an object's last event, if it has one of these reasons."""
        for event in self._events.get(meta.uid(obj), [])[-1:]:
            if not reasons or event.get("reason") in reasons:
                return redacted_event(event).strip()
        return ""

    def _of_workloads(self) -> Iterator[Blocker]:
        autoscalers = of_kind(self.objects, AUTOSCALER)
        for obj in of_kind(self.objects, *REPLICATED, "DaemonSet", "Job"):
            if meta.condition_is(obj, "Failed"):
                message = (meta.get_condition(obj, "Failed") or {}).get("message", "")
                yield self._of_failed_job(obj, f"{label_of(obj)} has failed ({message})")
            elif problem := why_not_scaled(obj, autoscalers):
                if refusal := self._last_event(obj, "FailedCreate"):
                    is_starting = "failed calling webhook" in refusal
                    yield Blocker(obj, refusal, Outlook.TIME if is_starting else Outlook.NEW_OBJECT)
                elif failures := self._failures_below(obj):
                    is_futile = failures[RESTARTS_MAX:] and not obj["status"].get("readyReplicas")
                    reason = f"its pods fail: {failures[-1]}"
                    yield Blocker(obj, reason, Outlook.NOTHING if is_futile else Outlook.TIME)
                elif self.workload_of(obj) is obj:
                    yield Blocker(obj, problem, Outlook.TIME)

    def _failures_below(self, workload: Obj) -> list[str]:
        """Return why a kubelet has rejected or evicted pods, which the workload then replaces."""
        statuses = (pod["status"] for pod in self._pods if meta.is_controlled_by(pod, workload))
        return [s["message"] for s in statuses if s.get("phase") == "Failed" and s.get("message")]

    def _of_failed_job(self, job: Obj, reason: str) -> Blocker:
        for pod in (pod for pod in self._pods if meta.is_controlled_by(pod, job)):
            for status in _statuses(pod):
                if _last_exit(status).get("exitCode"):
                    return Blocker(pod, reason, Outlook.NOTHING, status["name"])
        return Blocker(job, reason, Outlook.NOTHING)

    def _of_pod(self, pod: Obj) -> Blocker | None:
        if not why_not_ready(pod) or (_has_ended(pod) and meta.controller_of(pod)):
            return None
        if meta.condition_is(pod, "PodScheduled", "False"):
            reasons = [PREEMPTION.sub("", why_not_started(pod)), *self._demands(pod)]
            return Blocker(pod, " ".join(reasons), Outlook.NEW_OBJECT)
        unready = [status for status in _statuses(pod) if not status.get("ready")]
        for status in unready:
            if blocker := _of_container(pod, status):
                return blocker
        for status in (status for status in unready if "running" in status["state"]):
            reason = self._last_event(pod, "Unhealthy") or f"{status['name']} is not ready yet"
            return Blocker(pod, reason, Outlook.TIME, status["name"])
        if failure := self._last_event(pod, "FailedMount"):
            return Blocker(pod, failure, Outlook.NEW_OBJECT)
        ready = meta.get_condition(pod, "Ready") or {}
        gates = ready.get("message") if ready.get("reason") == "ReadinessGatesNotReady" else ""
        told = gates or pod["status"].get("message") or why_not_started(pod)
        reason = " ".join([told or self._last_event(pod) or "it is starting.", *self._claims(pod)])
        return Blocker(pod, reason, Outlook.NOTHING if _has_ended(pod) else Outlook.TIME)

    def _demands(self, pod: Obj) -> Iterator[str]:
        """Name what the scheduler's message only alludes to."""
        if selector := pod["spec"].get("nodeSelector"):
            yield f"Its nodeSelector is {','.join(map('='.join, selector.items()))}."
        yield from self._claims(pod)

    def _claims(self, pod: Obj) -> Iterator[str]:
        sources = (volume.get("persistentVolumeClaim") for volume in pod["spec"].get("volumes", ()))
        keys = {f"{meta.namespace(pod)}/{source['claimName']}" for source in sources if source}
        for claim in of_kind(self.objects, "PersistentVolumeClaim"):
            if meta.key(claim) in keys and claim["status"].get("phase") != "Bound":
                name = claim["spec"].get("storageClassName", "")
                why = self._last_event(claim) or "it has no volume"
                yield f"Its claim {meta.name(claim)} of storage class {name!r} is pending: {why}"


def why_not_scaled(workload: Obj, autoscalers: Sequence[Obj]) -> str:
    """Explain why a workload does not yet have all the ready pods that it will have."""
    wanted = wanted_replicas(workload, autoscalers)
    if wanted != workload["spec"].get("replicas", 1):
        return f"its autoscaler has not scaled it to {wanted} replicas yet"
    return why_not_ready(workload)


def _of_container(pod: Obj, status: Obj) -> Blocker | None:
    waiting = status["state"].get("waiting") or {}
    told = f"{waiting.get('reason')}: {waiting.get('message', '')}"
    if waiting.get("reason") in NO_IMAGE:
        return Blocker(pod, told, Outlook.TIME if BUSY_REGISTRY.search(told) else Outlook.NOTHING)
    if waiting.get("reason") in ("CreateContainerConfigError", "CreateContainerError"):
        return Blocker(pod, told, Outlook.NEW_OBJECT)
    ended = _last_exit(status)
    is_lost_in_reboot = waiting and ended.get("reason") == "ContainerStatusUnknown"
    if not ended or is_lost_in_reboot or "running" in status["state"]:
        return None
    message = redacted(ended.get("message") or "")
    details = filter(None, [waiting.get("reason"), ended.get("reason"), message])
    reason = f"{status['name']} exited with code {ended['exitCode']} ({', '.join(details)})"
    outlook = Outlook.NOTHING if _has_ended(pod) else Outlook.RESTART
    return Blocker(pod, reason, outlook, status["name"])


def _statuses(pod: Obj) -> list[Obj]:
    status = pod["status"]
    return [*status.get("initContainerStatuses", ()), *status.get("containerStatuses", ())]


def _last_exit(status: Obj) -> Obj:
    return status["state"].get("terminated") or status.get("lastState", {}).get("terminated") or {}


def _has_ended(pod: Obj) -> bool:
    return pod["status"].get("phase") in ("Succeeded", "Failed")
