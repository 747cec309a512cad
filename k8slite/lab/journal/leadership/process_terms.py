"""Splits the terms of a Lease by process, and finds when each process gave up leading. Pure.

A pod that restarts quickly can renew its Lease before that expires. The Lease then shows one term,
although the leader has crashed and lost whatever it had in memory.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from itertools import pairwise
from typing import Final, NamedTuple

from k8slite.lab.journal.leadership.elections import retry_period
from k8slite.lab.journal.leadership.leases import Term
from k8slite.lab.journal.leadership.work import Work
from k8slite.lab.journal.work_records import LEASES, PodProcess, PodWrite

MISSED_RENEWALS_MAX: Final = 2
"""A leader that makes no attempt to renew for so many retry periods has given up."""


class ProcessTerm(NamedTuple):
    """One process of a pod led from `start` to `end`, which is infinite if it never gave up."""

    pod: str
    start: float
    end: float


def process_terms(work: Work) -> list[ProcessTerm]:
    """Return the terms of the application's named Lease, in order. Without a Lease, none."""
    if not work.lease:
        return []
    return [found for term in work.leases[work.lease].terms for found in _split(term, work)]


def _split(term: Term, work: Work) -> Iterator[ProcessTerm]:
    lease = work.leases[work.lease]
    events = [event for event in work.journal.of(PodProcess) if event.pod == term.pod]
    restarts = [e.t for e in events if e.event == "started" and max(0, term.start) < e.t < term.end]
    attempts = [
        write
        for write in work.journal.of(PodWrite)
        if (write.pod, write.resource, write.name) == (term.pod, LEASES, work.lease)
    ]
    for begin, limit in pairwise([term.start, *restarts, term.end]):
        renewed = [u.t for u in lease.renewals if u.pod == term.pod and begin <= u.t < limit]
        if not renewed:
            continue
        stops = [e.t for e in events if e.event == "stopped" and renewed[0] < e.t < limit]
        if not stops and limit >= work.journal.duration:
            yield ProcessTerm(term.pod, renewed[0], math.inf)
            continue
        tried = max((write.end for write in attempts if begin <= write.t < limit), default=limit)
        silent = tried + MISSED_RENEWALS_MAX * retry_period(lease)
        yield ProcessTerm(term.pod, renewed[0], min(limit, silent, *stops))
