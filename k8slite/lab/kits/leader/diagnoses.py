"""Finds the cause of a failed leader election. Pure."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Final

from attrs import evolve

from k8slite.lab.checkers.fixes.scheduling import replicate_apart, spread
from k8slite.lab.checkers.fixes.workloads import workload_of
from k8slite.lab.journal import Journal, Readiness
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.fault_records import TaskFailed
from k8slite.lab.journal.leadership.elections import (
    DEFAULT_LEASE_SECONDS,
    failover_limit,
    retry_period,
)
from k8slite.lab.journal.leadership.leaders import node_of
from k8slite.lab.journal.leadership.leases import Term
from k8slite.lab.journal.leadership.work import LOGGED, Act, LateWork, Work, work_of
from k8slite.lab.journal.verdict import Cause, Violation, seconds
from k8slite.lab.journal.work_records import PodProcess
from k8slite.lab.kits.leader.causes import ElectionCause
from k8slite.lab.kits.leader.unprovoked_outages import api_outages, disturbs_api
from k8slite.lab.targets.tasks import ROLLING_RESTART

RESTART_FIX: Final = (
    "add a random suffix to the identity, or a restarted process may take the old Lease for its own"
)
RANDOM_PART: Final = re.compile(r"[\da-f]{8}")
MISSED_RENEWALS_MIN: Final = 3
"""A leader that exits after so many retry periods without a renewal has given up its Lease."""


def name_of(pod: str) -> str:
    return pod.rpartition("/")[2]


def diagnosis(cause: ElectionCause, pod: str = "") -> Diagnosis:
    return Diagnosis(cause, cause.text.format(name_of(pod)), cause.usual_fix)


def usual_failover(work: Work, term: Term) -> float:
    """The time after a term's last renewal within which a working election finds a successor."""
    retry = retry_period(work.leases[term.lease]) if term.lease else 0.0
    return failover_limit(term.duration or DEFAULT_LEASE_SECONDS, retry)


def _may_reuse_identity(late: LateWork, work: Work) -> bool:
    """Whether a restarted process may have the identity with which its pod had held the Lease."""
    former = work.without_restart(late)
    identity = former.own_term.identity if former and former.own_term else ""
    return bool(identity) and not RANDOM_PART.search(identity.replace(name_of(late.pod), ""))


def violation_of(late: LateWork, work: Work) -> Violation:
    """Describe late work, with its cause."""
    term = late.own_term
    if term is None:
        cause = (
            ElectionCause.WORKS_AT_SHUTDOWN
            if work.is_at_shutdown(late.acts[0])
            else ElectionCause.WORK_WITHOUT_LEASE
        )
    elif late.was_frozen:
        cause = (
            ElectionCause.KEEPS_WORKING
            if late.seconds > work.duration_of(term)
            else ElectionCause.NOTICES_LATE
        )
    else:
        cause = (
            ElectionCause.RELEASES_EARLY if work.was_released(term) else ElectionCause.STOPS_LATE
        )
    kinds = Counter(act.kind for act in late.acts).most_common(5)
    details = [f"{count} x {kind}" for kind, count in kinds]
    found = diagnosis(cause, late.pod)
    if cause == ElectionCause.WORK_WITHOUT_LEASE and _may_reuse_identity(late, work):
        found = Diagnosis(cause, found.text, f"{found.fix}; {RESTART_FIX}")
    return Violation(
        late.start, late_text(late, work), details, cause=Cause.TWO_HOLDERS, diagnoses=[found]
    )


def late_text(late: LateWork, work: Work) -> str:
    """Say how long a pod worked beside another leader, or else how long without the Lease."""
    name = name_of(late.pod)
    woke = "after it woke up, " if late.was_frozen else ""
    if late.leader:
        worked = _worked_for(late.end - late.overlap_start)
        acts = count_text(act for act in late.acts if act.t >= late.overlap_start)
        other = name_of(late.leader.pod) or repr(late.leader.identity)
        return f"{name} {worked} {woke}while {other} led ({acts})"
    when = f"{woke}without the Lease"
    if late.own_term and work.was_released(late.own_term):
        when = "after it had released the Lease"
    elif late.own_term and late.own_term.ending == "expired" and not late.was_frozen:
        when = "after its Lease had expired"
    worked = f"{name} {_worked_for(late.seconds)} {when} ({count_text(late.acts)})"
    return f"{worked}, and there was no overlap only because no standby had taken over yet"


def _worked_for(duration: float) -> str:
    """A single write has no duration, and "worked for 0s" would read as if it did not work."""
    return f"worked for {seconds(duration)}" if duration > 0 else "worked"


def count_text(acts: Iterable[Act]) -> str:
    counts = Counter(LOGGED if act.kind == LOGGED else "API write" for act in acts)
    return " and ".join(f"{n} {noun}{'s' if n > 1 else ''}" for noun, n in sorted(counts.items()))


def _lost_term(work: Work, start: float) -> Term | None:
    """Return the term before a time without a leader, if its renewals were observed."""
    return work.term_at(start) if work.lease and work.leases[work.lease].is_audited else None


def unreleased_lease(work: Work, start: float, end: float) -> list[Diagnosis]:
    """Diagnose a time without a leader that began when the leader shut down, holding the Lease."""
    term = _lost_term(work, start)
    if term is None or not work.was_terminated(term, end) or work.was_released(term):
        return []
    has_expired = end - term.renewed >= work.lease_seconds - 1
    return [diagnosis(ElectionCause.LEASE_NOT_RELEASED, term.pod)] if has_expired else []


def why_no_leader(journal: Journal, app: str, start: float, end: float) -> list[Diagnosis]:
    """Diagnose a time in which no pod held an application's Lease."""
    work = journal.derived(work_of).get(app)
    if work is None or (term := _lost_term(work, start)) is None:
        return []
    following = work.terms[work.terms.index(term) + 1 :][:1]
    pods = [state.pods for state in work.states if state.t <= end][-1]
    # A former leader that returns says nothing about how long a standby needs.
    following = [successor for successor in following if successor.pod != term.pod or not pods[1:]]
    if any(successor.start - term.renewed < usual_failover(work, term) for successor in following):
        waited = [] if work.was_released(term) else [diagnosis(ElectionCause.LONG_LEASE)]
        return unreleased_lease(work, start, end) or waited
    # A candidate is to blame only if it ran undisturbed for long enough to win.
    since = end - work.lease_seconds - 1
    spans = [span for span in journal.faults if span.start < end and span.end > since]
    was_down = any(a < end and b > since for a, b in journal.derived(api_outages))
    if was_down or any(map(disturbs_api, spans)):
        return []
    aims = {aim for span in spans if not span.fault.is_maintenance for aim in span.fault.aims}
    for pod in pods:
        started = _running_since(journal, pod, end)
        if started is not None and started < since and not {pod, node_of(journal, pod, end)} & aims:
            if work.joined(pod, started) >= since:
                return [diagnosis(ElectionCause.SLOW_START, pod)]
            has_won = any(successor.pod == pod for successor in following)
            if has_won and started > max(0.0, start - work.lease_seconds):
                return []  # a new pod may simply have been slow to start
            has_led = any(own.pod == pod and started <= own.renewed <= start for own in work.terms)
            return [
                diagnosis(
                    ElectionCause.LEFT_ELECTION if has_led else ElectionCause.STANDBY_IDLE, pod
                )
            ]
    workload = workload_of(journal, term.pod)
    if len(pods) < 2:
        fix = replicate_apart(workload, "node", has_election=True)
        return [evolve(diagnosis(ElectionCause.NO_STANDBY), fix=fix, workload=workload.key)]
    nodes = {node_of(journal, pod, start) for pod in pods}
    if len(nodes) == 1 and nodes <= aims:
        fix = spread(workload, "node")
        return [evolve(diagnosis(ElectionCause.SAME_NODE), fix=fix, workload=workload.key)]
    return []


def _running_since(journal: Journal, pod: str, t: float) -> float | None:
    """Return when a pod's newest container started, or None if the pod was not running at `t`."""
    events = [event for event in journal.of(PodProcess) if event.pod == pod and event.t <= t]
    if not events or events[-1].event in ("frozen", "stopped"):
        return None
    return max((event.t for event in events if event.event == "started"), default=None)


def stuck_rollouts(work: Work) -> Iterator[Violation]:
    """Find rolling updates that timed out because a new pod is ready only once it leads."""
    journal = work.journal
    failed = {task.id for task in journal.of(TaskFailed)}
    ready = {seen.name for seen in journal.of(Readiness) if seen.state == "ready"} & work.pods
    leaders = set(filter(work.terms_of, work.pods))
    for span in journal.faults:
        if span.fault.id in failed and span.fault.task == ROLLING_RESTART and ready <= leaders:
            for pod in sorted(work.pods - ready - span.fault.aims):
                started = _running_since(journal, pod, span.end)
                if started is not None and started < span.end - failover_limit(work.lease_seconds):
                    causes = [diagnosis(ElectionCause.READY_ONLY_AS_LEADER, pod)]
                    text = "the rolling update did not finish"
                    yield Violation(span.start, text, cause=Cause.BROKEN, diagnoses=causes)


def exited_without_lease(journal: Journal, pod: str, restarted: float) -> bool:
    """Whether a container restarted after its renewals had failed, as a leader should."""
    starts = [e.t for e in journal.of(PodProcess) if (e.pod, e.event) == (pod, "started")]
    previous, latest = [0.0, 0.0, *(t for t in starts if t <= restarted)][-2:]
    stops = (e.t for e in journal.of(PodProcess) if (e.pod, e.event) == (pod, "stopped"))
    ended = next((t for t in stops if previous < t < latest), latest)
    for work in journal.derived(work_of).values():
        for lease in work.leases.values():
            own = (update.t for update in lease.renewals if update.pod == pod)
            renewed = [t for t in own if previous <= t < ended]
            retries = MISSED_RENEWALS_MIN * retry_period(lease) or work.lease_seconds
            if renewed and ended - renewed[-1] >= min(work.lease_seconds / 2, retries):
                return True
    return False
