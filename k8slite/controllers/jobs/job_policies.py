"""Policies of a Job for failures and success of single pods and indexes (pure).

The failure count of an index is kept in annotations, which are passed on from a failed pod to its
successor.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from k8slite.api import meta
from k8slite.api.meta import Obj, key
from k8slite.api.values.numbers import is_count
from k8slite.controllers.jobs.job_indexes import Indexes

FAILURES = "batch.kubernetes.io/job-index-failure-count"
IGNORED = "batch.kubernetes.io/job-index-ignored-failure-count"
MANAGED_BY_US = "kubernetes.io/job-controller"


class Verdict(NamedTuple):
    """The result of a pod failure policy: FailJob, FailIndex, Ignore or Count, and the reason."""

    action: str
    message: str


def is_ours(job: Obj) -> bool:
    """Return whether this controller manages the Job, and not an external one (`managedBy`)."""
    return job["spec"].get("managedBy") in (None, MANAGED_BY_US)


def verdict(job: Obj, pod: Obj) -> Verdict | None:
    """Return the first rule of the pod failure policy that matches a failed pod, or None."""
    rules = (job["spec"].get("podFailurePolicy") or {}).get("rules") or ()
    for number, rule in enumerate(rules):
        action = rule["action"]
        if action == "FailIndex" and job["spec"].get("backoffLimitPerIndex") is None:
            continue
        why = _by_exit_code(rule.get("onExitCodes"), pod) or _by_condition(
            rule.get("onPodConditions") or (), pod
        )
        if why:
            return Verdict(action, f"{why} matching {action} rule at index {number}")
    return None


def _by_exit_code(wanted: Obj | None, pod: Obj) -> str:
    if wanted is None:
        return ""
    status = pod.get("status") or {}
    containers = [
        *(status.get("containerStatuses") or ()),
        *(status.get("initContainerStatuses") or ()),
    ]
    for container in containers:
        if wanted.get("containerName") not in (None, "", container["name"]):
            continue
        ended = (container.get("state") or {}).get("terminated")
        if ended is None or not ended.get("exitCode"):
            continue
        inside = ended["exitCode"] in wanted["values"]
        if inside == (wanted["operator"] == "In"):
            return (
                f"Container {container['name']} for pod {key(pod)} failed with exit code "
                f"{ended['exitCode']}"
            )
    return ""


def _by_condition(patterns: Sequence[Obj], pod: Obj) -> str:
    for condition in (pod.get("status") or {}).get("conditions") or ():
        for pattern in patterns:
            same_type = condition["type"] == pattern["type"]
            if same_type and condition["status"] == pattern.get("status", "True"):
                return f"Pod {key(pod)} has condition {condition['type']}"
    return ""


def failures_of(pod: Obj) -> int:
    """Return the number of failures of the pod's index before this pod."""
    text = meta.annotations(pod).get(FAILURES, "0")
    return int(text) if is_count(text) else 0


def fails_index(job: Obj, pod: Obj) -> bool:
    """Return whether this failure makes the pod's index fail."""
    limit = job["spec"].get("backoffLimitPerIndex")
    if limit is None:
        return False
    found = verdict(job, pod)
    if found is not None and found.action in ("FailIndex", "Ignore"):
        return found.action == "FailIndex"
    return bool(failures_of(pod) >= limit)


def next_failures(job: Obj, failed: Sequence[Obj]) -> dict[str, str]:
    """Return the annotations for the successor of these failed pods, which have the same index."""
    if job["spec"].get("backoffLimitPerIndex") is None:
        return {}
    failures = ignored = 0
    for pod in failed:
        found = verdict(job, pod)
        skip = found is not None and found.action == "Ignore"
        failures = max(failures, failures_of(pod) + (not skip))
        before = meta.annotations(pod).get(IGNORED, "0")
        ignored = max(ignored, (int(before) if is_count(before) else 0) + skip)
    return {FAILURES: str(failures), **({IGNORED: str(ignored)} if ignored else {})}


def success_rule(job: Obj, completed: Indexes) -> str:
    """Return the rule of the success policy that the completed indexes satisfy, or "" if none."""
    rules = (job["spec"].get("successPolicy") or {}).get("rules") or ()
    for number, rule in enumerate(rules):
        done = len(completed)
        named = rule.get("succeededIndexes")
        least = rule.get("succeededCount")
        if named:
            wanted = Indexes(named, job["spec"].get("completions") or 0)
            done += len(wanted) - len(completed | wanted)  # those in both
            least = len(wanted) if least is None else min(least, len(wanted))
        if done and done >= least:
            return f"Matched rules at index {number}"
    return ""
