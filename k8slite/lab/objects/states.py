"""Explains why an object is not yet ready, or not yet in its expected state (pure)."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any, Final

import attrs

from k8slite.api.meta import Obj, condition_is, get_condition
from k8slite.lab.journal.secrets.foreign import redacted

NOT_YET: Final = (LookupError, TypeError, AssertionError)
"""What a check raises when it looks at fields that an object does not have yet."""
_MISSING: Final = object()


def why_not_ready(obj: Obj) -> str:
    """Explain why an object is not ready, or return "" if it is."""
    kind = obj["kind"]
    spec = obj.get("spec") or {}
    status = obj.get("status") or {}
    if obj["apiVersion"] == "apps/v1" and kind != "ControllerRevision":
        if status.get("observedGeneration", 0) < obj["metadata"].get("generation", 0):
            return "its controller has not seen it yet"
        wanted = spec.get("replicas", 1)
        ready = status.get("readyReplicas", 0)
        if kind == "DaemonSet":
            wanted = status.get("desiredNumberScheduled", 0)
            ready = status.get("numberReady", 0)
        elif kind == "Deployment":
            old = status.get("replicas", 0) - status.get("updatedReplicas", 0)
            if old > 0 and ready - old < wanted:
                return f"its rollout is unfinished (ready pods: {ready}, old pods: {old})"
        return f"{ready} of {wanted} pods are ready" if ready < wanted else ""
    match obj["apiVersion"], kind:
        case "v1", "Pod":
            is_ready = condition_is(obj, "Ready") or status.get("phase") == "Succeeded"
        case "batch/v1", "Job":
            is_ready = condition_is(obj, "Complete") or status.get("ready") or spec.get("suspend")
        case _, "CustomResourceDefinition":
            is_ready = condition_is(obj, "Established")
        case _:
            is_ready = get_condition(obj, "Ready") is None or condition_is(obj, "Ready")
    return "" if is_ready else "it is not ready"


def is_running_job(job: Obj) -> bool:
    """Whether a Job has neither ended nor been suspended."""
    has_ended = condition_is(job, "Complete") or condition_is(job, "Failed")
    return not has_ended and not job["spec"].get("suspend")


def why_unschedulable(pod: Obj) -> str:
    """Return the scheduler's message if it has found no node for this pod, or else ""."""
    scheduled = get_condition(pod, "PodScheduled") or {}
    return str(scheduled.get("message", "")) if scheduled.get("reason") == "Unschedulable" else ""


def why_not_started(pod: Obj) -> str:
    """Return the scheduler's or kubelet's reason why a pod is not starting, if any."""
    scheduled = get_condition(pod, "PodScheduled") or {}
    if scheduled.get("status") == "False":
        return str(scheduled.get("message", ""))
    status = pod.get("status") or {}
    for container in (
        *status.get("initContainerStatuses", ()),
        *status.get("containerStatuses", ()),
    ):
        waiting = container.get("state", {}).get("waiting", {})
        if waiting.get("message"):
            return f"{waiting.get('reason')}: {waiting['message']}"
    return ""


@attrs.frozen
class Expectation:
    """The state that `Cluster.wait_for` awaits. All parts that are given must hold."""

    condition: str = ""
    fields: Mapping[str, Any] = attrs.field(factory=dict)
    check: Callable[[Obj], object] | None = None

    def problem(self, obj: Obj) -> str:
        """Describe the first unmet expectation, or return "" if all are met."""
        holds, seen = condition_state(obj, self.condition) if self.condition else (True, "")
        if not holds:
            return seen
        for path, wanted in self.fields.items():
            if (found := _field(obj, path)) != wanted:
                return (
                    f"{path} is {'missing' if found is _MISSING else repr(found)}, not {wanted!r}"
                )
        try:
            return "" if self.check is None or self.check(obj) else "the check is false"
        except NOT_YET as error:
            return f"the check raises {error!r}"


def condition_state(obj: Obj, condition: str) -> tuple[bool, str]:
    """Whether a condition such as `Ready` or `Ready=False` holds, and what was seen.

    As for `kubectl wait`, case does not matter, and it must be about the current generation.
    """
    name, _, wanted = condition.partition("=")
    status = obj.get("status")
    listed = status.get("conditions") if isinstance(status, dict) else None
    for found in listed if isinstance(listed, list) else ():
        if not isinstance(found, dict) or str(found.get("type")).lower() != name.lower():
            continue
        seen = f"{found['type']} is {found.get('status')}"
        if str(found.get("status")).lower() != (wanted or "True").lower():
            why = ": ".join(str(found[key]) for key in ("reason", "message") if found.get(key))
            return False, seen + (f" ({redacted(why)})" if why else "")
        observed = found.get("observedGeneration")
        if observed is None:  # 0 is a generation too
            observed = obj["status"].get("observedGeneration")
        current = obj["metadata"].get("generation", 0)
        if isinstance(observed, int) and observed < current:
            return False, f"{name} is about generation {observed}, and the object has {current}"
        return True, seen
    return False, f"it has no condition {name}"


def _field(value: Any, path: str) -> Any:
    """The value at a path such as `spec.containers[0].image`. A key may contain dots."""
    rest = path.lstrip(".")
    if not rest:
        return value
    if isinstance(value, list) and (index := re.match(r"\[(\d+)\]", rest)):
        number = int(index[1])
        return _field(value[number], rest[index.end() :]) if number < len(value) else _MISSING
    if isinstance(value, dict):
        for key in sorted(value, key=len, reverse=True):
            if rest.startswith(key) and rest[len(key) :][:1] in ("", ".", "["):
                return _field(value[key], rest[len(key) :])
    return _MISSING
