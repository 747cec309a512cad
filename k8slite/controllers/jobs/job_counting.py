"""Counts the finished pods of a Job, each exactly once (pure).

Each pod has a finalizer, so it cannot disappear uncounted. First its uid is written to the status
as uncounted, then its finalizer is removed. When the cache shows this, the count is increased and
the uid removed. After a crash, the last step is repeated. Completed indexes of an Indexed Job need
no uids, since the status lists the indexes.
"""

from __future__ import annotations

from collections.abc import Sequence

from attrs import define, field

from k8slite.api.kinds import PODS
from k8slite.api.meta import Obj, deleting, uid
from k8slite.controllers.actions import Patch, patch_metadata
from k8slite.controllers.expectations import is_known_deleted
from k8slite.controllers.jobs.job_indexes import Indexes, index_of
from k8slite.controllers.jobs.job_policies import fails_index, verdict
from k8slite.controllers.workloads.pods import phase

TRACKING = "batch.kubernetes.io/job-tracking"


@define
class Tally:
    """Finished pods: those counted in the status, and those whose finalizer must be removed."""

    succeeded: int
    failed: int
    waiting_succeeded: list[str] = field(factory=list)
    waiting_failed: list[str] = field(factory=list)
    indexes: Indexes = field(factory=Indexes)
    failed_indexes: Indexes = field(factory=Indexes)
    settled: list[str] = field(factory=list)
    """Pods whose finalizer can be removed, since the status need not mention them."""

    @property
    def all_succeeded(self) -> int:
        return self.succeeded + len(self.waiting_succeeded)

    @property
    def all_failed(self) -> int:
        return self.failed + len(self.waiting_failed)

    def add_failure(self, job: Obj, pod: Obj) -> None:
        """Add a pod that failed, or that is terminated because the Job failed."""
        judged = verdict(job, pod)
        if not _counts(job, pod) or (judged is not None and judged.action == "Ignore"):
            self.settled.append(uid(pod))
            return
        self.waiting_failed.append(uid(pod))
        index = index_of(pod)
        if index is not None and index not in self.failed_indexes and fails_index(job, pod):
            self.failed_indexes.add(index)


def is_indexed(job: Obj) -> bool:
    return bool(job["spec"].get("completionMode") == "Indexed")


def is_tracked(pod: Obj) -> bool:
    return TRACKING in (pod["metadata"].get("finalizers") or ())


def release_tracking(pod: Obj) -> Patch:
    rest = [f for f in pod["metadata"].get("finalizers") or () if f != TRACKING]
    return patch_metadata(PODS, pod, {"finalizers": rest or None})


def replaces_failed_only(job: Obj) -> bool:
    """Return whether a pod is replaced only after it has terminated."""
    spec = job["spec"]
    return spec.get("podReplacementPolicy") == "Failed" or bool(spec.get("podFailurePolicy"))


def has_failed(job: Obj, pod: Obj) -> bool:
    """Return whether the pod failed.

    A terminating pod counts as failed, however it ends, unless the Job waits for its termination.
    """
    if phase(pod) in ("Succeeded", "Failed"):
        return phase(pod) == "Failed"
    never_ran = not pod["spec"].get("nodeName")
    return deleting(pod) and (never_ran or not replaces_failed_only(job))


def count(job: Obj, pods: Sequence[Obj]) -> Tally:
    """Count from the status and the pods that are not yet in it."""
    status = job.get("status") or {}
    waiting = status.get("uncountedTerminatedPods") or {}
    completions = job["spec"].get("completions") or 0
    stored = Indexes(status.get("completedIndexes"), completions)
    tally = Tally(status.get("succeeded", 0), status.get("failed", 0))
    tally.indexes = Indexes(str(stored))
    tally.failed_indexes = Indexes(status.get("failedIndexes"), completions)
    tracked = {uid(p): p for p in pods if is_tracked(p)}
    for object_uid in waiting.get("succeeded") or ():
        if object_uid in tracked:
            tally.waiting_succeeded.append(object_uid)
        else:
            tally.succeeded += 1
    for object_uid in waiting.get("failed") or ():
        if object_uid in tracked:
            tally.waiting_failed.append(object_uid)
        else:
            tally.failed += 1
    known = {*tally.waiting_succeeded, *tally.waiting_failed}
    for object_uid, pod in tracked.items():
        if object_uid in known or is_known_deleted(pod):
            continue
        if phase(pod) == "Succeeded":
            index = index_of(pod)
            if not is_indexed(job):
                tally.waiting_succeeded.append(object_uid)
            elif index is None or index in stored or not _counts(job, pod):
                tally.settled.append(object_uid)
            else:
                tally.indexes.add(index)
        elif has_failed(job, pod):
            tally.add_failure(job, pod)
    if is_indexed(job):
        tally.succeeded = len(tally.indexes)
    return tally


def _counts(job: Obj, pod: Obj) -> bool:
    index = index_of(pod)
    return not is_indexed(job) or (index is not None and index < job["spec"]["completions"])
