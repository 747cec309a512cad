"""Declares and finds the causes of a failed election, unless the API is to blame. Pure."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import groupby
from typing import Final

from attrs import evolve

from k8slite.lab.checkers.fixes.scheduling import replicate_apart, spread
from k8slite.lab.checkers.fixes.workloads import workload_of
from k8slite.lab.checkers.windows import Interval, merged
from k8slite.lab.journal import FaultSpan, Journal, LoadStarted, Readiness
from k8slite.lab.journal.cluster_records import ApiOutage
from k8slite.lab.journal.diagnosis import Causes, Diagnosis
from k8slite.lab.journal.fault_records import TaskFailed
from k8slite.lab.journal.leadership.elections import (
    DEFAULT_LEASE_SECONDS,
    failover_limit,
    retry_period,
)
from k8slite.lab.journal.leadership.leaders import leases_of, node_of
from k8slite.lab.journal.leadership.leases import Term
from k8slite.lab.journal.leadership.work import LOGGED, Act, LateWork, Work, work_of
from k8slite.lab.journal.traits import Trait
from k8slite.lab.journal.verdict import Cause, Check, Result, Subject, Violation, seconds
from k8slite.lab.journal.work_records import PodProcess
from k8slite.lab.targets.tasks import ROLLING_RESTART

OUTAGE_SECONDS_MIN: Final = 3.0
"""A shorter outage costs a candidate only a retry."""
RECOVERY_SECONDS: Final = 30.0
"""How long the API may stay down after a fault on the control plane has ended."""
BEFORE_SECONDS: Final = 30.0
"""How long after an outage the candidates may still be restarting or waiting for the Lease."""
RESTART_FIX: Final = (
    "add a random suffix to the identity, or a restarted process may take the old Lease for its own"
)
RANDOM_PART: Final = re.compile(r"[\da-f]{8}")
MISSED_RENEWALS_MIN: Final = 3
"""A leader that exits after so many retry periods without a renewal has given up its Lease."""


class ElectionCause(Causes):
    """Each member also has the text of its diagnosis, in which `{}` stands for a pod."""

    def __init__(self, name: str, evidence: str, usual_fix: str, text: str) -> None:
        self.text = text

    STOPS_LATE = (
        "stopsLate",
        "A leader worked after its Lease had expired.",
        "exit from a timer when no renewal has succeeded for the renew deadline; with client-go "
        "or controller-runtime, turn off ReleaseOnCancel",
        "{} did not stop before its Lease expired",
    )
    RELEASES_EARLY = (
        "releasesEarly",
        "A leader worked after it had released its Lease.",
        "wait for the workers to stop, and only then release the Lease",
        "{} released the Lease before it had stopped working",
    )
    KEEPS_WORKING = (
        "keepsWorking",
        "After a freeze, the former leader worked for more than one Lease duration.",
        "exit as soon as the leadership is lost, for example in OnStoppedLeading",
        "{} does not stop when it has lost the leadership",
    )
    NOTICES_LATE = (
        "noticesLate",
        "After a freeze, the former leader stopped, but later than `--max-overlap` allows.",
        "check the time of the last renewal before each action, or make late actions harmless",
        "{} notices a lost Lease only at its renew deadline, as client-go does",
    )
    RELEASES_OTHERS_LEASE = (
        "releasesOthersLease",
        "A pod cleared a Lease that another pod held.",
        "release the Lease only if you have just read your own identity in it; with client-go or "
        "controller-runtime, turn off ReleaseOnCancel",
        "{} released the Lease after another pod had taken it",
    )
    WORK_WITHOUT_LEASE = (
        "workWithoutLease",
        "A process worked before it had won the election.",
        "start the workers only after the Lease is acquired",
        "{} works without having won the election",
    )
    WORKS_AT_SHUTDOWN = (
        "worksAtShutdown",
        "A standby did a leader's work while its pod was terminating.",
        "on SIGTERM, start no workers and run their clean-up only if this process is the leader",
        "{} does the leader's work as it shuts down, although it is a standby",
    )
    SHARED_IDENTITY = (
        "sharedIdentity",
        "Several pods used one identity, so each took the Lease for its own.",
        "use the pod's name, with a random suffix, as the identity",
        "the replicas use the same identity, so each takes the Lease for its own",
    )
    EARLY_TAKEOVER = (
        "earlyTakeover",
        "A pod took the Lease more than a second before it expired.",
        "wait until the Lease has not changed for its whole duration, by the standby's own clock",
        "a standby does not wait for the Lease to expire",
    )
    IDLE_LEADER = (
        "idleLeader",
        "The leader kept its Lease, but stopped working.",
        "retry failed API requests and watches, and exit if a worker dies",
        "the work of {} has stopped, while its election goes on",
    )
    LEFT_ELECTION = (
        "leftElection",
        "A former leader kept running, but never tried to lead again.",
        "exit after losing the Lease, so that the container restarts and rejoins the election",
        "{} runs, but has not campaigned again since it lost the Lease",
    )
    STANDBY_IDLE = (
        "standbyIdle",
        "A standby did not take the expired Lease.",
        "retry the election every few seconds and after any error; see its log for denied requests",
        "{} was running, but did not take the expired Lease",
    )
    STANDBY_QUIT = (
        "standbyQuit",
        "A standby kept running, but stopped asking for the Lease.",
        "retry the election after any error, set a timeout on its requests, and exit if it ends",
        "{} has stopped competing, so it would not take over from the leader",
    )
    SLOW_WARM_UP = (
        "slowWarmUp",
        "A new leader began to work so long after its election that it exceeded `--max-work-gap`.",
        "let standbys fill their caches in advance, as controller-runtime does with EnableWarmup",
        "{} won the election, but began to work only much later",
    )
    GIVES_UP_EARLY = (
        "givesUpEarly",
        "A leader gave up during a fault that its Lease should outlast.",
        "retry failed renewals until the renew deadline, and raise that deadline (RenewDeadline, "
        "--leader-elect-renew-deadline) and the timeout of Lease requests",
        "{} gives up leading long before its Lease expires",
    )
    MISSES_WORK = (
        "missesWork",
        "Objects that were created while nobody led were never handled.",
        "list and reconcile all objects after winning the election, instead of only new events",
        "a new leader does not handle what was created before it was elected",
    )
    STALE_LABEL = (
        "staleLabel",
        "The leader's Service still reaches a former leader, which has kept its label.",
        "let each new leader remove the label from all other pods, and remove it at start-up",
        "{} has kept the label that marks the leader",
    )
    STALE_READINESS = (
        "staleReadiness",
        "The leader's Service still reaches a former leader, which is still ready.",
        "fail the readiness probe or exit as soon as the leadership is lost",
        "{} is still ready, although only a leader should be",
    )
    MISSING_LABEL = (
        "missingLabel",
        "The new leader lacks the label that the leader's Service selects.",
        "set the label after each election, and retry until that succeeds",
        "the new leader lacks the label that marks the leader",
    )
    SLOW_START = (
        "slowStart",
        "The only pod that could have taken over was still starting.",
        "keep a standby that has finished starting; in a rollout, that needs a readiness probe",
        "{} was still starting, and had not yet asked for the Lease",
    )
    NO_STANDBY = (
        "noStandby",
        "There was no standby.",
        "run at least two replicas",
        "no other replica was running",
    )
    SAME_NODE = (
        "sameNode",
        "There was no standby on another node.",
        "spread the replicas over nodes with topologySpreadConstraints",
        "all replicas were on the leader's node",
    )
    LEASE_NOT_RELEASED = (
        "leaseNotReleased",
        "A leader shut down without releasing its Lease, and the wait for the expiry exceeded "
        "your limit.",
        "on SIGTERM, but not after a failed renewal, stop the workers and then release the Lease",
        "{} exited without releasing the Lease, so its successor had to wait for it to expire",
    )
    LONG_LEASE = (
        "longLease",
        "A leader failed, and the wait for its Lease to expire exceeded your limit.",
        "shorten the Lease's duration, together with the renew deadline and the retry period",
        "the successor had to wait for the Lease to expire",
    )
    READY_ONLY_AS_LEADER = (
        "readyOnlyAsLeader",
        "A rollout stalled because only leaders become ready.",
        "let standbys pass the readiness probe too",
        "the new pod {} runs but is not ready, and only leaders have ever been ready",
    )


def unless_api_failed(check: Check, journal: Journal) -> Check:
    """Make a check inconclusive if the cluster's own outage can explain why it failed.

    No outage excuses two leaders. A finding that is in doubt for any reason loses its advice.
    """
    violation = check.violation
    if violation is None or not journal.derived(leases_of):
        return check
    needs_api = check.timed or check.cause in (Cause.BROKEN, Cause.TIMEOUT)
    if check.result is Result.FAIL and needs_api and check.subject is not Subject.CONTROL_PLANE:
        for start, stop in journal.derived(unprovoked_outages):
            if stop > violation.t - BEFORE_SECONDS:
                why = f"the API was down for {seconds(stop - start)}, which no fault had caused"
                check = check.doubted(why, Cause.UNHEALTHY)
                break
    if check.result is Result.INCONCLUSIVE:
        return evolve(check, violation=evolve(violation, diagnoses=()))
    return check


def unprovoked_outages(journal: Journal) -> list[Interval]:
    """Return the times in which the API served none of our own requests, without a fault."""
    faults = [span for span in journal.faults if disturbs_api(span)]
    excused = merged(Interval(span.start, span.end + RECOVERY_SECONDS) for span in faults)
    return [
        outage
        for outage in api_outages(journal)
        if not any(start <= outage.stop <= stop for start, stop in excused)
    ]


def api_outages(journal: Journal) -> list[Interval]:
    loads = (started.load for started in journal.of(LoadStarted) if started.kind == "api")
    ops = sorted((op for load in loads for op in journal.ops.get(load, ())), key=lambda op: op.t)
    runs = (
        list(run) for has_failed, run in groupby(ops, lambda op: op.outcome != "ok") if has_failed
    )
    outages = [Interval(run[0].t, run[-1].t) for run in runs]
    outages += (Interval(outage.t, outage.end) for outage in journal.of(ApiOutage))
    return [outage for outage in outages if outage.stop - outage.start >= OUTAGE_SECONDS_MIN]


def disturbs_api(span: FaultSpan) -> bool:
    is_aimed = any(target.startswith(("apiserver-", "raftkv-")) for target in span.fault.targets)
    return is_aimed or span.has(Trait.DISTURBS_API)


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
