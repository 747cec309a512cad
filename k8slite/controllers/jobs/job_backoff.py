"""The delay before a Job's next pod after failures (pure): 10 s, doubled each time."""

from __future__ import annotations

from collections.abc import Sequence

from attrs import frozen

from k8slite.api.meta import Obj, deleting, parse_time, uid
from k8slite.controllers.expectations import is_known_deleted
from k8slite.controllers.jobs.job_counting import has_failed, is_tracked
from k8slite.controllers.workloads.pods import is_terminal, phase

SECONDS_MAX = 600.0


@frozen
class Backoff:
    """Failures since the last success, the time of the last one, and the uids of counted pods."""

    failures: int = 0
    last: float = 0.0
    seen: frozenset[str] = frozenset()

    def after(self, job: Obj, pods: Sequence[Obj]) -> Backoff:
        """Account for newly finished pods.

        Pods that the Job itself deleted do not count as failures; their finalizer was removed
        first.
        """
        ended = [
            p
            for p in pods
            if (is_terminal(p) and not deleting(p))
            or (is_tracked(p) and has_failed(job, p) and not is_known_deleted(p))
        ]
        new = [p for p in ended if uid(p) not in self.seen]
        successes = [finished_at(p) for p in new if phase(p) == "Succeeded"]
        failures = [finished_at(p) for p in new if phase(p) != "Succeeded"]
        before, last = self.failures, self.last
        if successes:
            before = 0
            failures = [at for at in failures if at > max(successes)]
        return Backoff(
            before + len(failures),
            max(failures, default=last),
            frozenset(uid(p) for p in ended),
        )

    def wait(self, now: float, seconds: float) -> float:
        return remaining(self.failures, self.last, now, seconds)


def remaining(failures: int, last: float, now: float, seconds: float) -> float:
    """Return how many seconds a new pod must still wait. `last` is the time of the last failure."""
    if not failures:
        return 0.0
    delay: float = min(seconds * 2.0 ** min(failures - 1, 20), SECONDS_MAX)
    return max(0.0, last + delay - now)


def finished_at(pod: Obj) -> float:
    """Return when the last container ended, or the best available estimate."""
    status = pod.get("status") or {}
    ends = [
        ((container.get("state") or {}).get("terminated") or {}).get("finishedAt")
        for container in status.get("containerStatuses") or ()
    ]
    known = [parse_time(end) for end in ends if end]
    if known and len(known) == len(ends):
        return max(known)
    for condition in status.get("conditions") or ():
        if condition["type"] == "Ready" and condition["status"] == "False":
            since = condition.get("lastTransitionTime")
            if since:
                return parse_time(since)
    metadata = pod["metadata"]
    if metadata.get("deletionTimestamp"):
        grace: float = metadata.get("deletionGracePeriodSeconds") or 0
        return parse_time(metadata["deletionTimestamp"]) - grace
    created = metadata.get("creationTimestamp")
    return parse_time(created) if created else 0.0
