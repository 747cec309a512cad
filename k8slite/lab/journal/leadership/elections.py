"""Finds the elections in which an application's pods took part. Pure."""

from __future__ import annotations

import math
from collections.abc import Collection, Sequence
from itertools import pairwise
from typing import Final

from k8slite.lab.journal import AppState, Journal
from k8slite.lab.journal.leadership.leaders import leaders_of
from k8slite.lab.journal.leadership.lease_updates import updates_of
from k8slite.lab.journal.leadership.leases import Lease, Term, name_pattern
from k8slite.lab.journal.traits import Trait
from k8slite.lab.journal.work_records import PodWrite

DEFAULT_LEASE_SECONDS: Final = 15.0
"""client-go's Lease duration, which sets the limits where no Lease has one."""
RETRY_SECONDS: Final = 10.0
"""Enough for standbys with client-go's default retry period to take an expired Lease."""
COMMIT_SECONDS: Final = 0.2
"""How long before its response a write may have been committed."""
RETRIES_MAX: Final = 5
"""client-go's standbys poll up to 2.2 retry periods apart, which can delay a takeover twice."""


def failover_limit(lease_seconds: float, retry_seconds: float = 0.0) -> float:
    """The time within which any working election replaces a leader that has failed."""
    return lease_seconds + max(lease_seconds, RETRY_SECONDS, RETRIES_MAX * retry_seconds)


def retry_period(lease: Lease) -> float:
    """Estimate the retry period from the pauses between renewals. It is 0 without any."""
    pairs = pairwise(lease.renewals)
    pauses = sorted(new.t - old.end for old, new in pairs if new.pod == old.pod)
    return max(0.0, round(pauses[len(pauses) // 2], 1)) if pauses else 0.0


def leases_held_by(
    journal: Journal, pods: Collection[str], named: str, duration: float
) -> dict[str, Lease]:
    """Return the `named` Lease, followed by all others that these pods have held."""
    writes = (write for write in journal.of(PodWrite) if write.pod in pods)
    others = sorted({write.name for write in writes if write.renews(write.name)} - {named})
    return {key: Lease(updates_of(journal, key, duration), pods) for key in (named, *others)}


def won_terms(lease: Lease, journal: Journal) -> list[Term]:
    """Return a Lease's terms, each from the earliest moment at which its pod could have won.

    That is usually when its request arrived. But `stall-leases` holds a request before the commit.
    A term also expires while its renewal is held for too long.
    """
    stalls = [span for span in journal.faults if span.has(Trait.STALLS_LEASES)]
    commits = {
        update.t: max(update.t, update.end - COMMIT_SECONDS)
        for update in lease.renewals
        for span in stalls
        if span.start <= update.t < span.end and update.pod in span.fault.aims
    }
    lapses = [
        (old, commits[new.t])
        for old, new in pairwise(lease.renewals)
        if old.duration and new.t in commits and old.end + old.duration < commits[new.t]
    ]
    terms = []
    for term in lease.terms:
        rest = term._replace(start=min(term.end, commits.get(term.start, term.start)))
        for old, committed in lapses:
            if term.start <= old.t and committed <= min(term.renewed, term.end):
                expired = rest._replace(end=old.end + old.duration, renewed=old.end)
                terms.append(expired._replace(ending="expired", ended_by=""))
                rest = rest._replace(start=committed, early=0.0)
        terms.append(rest)
    return terms


def is_heartbeat(lease: Lease) -> bool:
    """Whether no other pod competes for a Lease, so that holding it makes nobody a leader."""
    if len({term.pod for term in lease.terms}) != 1:
        return not lease.terms
    first = lease.terms[0]
    name = first.lease.partition("/")[2]
    if name_pattern(first.identity).search(name) or name_pattern(first.pod).search(name):
        return True
    patience = RETRIES_MAX * retry_period(lease)
    return any(new.start - old.end > patience for old, new in pairwise(lease.terms))


def polled_terms(states: Sequence[AppState]) -> list[Term]:
    """Return the terms of an election without a Lease. Each lasts until the next one begins."""
    tenures = leaders_of(states)
    ends = [*(tenure.earliest for tenure in tenures[1:]), math.inf]
    return [
        Term(tenure.earliest, end, tenure.pod, tenure.end, ending="taken")
        for tenure, end in zip(tenures, ends, strict=False)
    ]
