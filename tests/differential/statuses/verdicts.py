"""Summarizes an object's status, with the verdicts that clients derive from it (pure).

kstatus is the library with which Helm 4 and Flux wait. Both verdicts model the clients' rules.
"""

from __future__ import annotations

from collections import Counter

from k8slite.api.meta import Obj, condition_is, deleting, get_condition

READY, FAILED, WAITING = "ready", "failed", "waiting"
IGNORED = ("observedGeneration", "terminatingReplicas")
"""The first is shown beside the generation, and Kubernetes 1.34 does not set the second."""


def summary(obj: Obj) -> str:
    """Return "CLAIMS | DETAILS", where the claims are conditions and verdicts."""
    status = obj.get("status") or {}
    conditions = status.get("conditions") or ()
    claims = sorted(f"{c['type']}={c['status']}/{c.get('reason')}" for c in conditions)
    verdicts = {"kstatus": kstatus(obj), "rollout": rollout_status(obj)}
    claims += [f"{client}={verdict}" for client, verdict in verdicts.items() if verdict != WAITING]
    details = [f"{k}={n}" for k, n in sorted(_counts(obj).items()) if n and k not in IGNORED]
    if "observedGeneration" in status:
        details.append(f"observed={status['observedGeneration']}/{obj['metadata']['generation']}")
    return " ".join([*claims, "|", *details])


def kstatus(obj: Obj) -> str:
    status, n = obj.get("status") or {}, _counts(obj)
    generation, size = obj["metadata"].get("generation"), obj["spec"].get("replicas")
    if deleting(obj) or status.get("observedGeneration", generation) != generation:
        return WAITING
    ready, failed = True, False
    match obj["kind"]:
        case "CustomResourceDefinition":
            ready = condition_is(obj, "Established")
            failed = _reason(obj, "NamesAccepted").endswith("Conflict") or (
                not ready and _reason(obj, "Established") not in ("", "Installing")
            )
        case "Deployment":
            failed = _reason(obj, "Progressing") == "ProgressDeadlineExceeded"
            ready = (
                size == n["replicas"] == n["updatedReplicas"] == n["availableReplicas"]
                and _reason(obj, "Progressing") == "NewReplicaSetAvailable"
                and condition_is(obj, "Available")
            )
        case "ReplicaSet":
            ready = size == n["replicas"] == n["fullyLabeledReplicas"] == n["availableReplicas"]
            ready &= not condition_is(obj, "ReplicaFailure")
        case "StatefulSet" if _rolls(obj):
            ready = size == n["replicas"] == n["readyReplicas"] and _is_updated(obj)
        case "DaemonSet":
            ready = "observedGeneration" in status and _daemons_are_available(n)
        case "Job":
            ready, failed = "startTime" in status, condition_is(obj, "Failed")
    return FAILED if failed else READY if ready else WAITING


def rollout_status(obj: Obj) -> str:
    """Return the verdict of `kubectl rollout status`, or WAITING if it does not apply."""
    n, size = _counts(obj), obj["spec"].get("replicas")
    if n["observedGeneration"] < obj["metadata"].get("generation", 0):
        return WAITING
    ready = False
    match obj["kind"]:
        case "Deployment":
            if _reason(obj, "Progressing") == "ProgressDeadlineExceeded":
                return FAILED
            ready = max(size, n["replicas"]) <= n["updatedReplicas"] <= n["availableReplicas"]
        case "StatefulSet" if _rolls(obj):
            ready = n["readyReplicas"] >= size and _is_updated(obj)
        case "DaemonSet" if _rolls(obj):
            ready = _daemons_are_available(n)
    return READY if ready else WAITING


def _counts(obj: Obj) -> Counter[str]:
    return Counter({k: v for k, v in (obj.get("status") or {}).items() if isinstance(v, int)})


def _reason(obj: Obj, condition: str) -> str:
    return (get_condition(obj, condition) or {}).get("reason", "")


def _rolls(obj: Obj) -> bool:
    return obj["spec"]["updateStrategy"]["type"] == "RollingUpdate"


def _is_updated(stateful_set: Obj) -> bool:
    spec = stateful_set["spec"]
    partition = spec["updateStrategy"].get("rollingUpdate", {}).get("partition", 0)
    return _counts(stateful_set)["updatedReplicas"] >= spec["replicas"] - partition


def _daemons_are_available(n: Counter[str]) -> bool:
    return min(n["updatedNumberScheduled"], n["numberAvailable"]) >= n["desiredNumberScheduled"]
