"""The causes of failed leader elections, and their usual fixes. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Final

from k8slite.lab.journal import Journal, LeaseHeld, Readiness
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.fault_records import TaskFailed
from k8slite.lab.journal.leaders import node_of
from k8slite.lab.journal.service_records import PodTerminating
from k8slite.lab.journal.verdict import Cause, Violation, seconds
from k8slite.lab.journal.work import LOGGED, Overlap, Term, Work, work_of
from k8slite.lab.journal.work_records import PodProcess
from k8slite.lab.targets.tasks import ROLLING_RESTART

CAUSES: Final = {
    "keepsWorking": (
        "{} does not stop when it has lost the leadership",
        "exit as soon as the leadership is lost, for example in OnStoppedLeading",
    ),
    "stopsLate": (
        "{} did not stop before its Lease expired",
        "give Lease requests a timeout, and exit at once when the renew deadline passes",
    ),
    "noticesLate": (
        "{} notices a lost Lease only at its renew deadline, as client-go does",
        "check the time of the last renewal before each action, or make late actions harmless",
    ),
    "releasesEarly": (
        "{} released the Lease before it had stopped working",
        "wait for the workers to stop, and only then release the Lease",
    ),
    "workWithoutLease": (
        "{} works without having won the election",
        "start the workers only after the Lease is acquired",
    ),
    "sharedIdentity": (
        "the replicas use the same identity, so each takes the Lease for its own",
        "use the pod's name, with a random suffix, as the identity",
    ),
    "earlyTakeover": (
        "a standby does not wait for the Lease to expire",
        "wait until the Lease has not changed for its whole duration, by the standby's own clock",
    ),
    "idleLeader": (
        "the work of {} has stopped, while its election goes on",
        "retry failed API requests and watches, and exit if a worker dies",
    ),
    "leftElection": (
        "{} runs, but has not campaigned again since it lost the Lease",
        "exit after losing the Lease, so that the container restarts and rejoins the election",
    ),
    "standbyIdle": (
        "{} was running, but did not take the expired Lease",
        "retry the election every few seconds and after any error; see its log for denied requests",
    ),
    "noStandby": ("no other replica was running", "run at least two replicas"),
    "sameNode": (
        "all replicas were on the leader's node",
        "spread the replicas over nodes with topologySpreadConstraints",
    ),
    "leaseNotReleased": (
        "{} exited without releasing the Lease, so its successor had to wait for it to expire",
        "release the Lease on SIGTERM, for example with ReleaseOnCancel",
    ),
    "longLease": (
        "the successor had to wait for the Lease to expire",
        "shorten the Lease's duration, together with the renew deadline and the retry period",
    ),
    "readyOnlyAsLeader": (
        "the new pod {} runs but is not ready, and only leaders have ever been ready",
        "let standbys pass the readiness probe too",
    ),
}
RETRY_SECONDS: Final = 10.0
"""client-go's standbys poll at most 4.4 s apart, which can delay a takeover twice."""


def name_of(pod: str) -> str:
    return pod.rpartition("/")[2]


def diagnosis(cause: str, pod: str = "") -> Diagnosis:
    text, fix = CAUSES[cause]
    return Diagnosis(cause, text.format(name_of(pod)), fix)


def failover_limit(lease_seconds: float) -> float:
    """The time within which any working election replaces a leader that has failed."""
    return lease_seconds + max(lease_seconds, RETRY_SECONDS)


def _was_terminated(journal: Journal, pod: str, start: float, end: float) -> bool:
    return any(e.pod == pod and start <= e.t <= end for e in journal.of(PodTerminating))


def was_released(work: Work, term: Term) -> bool:
    """Whether a pod ended this term by releasing the Lease as it shut down."""
    latest = term.renewed + work.lease_seconds / 2
    changes = (held for held in work.journal.of(LeaseHeld) if held.lease == work.lease)
    is_vacated = any(not held.holder and term.renewed <= held.t <= latest for held in changes)
    return is_vacated and _was_terminated(work.journal, term.pod, term.t, latest)


def violation_of(late: Overlap, work: Work) -> Violation:
    """Describe an overlap, with its cause."""
    if late.own_term is None:
        cause = "workWithoutLease"
    elif late.was_frozen:
        cause = "keepsWorking" if late.seconds > work.lease_seconds else "noticesLate"
    else:
        cause = "releasesEarly" if was_released(work, late.own_term) else "stopsLate"
    kinds = Counter(act.kind for act in late.acts).most_common(5)
    details = [f"{count} x {kind}" for kind, count in kinds]
    causes = [diagnosis(cause, late.pod)]
    return Violation(
        late.start, overlap_text(late), details, cause=Cause.TWO_HOLDERS, diagnoses=causes
    )


def overlap_text(late: Overlap) -> str:
    counts = Counter(LOGGED if act.kind == LOGGED else "API write" for act in late.acts)
    what = " and ".join(f"{n} {noun}{'s' if n > 1 else ''}" for noun, n in sorted(counts.items()))
    when = "after it woke up, while" if late.was_frozen else "while"
    lasted = seconds(late.seconds)
    return f"{name_of(late.pod)} worked for {lasted} {when} {name_of(late.leader.pod)} led ({what})"


def unreleased_lease(work: Work, start: float, end: float) -> list[Diagnosis]:
    """Diagnose a time without a leader that began when the leader shut down, holding the Lease."""
    term = work.term_at(start)
    if (
        term is None
        or not work.renewals
        or not _was_terminated(work.journal, term.pod, term.t, end)
    ):
        return []
    has_expired = end - term.renewed >= work.lease_seconds - 1 and not was_released(work, term)
    return [diagnosis("leaseNotReleased", term.pod)] if has_expired else []


def why_no_leader(journal: Journal, app: str, start: float, end: float) -> list[Diagnosis]:
    """Diagnose a time in which no pod held an application's Lease."""
    work = journal.derived(work_of).get(app)
    if work is None or not work.renewals or (term := work.term_at(start)) is None:
        return []
    if end - term.renewed < failover_limit(work.lease_seconds) and term != work.terms[-1]:
        waited = [] if was_released(work, term) else [diagnosis("longLease")]
        return unreleased_lease(work, start, end) or waited
    # A candidate is to blame only if it ran undisturbed for long enough to win.
    since = end - work.lease_seconds - 1
    faults = [span.fault for span in journal.faults if span.start < end and span.end > since]
    aims = {aim for fault in faults if fault.kind != "maintenance" for aim in fault.aims}
    if any(fault.kind == "api" for fault in faults) or any(
        aim.startswith(("apiserver-", "raftkv-")) for fault in faults for aim in fault.targets
    ):
        return []
    pods = [state.pods for state in work.states if state.t <= end][-1]
    for pod in pods:
        started = _running_since(journal, pod, end)
        if started is not None and started < since and not {pod, node_of(journal, pod, end)} & aims:
            has_led = any(own.pod == pod and started <= own.renewed <= start for own in work.terms)
            return [diagnosis("leftElection" if has_led else "standbyIdle", pod)]
    if len(pods) < 2:
        return [diagnosis("noStandby")]
    nodes = {node_of(journal, pod, start) for pod in pods}
    return [diagnosis("sameNode")] if len(nodes) == 1 and nodes <= aims else []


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
    leaders = {term.pod for term in work.terms}
    for span in journal.faults:
        if (
            span.fault.id in failed
            and span.fault.text.endswith(ROLLING_RESTART)
            and ready <= leaders
        ):
            for pod in sorted(work.pods - ready - span.fault.aims):
                started = _running_since(journal, pod, span.end)
                if started is not None and started < span.end - failover_limit(work.lease_seconds):
                    causes = [diagnosis("readyOnlyAsLeader", pod)]
                    text = "the rolling update did not finish"
                    yield Violation(span.start, text, cause=Cause.BROKEN, diagnoses=causes)


def exited_without_lease(journal: Journal, pod: str, restarted: float) -> bool:
    """Whether a container restarted after its renewals had failed, as a leader should."""
    starts = [e.t for e in journal.of(PodProcess) if (e.pod, e.event) == (pod, "started")]
    previous, latest = [0.0, 0.0, *(t for t in starts if t <= restarted)][-2:]
    stops = (e.t for e in journal.of(PodProcess) if (e.pod, e.event) == (pod, "stopped"))
    ended = next((t for t in stops if previous < t < latest), latest)
    for work in journal.derived(work_of).values():
        renewed = [
            write.t for write in work.renewals if write.pod == pod and previous <= write.t < ended
        ]
        if renewed and ended - renewed[-1] >= work.lease_seconds / 2:
            return True
    return False
