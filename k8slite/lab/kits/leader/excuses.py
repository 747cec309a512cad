"""The table of all excuses for late work. Work that none of them covers is a failure. Pure.

An excuse looks only at the pod that worked, and at the time from its last renewal to that work.
A burst is one write or log line, together with all that follow within 0.2 seconds.

A new process may write until one Lease duration after it first asked for the Lease. Only three
bursts and one log line of that may be a leader's work. Even those fail if the pod is terminating,
if a Lease update failed other than by losing a race, or if an earlier process in the pod worked
without the Lease. One burst may arrive up to a second late, and after a fault or CPU starvation
each blocked connection may deliver one.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from itertools import pairwise
from typing import Final, NamedTuple

from k8slite.lab.checkers.processor_times import starved_samples
from k8slite.lab.journal import FaultSpan, Readiness
from k8slite.lab.journal.leadership.leaders import node_of
from k8slite.lab.journal.leadership.work import (
    CONFLICT,
    LOGGED,
    START_UP_BURSTS_MAX,
    Act,
    LateWork,
    Work,
    bursts_of,
)
from k8slite.lab.journal.traits import Trait
from k8slite.lab.journal.work_records import LEASES, InFlight, LeaseRead, PodProcess, PodWrite

DELIVERY_SECONDS: Final = 1.0
"""How long a request or a log line may take to reach us if no fault delays it."""
BACKLOG_SECONDS: Final = 2.0
"""How long a resumed API server may take to read the requests that have waited for it."""
FIXED_NAMES_MAX: Final = 3
"""How many objects of one resource a leader may write before their names stop mattering."""


class Excuse(NamedTuple):
    applies: Callable[[LateWork, Work], bool]
    reason: str
    is_real: bool
    """Whether the pod certainly did the leader's work too late, which `twoLeaders` can limit."""


def _is_start_up(late: LateWork, work: Work) -> bool:
    """Programs may write as they start, for example to install their CRDs."""
    if not _may_be_starting(late, work):
        return False
    return len(_lines(late)) < 2 and late.seconds <= work.lease_seconds


def _was_in_flight(late: LateWork, work: Work) -> bool:
    if late.own_term is None:
        return False
    lines = _lines(late)
    if late.was_frozen:
        return len(lines) < 2 and len(late.acts) - len(lines) < 2
    faults = list(_faults_on(late, work))
    # No response reaches a pod that is cut off, so its lines report no request in flight.
    cuts = [span for span in faults if span.has(Trait.CUTS_LINKS)]
    if len(bursts_of(act for act in lines if any(c.start < act.t < c.end for c in cuts))) > 1:
        return False
    resumed = [span.end for span in faults if span.has(Trait.FREEZES)]
    acts = [act for act in late.acts if not any(abs(act.t - t) < BACKLOG_SECONDS for t in resumed)]
    if not (faults or _was_starved(late, work)):
        return len(bursts_of(acts)) <= 1 and late.seconds <= DELIVERY_SECONDS
    records = (record for record in work.journal.of(InFlight) if record.pod == late.pod)
    connections = next((record.connections for record in records if record.t >= late.start), 0)
    # One of the connections carries its attempts to reach the Lease.
    return len(bursts_of(acts)) <= max(1, connections - 1)


def _is_new_kind(late: LateWork, work: Work) -> bool:
    """A pod may record that it has stepped down, or make a rare write that any standby makes."""
    kinds = {LOGGED, *(act.kind for act in work.acts if work.is_by_leader(act))}
    return len(bursts_of(late.acts)) == 1 and kinds.isdisjoint(act.kind for act in late.acts)


def _may_be_from_webhook(late: LateWork, work: Work) -> bool:
    """A standby may get too few calls to show that a kind of write belongs to its webhook."""
    is_brief = late.seconds <= work.lease_seconds and not _lines(late)
    return work.serves_webhooks and is_brief and _is_occasional(late, work)


def _was_frozen(late: LateWork, work: Work) -> bool:
    return late.was_frozen and late.seconds <= work.duration_of(late.own_term)


def _was_deposed(late: LateWork, work: Work) -> bool:
    term = late.own_term
    if term is None or not term.lease or term.ending == "expired" or work.was_released(term):
        return False
    return late.end <= term.renewed + work.duration_of(term)


def _had_distorted_timers(late: LateWork, work: Work) -> bool:
    if late.own_term is None or late.seconds > work.duration_of(late.own_term):
        return False
    names = _names_of(late, work)
    return any(
        span.has(Trait.DISTORTS_TIMERS) and not names.isdisjoint(span.fault.aims)
        for span in _faults_on(late, work)
    )


def _was_delivered_late(late: LateWork, work: Work) -> bool:
    """A slow link or a held request shifts whole series of writes, and not just one burst."""
    if late.own_term is None or _lines(late) or late.seconds > work.duration_of(late.own_term):
        return False
    delays = Trait.DISTURBS_API | Trait.ONLY_SLOWS | Trait.LOSES_PACKETS
    spans = (span for span in _faults_on(late, work) if not span.has(Trait.SKEWS_CLOCK))
    return any(span.has(delays) for span in spans)


def _has_no_deadline(late: LateWork, work: Work) -> bool:
    if work.lease and not _may_be_starting(late, work):
        return False
    return late.seconds <= work.lease_seconds


IN_FLIGHT: Final = Excuse(_was_in_flight, "these requests may have been in flight", is_real=False)
EXCUSES: Final = (
    Excuse(_is_start_up, "a process may write as it starts", is_real=False),
    IN_FLIGHT,
    Excuse(_is_new_kind, "no leader made such a write", is_real=False),
    Excuse(_may_be_from_webhook, "its admission webhook may have made them", is_real=False),
    Excuse(_was_frozen, "a frozen leader needs time to notice", is_real=True),
    Excuse(_was_deposed, "it lost the Lease before the expiry", is_real=True),
    Excuse(_had_distorted_timers, "a fault distorted its timers", is_real=True),
    Excuse(_was_delivered_late, "a fault delayed its requests", is_real=True),
    Excuse(_has_no_deadline, "no Lease gave it a deadline", is_real=True),
)


def excuse_of(late: LateWork, work: Work) -> Excuse | None:
    former = _by_former_process(late, work)
    if former and _was_held_back(former, work) and IN_FLIGHT.applies(former, work):
        return IN_FLIGHT
    for reading in filter(None, [late, former]):
        for excuse in EXCUSES:
            if excuse.applies(reading, work):
                return excuse
    return None


def _was_held_back(former: LateWork, work: Work) -> bool:
    """Whether a fault kept a dead leader's usual requests from arriving before its restart."""
    restarted = work.process_start(former.acts[0])
    holding = Trait.CUTS_LINKS | Trait.DISTURBS_API | Trait.LOSES_PACKETS | Trait.FREEZES
    spans = (span for span in _faults_on(former, work) if span.has(holding))
    kinds = {act.kind for act in work.acts if work.is_by_leader(act)} - {LOGGED}
    is_usual = all(act.kind in kinds for act in former.acts)
    return is_usual and any(span.start < restarted for span in spans)


def _by_former_process(late: LateWork, work: Work) -> LateWork | None:
    """Perhaps only a sidecar has restarted, or the former process had already sent the requests."""
    former = work.without_restart(late)
    if former is None or former.own_term is None:
        return None
    was_long_dead = any(
        former.own_term.renewed < event.t < late.start - BACKLOG_SECONDS
        for event in work.journal.of(PodProcess)
        if (event.pod, event.event) == (late.pod, "stopped")
    )
    return None if was_long_dead and not any(_faults_on(former, work)) else former


def real_late_work(work: Work) -> list[LateWork]:
    """Return what pods certainly did without leading, whether or not it is excused."""
    judged = ((late, excuse_of(late, work)) for late in work.late_work)
    return [late for late, excuse in judged if excuse is None or excuse.is_real]


def _may_be_starting(late: LateWork, work: Work) -> bool:
    return _is_occasional(late, work) and late.start <= _start_up_end(late.acts[0], work)


def _is_occasional(late: LateWork, work: Work) -> bool:
    """Whether a process that has never led did only a little work, and not as it shut down."""
    return not (late.own_term or work.is_at_shutdown(late.acts[-1]) or _acts_as_leader(late, work))


def _start_up_end(act: Act, work: Work) -> float:
    """A process is starting until one Lease duration after it has first asked for the Lease.

    Where requests are unknown, its readiness tells how long a slow process has needed.
    """
    started = work.process_start(act)
    if not work.was_inspected:
        started = next(state.t for state in work.states if act.pod in state.pods)
    if started < 0:  # it is older than the run
        return started
    if work.lease and work.journal.of(LeaseRead):
        return work.joined(act.pod, started) + work.lease_seconds
    seen = (seen for seen in work.journal.of(Readiness) if seen.name == act.pod)
    ready = next((s.t for s in seen if s.state == "ready" and s.t >= started), started)
    return ready + work.lease_seconds


def _acts_as_leader(late: LateWork, work: Work) -> bool:
    """Whether a process did the leader's work repeatedly, or after failing to renew the Lease."""
    if not (acts := _usual_work(late, work)):
        return False
    # Work under its predecessor's unexpired Lease was not late, but shows that it has started up.
    started = work.process_start(acts[0])
    earlier = (act for act in work.acts if act.pod == late.pod and started < act.t < late.start)
    bursts = bursts_of([*filter(work.is_by_leader, earlier), *acts])
    if len(bursts) > START_UP_BURSTS_MAX or _follows_failed_renewal(acts[-1], work):
        return True
    return _has_worked_before_renewing(late, work)


def _has_worked_before_renewing(late: LateWork, work: Work) -> bool:
    """Whether an earlier process of the pod kept working before it had renewed the Lease.

    Its predecessor's Lease may have covered that work, but it shows how the program starts.
    """
    events = [e for e in work.journal.of(PodProcess) if e.pod == late.pod and e.t < late.start]
    renewals = [u for lease in work.leases.values() for u in lease.renewals if u.pod == late.pod]
    kinds = {act.kind for act in late.acts}
    own = [act for act in work.acts if act.pod == late.pod and act.kind in kinds]
    for stop, start in pairwise(events):
        if (stop.event, start.event) == ("stopped", "started"):  # and not just a sidecar
            renewed = min((u.end for u in renewals if u.t > start.t), default=start.t)
            if len(bursts_of(a for a in own if start.t < a.t < renewed)) > START_UP_BURSTS_MAX:
                return True
    return False


def _follows_failed_renewal(act: Act, work: Work) -> bool:
    """Losing a race for the Lease, or finding that it exists, is part of any normal start."""
    started = work.process_start(act)
    return any(
        (write.pod, write.resource, write.name) == (act.pod, LEASES, work.lease)
        for write in work.journal.of(PodWrite)
        if started < write.t < act.t and not write.succeeded
        if write.verb != "create" and write.status != CONFLICT
    )


def _usual_work(late: LateWork, work: Work) -> list[Act]:
    """Return the late acts that resemble the work before the fault, or another leader's work."""
    usual: dict[str, Act] = {}
    for act in work.acts:
        if act.t < work.calm_until or (act.pod != late.pod and work.is_by_leader(act)):
            usual[act.kind] = act
    # If leaders write many objects of a resource, one more name is the same work.
    names = Counter((act.verb, act.resource) for act in usual.values())
    return [
        act
        for act in late.acts
        if act.kind == LOGGED
        or act.kind in usual
        or names[act.verb, act.resource] > FIXED_NAMES_MAX
    ]


def _lines(late: LateWork) -> list[Act]:
    return [act for act in late.acts if act.kind == LOGGED]


def _names_of(late: LateWork, work: Work) -> set[str]:
    return {late.pod, node_of(work.journal, late.pod, late.start)}


def _faults_on(late: LateWork, work: Work) -> Iterator[FaultSpan]:
    """Yield the faults on the pod or on the API servers, from its last renewal to its late work."""
    since = min(late.start, late.own_term.renewed) if late.own_term else late.start
    names = _names_of(late, work)
    for span in work.journal.faults:
        fault = span.fault
        if span.end < since or span.start > late.acts[0].t:
            continue
        if fault.is_maintenance or span.has(Trait.STALLS_LEASES):
            continue  # the pod's work reaches the API as usual
        is_on_api = any(target.startswith("apiserver-") for target in fault.targets)
        if is_on_api or span.has(Trait.DISTURBS_API) or not names.isdisjoint(fault.aims):
            yield span


def _was_starved(late: LateWork, work: Work) -> bool:
    samples = work.journal.derived(starved_samples)
    return any(s.t < late.end and s.end > late.start for s in samples)
