"""Decides the next step of a Job (pure): completion or failure, its status, and its pods.

`job_counting` counts finished pods, `job_pods` decides which ones to create or delete.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from k8slite.api.kinds import PODS
from k8slite.api.meta import Obj, condition_is, copy, deleting, format_time, parse_time, uid
from k8slite.controllers.actions import Action, Patch, delete
from k8slite.controllers.jobs.job_backoff import Backoff
from k8slite.controllers.jobs.job_counting import (
    Tally,
    count,
    has_failed,
    is_tracked,
    release_tracking,
)
from k8slite.controllers.jobs.job_pods import awaiting_successors, size
from k8slite.controllers.jobs.job_policies import success_rule, verdict
from k8slite.controllers.workloads.pods import is_ready, is_terminal, restarts_of

NO_LIMIT = 2**31 - 1
UNCOUNTED_MAX = 500
"""The most uids in the status at a time, to keep it small. The others wait."""
REACHED = ("CompletionsReached", "Reached expected number of succeeded pods")
BACKOFF_LIMIT = ("BackoffLimitExceeded", "Job has reached the specified backoff limit")
DEADLINE = ("DeadlineExceeded", "Job was active longer than specified deadline")
FAILED_INDEXES = ("FailedIndexes", "Job has failed indexes")
TOO_MANY_INDEXES = (
    "MaxFailedIndexesExceeded",
    "Job has exceeded the specified maximal number of failed indexes",
)
TOO_MANY_SUCCEEDED = (
    "Warning",
    "TooManySucceededPods",
    "Too many succeeded pods running after completion count reached",
)
SUSPENDED = ("JobSuspended", "Job suspended")
RESUMED = ("JobResumed", "Job resumed")
End = tuple[bool, str, str]
"""(success, reason, message)"""


class JobPlan(NamedTuple):
    """The actions of one Job sync.

    The status is written first, unless it is None. Then finalizers are removed, and pods are either
    created or deleted. The plan also has events as (type, reason, message), and when to sync again.
    """

    status: Obj | None
    released: list[Patch]
    pods: list[Action]
    notes: list[tuple[str, str, str]]
    again: float | None


def is_finished(job: Obj) -> bool:
    return condition_is(job, "Complete") or condition_is(job, "Failed")


def plan(
    job: Obj, pods: Sequence[Obj], now: float, backoff: Backoff, backoff_seconds: float
) -> JobPlan:
    """Decide a Job's next step, given all of its pods, including finished ones."""
    old = job.get("status") or {}
    status = copy(old)
    # Pods that are deleted together with their Job have not failed.
    tally = count(job, [p for p in pods if not deleting(p)] if deleting(job) else pods)
    active = [p for p in pods if not is_terminal(p) and not deleting(p)]
    notes: list[tuple[str, str, str]] = []
    actions: list[Action] = []
    taken_back: Sequence[Obj] = ()
    again: float | None = None
    if not is_finished(job) and not deleting(job):
        stamp = format_time(now)
        suspended = bool(job["spec"].get("suspend"))
        if not suspended and "startTime" not in status:
            status["startTime"] = stamp
        end = _ending(job, status, tally, active, pods, now)
        if end is not None:
            actions = [delete(PODS, pod) for pod in active]
            if end[0]:
                taken_back = active  # no longer needed, which is no failure
            else:
                for pod in filter(is_tracked, active):
                    tally.add_failure(job, pod)
            _note_end(job, status, end, tally, pods, stamp, notes)
        else:
            _note_suspension(status, suspended, stamp, notes)
            if suspended:
                taken_back = active
            else:
                sizing = size(job, tally, active, pods, now, backoff, backoff_seconds)
                taken_back, actions, again = sizing.surplus, sizing.creations, sizing.again
            actions = [*actions, *(delete(PODS, pod) for pod in taken_back)]
        again = _sooner(again, _deadline_in(job, status, now))
    _fill_counts(job, status, tally, active, pods)
    held = [] if _end_is_decided(status) else awaiting_successors(job, tally, pods)
    free = {*_written(old), *tally.settled} - {*map(uid, held)} | {*map(uid, taken_back)}
    released = [release_tracking(p) for p in pods if uid(p) in free and is_tracked(p)]
    return JobPlan(status if status != old else None, released, actions, notes, again)


def _written(status: Obj) -> list[str]:
    """Return the uids in the stored status. Only these pods may lose their finalizer."""
    waiting = status.get("uncountedTerminatedPods") or {}
    return [*(waiting.get("succeeded") or ()), *(waiting.get("failed") or ())]


def _end_is_decided(status: Obj) -> bool:
    return condition_is({"status": status}, "SuccessCriteriaMet") or condition_is(
        {"status": status}, "FailureTarget"
    )


def _fill_counts(
    job: Obj, status: Obj, tally: Tally, active: Sequence[Obj], pods: Sequence[Obj]
) -> None:
    numbers = {"active": len(active), "succeeded": tally.succeeded, "failed": tally.failed}
    for field, number in numbers.items():
        if number:
            status[field] = number
        else:
            status.pop(field, None)
    status["ready"] = sum(map(is_ready, active))
    status["terminating"] = sum(deleting(p) and not is_terminal(p) for p in pods)
    waiting: Obj = {}
    succeeded = tally.waiting_succeeded[:UNCOUNTED_MAX]
    failed = tally.waiting_failed[: UNCOUNTED_MAX - len(succeeded)]
    waiting |= {"succeeded": succeeded} if succeeded else {}
    waiting |= {"failed": failed} if failed else {}
    status["uncountedTerminatedPods"] = waiting
    if tally.indexes:
        status["completedIndexes"] = str(tally.indexes)
    else:
        status.pop("completedIndexes", None)
    if job["spec"].get("backoffLimitPerIndex") is not None:
        status["failedIndexes"] = str(tally.failed_indexes)


def _ending(
    job: Obj, status: Obj, tally: Tally, active: Sequence[Obj], pods: Sequence[Obj], now: float
) -> End | None:
    """Return the Job's result, if it is decided.

    As in Kubernetes, failures are checked before success.
    """
    decided = {c["type"]: c for c in status.get("conditions") or () if c["status"] == "True"}
    for kind, success in (("SuccessCriteriaMet", True), ("FailureTarget", False)):
        if kind in decided:
            return success, decided[kind]["reason"], decided[kind]["message"]
    spec = job["spec"]
    for pod in pods:
        judged = verdict(job, pod) if has_failed(job, pod) else None
        if judged is not None and judged.action == "FailJob":
            return False, "PodFailurePolicy", judged.message
    per_index = spec.get("backoffLimitPerIndex") is not None
    limit = spec.get("backoffLimit", NO_LIMIT if per_index else 6)
    if tally.all_failed > limit or restarts_of(pods) >= max(1, limit):
        return False, *BACKOFF_LIMIT
    left = _deadline_in(job, status, now)
    if left is not None and left <= 0:
        return False, *DEADLINE
    completions = spec.get("completions")
    if per_index:
        lost = len(tally.failed_indexes)
        most = spec.get("maxFailedIndexes")
        if most is not None and lost > most:
            return False, *TOO_MANY_INDEXES
        if lost and lost + len(tally.indexes) >= completions:
            return False, *FAILED_INDEXES
    matched = success_rule(job, tally.indexes)
    if matched:
        return True, "SuccessPolicy", matched
    if completions is None:
        last = not active or spec.get("suspend")
        return (True, *REACHED) if tally.all_succeeded and last else None
    return (True, *REACHED) if tally.all_succeeded >= completions else None


def _note_end(
    job: Obj,
    status: Obj,
    end: End,
    tally: Tally,
    pods: Sequence[Obj],
    stamp: str,
    notes: list[tuple[str, str, str]],
) -> None:
    """Set the interim condition. Set the final one when no pod runs and all are counted."""
    success, reason, message = end
    interim = "SuccessCriteriaMet" if success else "FailureTarget"
    _add_condition(status, interim, "True", reason, message, stamp)
    running = any(not is_terminal(p) for p in pods)
    if running or tally.waiting_succeeded or tally.waiting_failed:
        return
    if _add_condition(status, "Complete" if success else "Failed", "True", reason, message, stamp):
        if success:
            status["completionTime"] = stamp
            if tally.succeeded > job["spec"].get("completions", tally.succeeded):
                notes.append(TOO_MANY_SUCCEEDED)
            notes.append(("Normal", "Completed", "Job completed"))
        else:
            notes.append(("Warning", reason, message))


def _add_condition(
    status: Obj, kind: str, value: str, reason: str, message: str, stamp: str
) -> bool:
    """Set a condition. Returns False if it is unchanged."""
    conditions = status.setdefault("conditions", [])
    new = {
        "type": kind,
        "status": value,
        "reason": reason,
        "message": message,
        "lastProbeTime": stamp,
        "lastTransitionTime": stamp,
    }
    for i, old in enumerate(conditions):
        if old["type"] == kind:
            if old["status"] == value:
                return False
            conditions[i] = new
            return True
    conditions.append(new)
    return True


def _note_suspension(
    status: Obj, suspended: bool, stamp: str, notes: list[tuple[str, str, str]]
) -> None:
    was = condition_is({"status": status}, "Suspended")
    if suspended and not was:
        _add_condition(status, "Suspended", "True", *SUSPENDED, stamp)
        status.pop("startTime", None)
        notes.append(("Normal", "Suspended", "Job suspended"))
    elif was and not suspended:
        _add_condition(status, "Suspended", "False", *RESUMED, stamp)
        status["startTime"] = stamp
        notes.append(("Normal", "Resumed", "Job resumed"))


def _deadline_in(job: Obj, status: Obj, now: float) -> float | None:
    seconds = job["spec"].get("activeDeadlineSeconds")
    if seconds is None or not status.get("startTime") or job["spec"].get("suspend"):
        return None
    return parse_time(status["startTime"]) + float(seconds) - now


def _sooner(a: float | None, b: float | None) -> float | None:
    times = [t for t in (a, b) if t is not None and t > 0]
    return min(times, default=None)
