"""Finds the periods in which requests could reach a terminating or a starting pod. Pure.

A rolling update starts one pod at the moment that it ends another, and both mistakes refuse
connections. They differ in when the old pod exits, and in how long the refusals go on.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Final

from k8slite.lab.checkers.diagnosis.episodes import LAG_SECONDS, Episode, ServiceHistory, short
from k8slite.lab.journal import Journal, Op
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.service_records import (
    LOST,
    REFUSED,
    STATUS,
    ContainerRestarted,
    PodStopped,
    PodTerminating,
)

KILLED: Final = 137
SKEW_SECONDS: Final = 0.5
"""How much later than a kubelet or proxy the runner may learn of a change."""
SLEEP: Final = "add a preStop sleep of 5s, and finish open requests on SIGTERM"
PROBE: Final = "add a readiness probe on the serving port"
FINISH: Final = "on SIGTERM, finish open requests and close connections within the grace period"


def turnover(journal: Journal, service: ServiceHistory, failed: Sequence[Op]) -> list[Episode]:
    """List the episodes of the Service's terminating and starting pods, the most certain first."""
    starts = list(_starts(journal, service, [op.t for op in failed if _is_refused(op)]))
    ends = [e for e in journal.of(PodTerminating) if e.pod in service.at(e.t - SKEW_SECONDS).pods]
    return [*(each for end in ends for each in _ending(journal, service, end, starts)), *starts]


def _starts(
    journal: Journal, service: ServiceHistory, refusals: Sequence[float]
) -> Iterator[Episode]:
    """Yield the unbroken run of refusals that follows each start of a pod without a probe."""
    starts = [
        (b.t, pod) for a, b in pairwise(service.states) for pod in b.unprobed if pod not in a.pods
    ]
    restarts = journal.of(ContainerRestarted)
    starts += [(e.t, e.pod) for e in restarts if e.pod in service.at(e.t).unprobed]
    for start, pod in starts:
        stop = start + SKEW_SECONDS
        for t in refusals:
            stop = t if stop < t <= stop + LAG_SECONDS else stop
        text = f"requests reached {short(pod)}, which was Ready but not yet listening"
        yield Episode(
            start - SKEW_SECONDS, stop, [Diagnosis("notListening", text, PROBE)], _is_refused
        )


def _ending(
    journal: Journal, service: ServiceHistory, end: PodTerminating, starts: Sequence[Episode]
) -> Iterator[Episode]:
    exit_ = next((e for e in journal.of(PodStopped) if e.pod == end.pod and e.t >= end.t), None)
    start = end.t - SKEW_SECONDS
    removed = service.removal_of(end.pod, end.t)
    has_rival = any(each.start < removed + LAG_SECONDS and each.stop > start for each in starts)
    routed_until = removed + (LAG_SECONDS if has_rival else 2 * LAG_SECONDS)
    text = f"requests reached {short(end.pod)} while it was terminating"
    if exit_ and exit_.t - LAG_SECONDS < routed_until:
        fix = "lengthen the preStop sleep and the grace period" if end.pre_stop else SLEEP
        found = Diagnosis("terminatingPod", text, fix, end.pre_stop)
        first = max(start, exit_.t - LAG_SECONDS) if end.pre_stop else start
        yield Episode(first, routed_until, [found], _is_unserved)
    elif not end.pre_stop and not (has_rival and exit_ and exit_.code == KILLED):
        # It ran on, but may have closed its port. One that needs SIGKILL has ignored SIGTERM.
        found = Diagnosis("terminatingPod", text, SLEEP)
        if has_rival:
            text = "requests reached pods that were either terminating or not yet listening"
            found = Diagnosis("podTurnover", text, f"{PROBE}, and a preStop sleep of 5s")
        yield Episode(start, routed_until, [found], _is_unserved)
    if exit_:
        text = f"{short(end.pod)} dropped open requests while it was terminating"
        last = exit_.t
        first = max(start, exit_.t - 2 * LAG_SECONDS)
        found = Diagnosis("droppedRequests", text, FINISH)
        yield Episode(
            start - 2 * LAG_SECONDS,
            last,
            [found],
            lambda op: op.error == LOST and first <= op.end <= last,
        )


def _is_refused(op: Op) -> bool:
    return op.error == REFUSED


def _is_unserved(op: Op) -> bool:
    return op.outcome != "ok" and (not op.error.startswith(STATUS) or op.error == f"{STATUS}503")
