"""Adds the causes that the journal shows to a failed check, drain or rollout. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Final

from attrs import evolve

from k8slite.lab.checkers.fixes import replicas
from k8slite.lab.checkers.fixes.workloads import workload_of
from k8slite.lab.journal import Journal, LoadStarted, LogLine, Op, PodEvent, Step
from k8slite.lab.journal.diagnosis import Diagnosis, distinct
from k8slite.lab.journal.fatal_errors import fatal_error
from k8slite.lab.journal.fault_records import MAINTENANCE
from k8slite.lab.journal.fixes import Fix
from k8slite.lab.journal.service_records import (
    NOT_ATTACHED,
    DrainBlocked,
    RolloutSharedNode,
    Unschedulable,
)
from k8slite.lab.journal.verdict import Check, Subject, Violation
from k8slite.lab.kits.leader.causes import exited_without_lease
from k8slite.lab.kits.service.causes import ServiceCause
from k8slite.lab.kits.service.episodes import (
    LAG_SECONDS,
    ServiceHistory,
    faults_on,
    services_of,
    short,
    siblings_at,
    state_at,
    unschedulable,
)
from k8slite.lab.kits.service.outages import outages
from k8slite.lab.kits.service.restarts import causes_of, unrequested_restarts
from k8slite.lab.kits.service.rules import Traffic
from k8slite.lab.kits.service.upstreams import Upstreams

SHARE_MIN: Final = 0.2
"""A cause is named only if it explains this share of the failures that have no other cause.

A service that fails at random also does so at a pod that happens to be terminating.
"""
DIAGNOSES_MAX: Final = 3
LOG_SECONDS: Final = 0.1
"""How long after its response a server may log a request's error."""


def of_drain(journal: Journal, t: float) -> list[Diagnosis]:
    """Explain a step that failed at `t` by the budget that refused an eviction."""
    for blocked in (record for record in journal.of(DrainBlocked) if record.t == t):
        workload = workload_of(journal, blocked.pod)
        if blocked.overlaps:
            names = " and ".join([blocked.budget, *blocked.overlaps])
            pod = short(blocked.pod)
            text = f"the PodDisruptionBudgets {names} overlap, so {pod} cannot be evicted"
            fix = "delete budgets, or narrow their selectors, until each pod has only one"
            return [Diagnosis(ServiceCause.DRAIN_BLOCKED, text, fix, workload=workload.key)]
        if blocked.text:
            return [workload.blamed(_uncomputable(blocked))]
        # With more healthy pods than required, a budget only waits for its controller.
        if blocked.healthy <= blocked.required:
            return _exhausted(journal, blocked)
    return []


def _uncomputable(blocked: DrainBlocked) -> Diagnosis:
    text = f"the PodDisruptionBudget {blocked.budget} blocked the drain"
    fix = "narrow its selector to pods of a scalable workload, or use an integer minAvailable"
    if blocked.jobs:
        text += f", because it also selects pods of the Job {blocked.jobs[0]}"
        fix = "give the Job's pods labels that the budget's selector does not match"
    return Diagnosis(ServiceCause.DRAIN_BLOCKED, f"{text} (SyncFailed: {blocked.text})", fix)


def _exhausted(journal: Journal, blocked: DrainBlocked) -> list[Diagnosis]:
    text = (
        f"the PodDisruptionBudget {blocked.budget} blocked the drain: it requires "
        f"{blocked.required} healthy pods, and there were {blocked.healthy}"
    )
    # Our own drain has uncordoned the node by the time that it fails.
    before = blocked.t - LAG_SECONDS
    pending = unschedulable(journal, [blocked.pod], before)
    workload = workload_of(journal, blocked.pod)
    fix: Fix | str
    if pending:
        fix = ""
    elif any(state.state == "unready" for state in siblings_at(journal, [blocked.pod], before)):
        fix = "find out why the other replicas are not ready"
    elif blocked.unready:
        text += f"; it also selects {short(blocked.unready[0])}, which was not Ready"
        fix = "narrow the budget's selector, or make that pod ready"
    elif blocked.has_allowance:
        fix = ""
    else:
        fix = replicas.relax_budget(workload, blocked.budget)
    return [Diagnosis(ServiceCause.DRAIN_BLOCKED, text, fix, workload=workload.key), *pending]


def of_rollout(journal: Journal, t: float) -> list[Diagnosis]:
    """Explain a maintenance step that failed at `t` by a replacement that could not start."""
    steps = [s for s in journal.of(Step) if s.kind == MAINTENANCE and s.error and s.end == t]
    tasks = [s.fault for s in journal.faults if s.fault.is_maintenance and s.start <= t]
    if not (steps and tasks and (pods := tasks[-1].targets)):
        return []
    workload = workload_of(journal, pods[0])
    fix = Fix(replicas.replicate(workload).advice)
    fix += "; or accept downtime, with the Recreate strategy"
    for shared in journal.of(RolloutSharedNode):
        if tasks[-1].t <= shared.t <= t:
            text = (
                "a new pod on any other node would wait forever for the ReadWriteOnce claim "
                f"{shared.claim}, which an old pod keeps until the new pod is ready"
            )
            return [Diagnosis(ServiceCause.MULTI_ATTACH, text, fix, workload=workload.key)]
    waiting = {state.name for state in siblings_at(journal, pods, t) if state.state == "unready"}
    for event in journal.of(PodEvent):
        if event.reason == NOT_ATTACHED and event.pod in waiting:
            text = f"{short(event.pod)} waited for a ReadWriteOnce volume that another node used"
            return [Diagnosis(ServiceCause.MULTI_ATTACH, text, fix, workload=workload.key)]
    return unschedulable(journal, pods, t - LAG_SECONDS / 3)


def diagnosed(check: Check, journal: Journal) -> Check:
    """Return the check with the causes of its violation, or else with what happened meanwhile."""
    violation = check.violation
    if violation is None or check.subject is Subject.CONTROL_PLANE or violation.diagnoses:
        return check
    if violation.requests:
        found = _of_requests(journal, violation.requests)
    elif violation.pods:
        found = _of_workload(journal, violation.pods)
    else:
        found = of_drain(journal, violation.t) or of_rollout(journal, violation.t)
    details = violation.details
    if not found and (evidence := _evidence(journal, violation.requests)):
        check = evolve(check, notes=[*check.notes, evidence])
    if not found and (check.subject is Subject.RUN or check.cause is None):
        details = [*details, *_meanwhile(journal, violation)][: len(details) + DIAGNOSES_MAX]
    return evolve(
        check, violation=evolve(violation, details=details, diagnoses=_main_causes(found))
    )


def _main_causes(found: Sequence[Diagnosis]) -> list[Diagnosis]:
    causes = list(dict.fromkeys(diagnosis.cause for diagnosis in found))[:DIAGNOSES_MAX]
    return distinct(diagnosis for diagnosis in found if diagnosis.cause in causes)


def own_causes(journal: Journal, load: LoadStarted) -> list[Diagnosis]:
    """The causes of a load's failures that lie in its own Service, and that could be avoided."""
    failed = [op for op in journal.ops.get(load.load, ()) if op.outcome != "ok"]
    if not failed:
        return []
    # Nobody can avoid the errors until Kubernetes notices, and restarts are reported anyway.
    told = {
        ServiceCause.NOT_NOTICED,
        *(r.diagnosis.cause for r in journal.derived(unrequested_restarts)),
    }
    found = _of_requests(journal, failed, blames_others=False)
    return [diagnosis for diagnosis in found if diagnosis.cause not in told]


def _of_workload(journal: Journal, pods: Sequence[str]) -> list[Diagnosis]:
    """Explain why a workload is not ready at the end. Pods that have recovered are no reason."""
    states = [state_at(journal, pod, journal.duration) for pod in pods]
    down = [e.name for e in states if e.state == "unready"]
    suspects = down or [e.name for e in states if e.state == "ready"]  # they may be flapping
    restarts = (
        restart
        for restart in journal.derived(unrequested_restarts)
        if restart.pod in suspects and not exited_without_lease(journal, restart.pod, restart.t)
    )
    return [*unschedulable(journal, pods, journal.duration), *causes_of(restarts)]


def _evidence(journal: Journal, requests: Sequence[Op]) -> str:
    """Describe the pod with the most failed requests, without blaming anything."""
    failed = [op for op in requests if op.outcome != "ok"]
    for pod, count in Counter(op.pod for op in failed if op.pod).most_common(1):
        first = next(op for op in failed if op.pod == pod)
        faults = (span for span in faults_on(journal, pod) if not span.fault.is_maintenance)
        if any(span.start <= first.end and first.sent <= span.end for span in faults):
            break  # the verdict names that fault
        state = state_at(journal, pod, first.sent)
        text = (
            f"no known cause fits: {count:,} of {len(failed):,} failed requests reached "
            f"{short(pod)}, first at {first.sent:.1f}s, when it was {state.reason or state.state}"
        )
        own = (line for line in journal.of(LogLine) if line.source.startswith(f"{pod}/"))
        logged = [line.text for line in own if first.sent <= line.t <= first.end + LOG_SECONDS]
        return f"{text}; it logged: {quote}" if (quote := fatal_error(logged)) else text
    return ""


def _meanwhile(journal: Journal, violation: Violation) -> list[str]:
    """Describe the troubles at the time of a violation, which nothing ties to them."""
    steps = (each.t for each in journal.of(Step) if each.error and each.end == violation.t)
    start = next(steps, violation.t)
    found = list[Diagnosis]()
    for service in journal.derived(services_of).values():
        for outage in outages(journal, service):
            if outage.start <= violation.t and outage.stop >= start - LAG_SECONDS:
                found += outage.diagnoses
    found += unschedulable(journal, [each.pod for each in journal.of(Unschedulable)], violation.t)
    return [f"At the same time, {text}." for text in dict.fromkeys(each.text for each in found)]


def _of_requests(
    journal: Journal, offending: Sequence[Op], *, blames_others: bool = True
) -> list[Diagnosis]:
    """Find the causes of each request, and rank them by how many requests they explain."""
    name = offending[0].load
    load = next((load for load in journal.of(LoadStarted) if load.load == name), None)
    if load and load.app:
        return []  # an application's clients connect to its pods, and not to a Service
    key = load.options.get("service", "") if load else name  # a probe is named after its Service
    service = journal.derived(services_of).get(key, ServiceHistory(key, ()))
    ops = journal.ops.get(name, offending)
    blames_others = blames_others and load is not None
    needed = load.options.get("dependsOn", ()) if load else ()
    port = load.options.get("port", "") if load else ""
    traffic = Traffic(journal, service, ops, blames_others=blames_others, needed=needed, port=port)
    via = load.options.get("via", "") if load else ""
    upstreams = Upstreams(traffic, via, blames_others=blames_others)
    first = dict[tuple[str, str], Diagnosis]()
    counts = Counter[tuple[str, str]]()
    totals = Counter[str]()
    unexplained = 0
    for op in offending:
        causes = upstreams.causes(op)
        unexplained += not causes
        for diagnosis in causes:
            first.setdefault(diagnosis.key, diagnosis)
            counts[diagnosis.key] += 1
            totals[diagnosis.cause] += 1
    named = {cause for cause, total in totals.items() if total >= SHARE_MIN * (total + unexplained)}
    ranked = (evolve(first[key], requests=count) for key, count in counts.most_common())
    return [diagnosis for diagnosis in ranked if diagnosis.cause in named]
