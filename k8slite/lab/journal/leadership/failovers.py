"""Finds the leader failovers in a journal, and splits each into phases (pure).

A failover begins when the old leader stopped serving, whether or not a fault was injected. So it is
at least as long as the clients' gap between two acknowledged writes, less one interval between
their writes, unless another fault explains that gap. It begins:

- With the fault that stopped the leader or cut it off. After a pause and a kill, with the pause.
- With the leader's last write or Lease renewal, if it hung, crashed or was deposed without a fault,
  or worked on for a while under one.
- Likewise if it had stopped serving before a fault hit it, unless an API outage, a lost Raft quorum
  or a client fault had stopped its clients. Other faults that begin then make the start uncertain.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from typing import Final

from k8slite.lab.journal import (
    AppState,
    FaultSpan,
    Journal,
    LeaseHeld,
    LeaseSought,
    LoadStarted,
    Op,
)
from k8slite.lab.journal.component_records import LastRenewal
from k8slite.lab.journal.leadership.dependencies import of_api_clients, of_application_clients
from k8slite.lab.journal.leadership.elections import retry_period
from k8slite.lab.journal.leadership.leaders import (
    Tenure,
    first_write,
    leases_of,
    node_of,
    states_of,
    takeovers,
    unobserved,
)
from k8slite.lab.journal.leadership.lease_updates import updates_of
from k8slite.lab.journal.leadership.leases import Lease, Term
from k8slite.lab.journal.leadership.losses import (
    LINGER_SECONDS,
    NOTICE_SECONDS,
    Loss,
    Onset,
    backdated,
    find_cause,
)
from k8slite.lab.journal.leadership.silences import Silence, Writes, renewal_silence
from k8slite.lab.journal.leadership.store_failovers import Store
from k8slite.lab.journal.leadership.waits import waits
from k8slite.lab.journal.traits import Trait
from k8slite.lab.journal.verdict import Failover

EXPIRY_SECONDS: Final = 0.5
"""How much earlier than its term in the audit log a Lease can be seen to expire."""
STOPS: Final = ("kill", "pause", "power-loss", "lose-disk")
"""Kept for compatibility. Use `Trait.STOPS` instead."""


def failovers(journal: Journal) -> list[Failover]:
    """All failovers of the store, of Leases and of applications, in order."""
    found = [*journal.derived(Store).failovers(), *_of_leases(journal), *_of_applications(journal)]
    return sorted(found, key=lambda failover: failover.start)


def lease_onset(
    journal: Journal, old: LeaseHeld, last_sign: float, end: float, *, is_released: bool = False
) -> tuple[Onset, FaultSpan | None]:
    """Find when and why the holder of a Lease stopped serving, at the latest by `end`.

    `last_sign` is its last renewal, or the release of the Lease.
    """
    renewals = (r for r in journal.of(LastRenewal) if r.lease == old.lease and old.t < r.t <= end)
    renewal = max(renewals, default=None)
    silence = renewal_silence(renewal.renewed, renewal.period) if renewal else Silence()
    # client-go's identities are a host name, an underscore and a random part.
    holder = old.component or old.holder.partition("_")[0]
    node = node_of(journal, holder, last_sign)
    renewed = min(last_sign, renewal.renewed) if renewal else last_sign
    since = min(old.t, renewed)  # its first renewal may be older than our watch
    loss = Loss(holder, since, end, renewed, renewed + NOTICE_SECONDS, node=node)
    cause = find_cause(journal.faults, loss)
    start = last_sign
    if cause is not None and loss.is_hit_by(cause):
        # A holder that releases its Lease has stopped serving some time before.
        is_stopped = is_released or (loss.is_stopped_by(cause) and not cause.once)
        start = max(cause.start, old.t if is_stopped else last_sign)
    onset = backdated(start, silence, loss, journal.faults, of_api_clients(journal))
    if cause is not None and not loss.is_hit_by(cause) and cause.start <= silence.overdue:
        # The holder may have worked until that fault, which cut it off from the API.
        onset = Onset(onset.start, max(onset.uncertainty, cause.start - onset.start))
    return onset, onset.cause_among(cause, loss)


def _of_leases(journal: Journal) -> Iterator[Failover]:
    holders: dict[str, LeaseHeld] = {}
    released: dict[str, float] = {}
    of_apps = leases_of(journal).values()  # their failovers are listed under the application
    for new in (held for held in journal.of(LeaseHeld) if held.lease not in of_apps):
        if not new.holder:
            released[new.lease] = new.t
            continue
        old = holders.get(new.lease)
        holders[new.lease] = new
        vacant = released.pop(new.lease, None)
        if old is not None and old.holder != new.holder:
            yield _lease_failover(journal, old, new, vacant)


def _lease_failover(
    journal: Journal, old: LeaseHeld, new: LeaseHeld, vacant: float | None
) -> Failover:
    sought = [
        attempt
        for attempt in journal.of(LeaseSought)
        if (attempt.lease, attempt.candidate) == (new.lease, new.holder)
        if old.t <= attempt.t <= new.t
    ]
    noticed = sought[-1].t if sought else new.t
    last_sign = max(old.t, new.t - new.silence) if vacant is None else vacant
    onset, cause = lease_onset(journal, old, last_sign, new.t, is_released=vacant is not None)
    start = min(onset.start, noticed)
    return Failover(
        role=new.lease,
        start=start,
        old=old.component or old.holder,
        new=new.component or new.holder,
        term=0,
        cause=cause.text if cause else next((attempt.reason for attempt in sought), ""),
        detection=noticed - start,
        election=new.t - noticed,
        first_commit=None,
        recovery=None,
        uncertainty=onset.uncertainty,
        dated=onset._replace(start=start).dated(cause),
    )


def _of_applications(journal: Journal) -> Iterator[Failover]:
    for app, states in states_of(journal).items():
        loads = (started.load for started in journal.of(LoadStarted) if started.app == app)
        ops = (op for load in loads for op in journal.ops.get(load, ()))
        writes = Writes(op for op in ops if op.kind != "get")
        pods = {pod for state in states for pod in state.pods}
        lease = Lease(updates_of(journal, leases_of(journal).get(app, "")), pods)
        for old, new in takeovers(states):
            onset, cause = _application_onset(journal, states, old, new, writes, lease)
            start = onset.start
            earliest = max(start, new.earliest)
            written = first_write(journal, app, old, new, start)
            led = new.start if written is None else min(new.start, written)
            ready = led if written is None else written
            doubt = 0.0
            if written is None:
                doubt = led - earliest + _time_unobserved(journal, states, old, new, cause)
            traffic = _leader_traffic(journal, old, min(old.end, new.earliest))
            if waiting := list(waits(journal, app, old, new, start, ready, traffic)):
                written = max(wait.end for wait in waiting)
                certain = max(ready - doubt, *(wait.certain for wait in waiting))
                doubt = written - certain if written < math.inf else 0.0
            recovery = unserved = None
            if written == math.inf:
                unserved = min(new.end, journal.duration) - led
            elif written is not None:
                recovery = written - led
            yield Failover(
                role=app,
                start=start,
                old=old.pod.partition("/")[2],
                new=new.pod.partition("/")[2],
                term=0,
                cause=cause.text if cause else "",
                detection=None,
                election=led - start,
                first_commit=None,
                recovery=recovery,
                unserved=unserved,
                uncertainty=onset.uncertainty + doubt,
                dated=onset.dated(cause),
            )


def _application_onset(
    journal: Journal,
    states: Sequence[AppState],
    old: Tenure,
    new: Tenure,
    writes: Writes,
    lease: Lease,
) -> tuple[Onset, FaultSpan | None]:
    """Find when and why an application's leader stopped serving."""
    lost = min(old.end, new.earliest)
    clients = writes.silence_at(lost)
    has_served = clients.last > -math.inf
    stalled = min(writes.next_due(clients.last) if has_served else math.inf, old.end)
    members = max(len(state.pods) for state in states)
    node = node_of(journal, old.pod, lost)
    loss = Loss(old.pod, old.start, new.start, lost - LINGER_SECONDS, stalled, members, node)
    cause = find_cause(journal.faults, loss)
    term = next((t for t in reversed(lease.terms) if t.pod == old.pod and t.start < lost), None)
    alive = max(_last_sign(old, lost, term), clients.last)
    start = _start_of(cause, loss, alive, old.end, clients.last)
    if clients.last >= old.start and clients.overdue < math.inf:
        needs = of_application_clients(journal, states[0].app)
        onset = backdated(start, clients, loss, journal.faults, needs)
    elif term is not None and term.duration:
        silence = renewal_silence(term.renewed, retry_period(lease))
        onset = backdated(start, silence, loss, journal.faults, of_api_clients(journal))
    else:
        # The poll that found the leader silent first had to time out.
        polls = unobserved(states, journal.duration)
        since = next((a for pod, a, b in polls if pod == old.pod and a <= old.end < b), start)
        is_timed = cause is not None and loss.is_hit_by(cause) and cause.start < old.end
        onset = Onset(start) if is_timed or since >= start else Onset(since, start - since)
    for requests in _leader_traffic(journal, old, lost):
        silence = Writes(requests).silence_at(lost)
        if silence.overdue < onset.start:
            # From the latest possible start, so that a doubt about another fault is kept.
            earlier = backdated(onset.start + onset.uncertainty, silence, loss, journal.faults)
            onset = earlier if earlier.start < onset.start else onset
    return onset, onset.cause_among(cause, loss)


def _leader_traffic(journal: Journal, leader: Tenure, lost: float) -> Iterator[Sequence[Op]]:
    """Yield the requests of each `http` load that only this leader answered while it led."""
    for load in (started.load for started in journal.of(LoadStarted) if started.kind == "http"):
        ops = journal.ops.get(load, ())
        pods = {op.pod for op in ops if op.outcome == "ok" and leader.start <= op.sent < lost}
        if pods == {leader.pod}:
            yield ops


def _time_unobserved(
    journal: Journal, states: Sequence[AppState], old: Tenure, new: Tenure, cause: FaultSpan | None
) -> float:
    """Return for how long a pod that then led again was silent. It may have led all that time."""
    lost = min(old.end, new.earliest)
    if old.pod != new.pod or (cause is not None and cause.start < lost):
        return 0.0
    silences = unobserved(states, journal.duration)
    return sum(b - lost for pod, a, b in silences if pod == old.pod and a <= lost < b)


def _last_sign(leader: Tenure, lost: float, term: Term | None) -> float:
    """Return the last renewal of a leader that let its Lease run out, or else `lost`.

    A leader that hangs is still seen to hold its Lease, so most of the failover would be missed.
    """
    if term is None or not term.duration:
        return lost
    silence = min(leader.end, term.end) - term.renewed
    return min(term.renewed, lost) if silence > term.duration - EXPIRY_SECONDS else lost


def _start_of(
    cause: FaultSpan | None, loss: Loss, lost: float, ended: float, served: float
) -> float:
    """Decide when an application's failover began, as far as its faults and its roles show.

    Its leader was last seen to serve at `served`, may have stopped leading at `lost`, and was seen
    to be gone at `ended`.
    """
    if cause is None:
        return lost
    start = min(max(cause.start, loss.since), ended)
    if not loss.is_hit_by(cause):
        return served if served >= start else lost
    if cause.has(Trait.CUTS_LINKS | Trait.STALLS_LEASES) or loss.is_stopped_by(cause):
        return start  # a leader that is cut off only seems to lead
    # Under other faults, such as a delay or a rolling update, the leader works on for a while.
    return max(start, served if served > -math.inf else lost)
