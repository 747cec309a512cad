"""Adds the causes that the journal shows to a failed check. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Final

from attrs import evolve

from k8slite.lab.checkers.fatal_errors import fatal_error
from k8slite.lab.journal import Journal, LoadStarted, LogLine, Op, Step
from k8slite.lab.journal.diagnosis import Diagnosis, distinct
from k8slite.lab.journal.service_records import Unschedulable
from k8slite.lab.journal.verdict import Check, Subject, Violation
from k8slite.lab.kits.leader.diagnoses import exited_without_lease
from k8slite.lab.kits.service.causes import ServiceCause
from k8slite.lab.kits.service.episodes import (
    LAG_SECONDS,
    ServiceHistory,
    faults_on,
    services_of,
    short,
    state_at,
    unschedulable,
)
from k8slite.lab.kits.service.outages import outages
from k8slite.lab.kits.service.restarts import causes_of, unrequested_restarts
from k8slite.lab.kits.service.rules import Traffic
from k8slite.lab.kits.service.tasks import of_drain, of_rollout
from k8slite.lab.kits.service.upstreams import Upstreams

SHARE_MIN: Final = 0.2
"""A cause is named only if it explains this share of the failures that have no other cause.

A service that fails at random also does so at a pod that happens to be terminating.
"""
DIAGNOSES_MAX: Final = 3
LOG_SECONDS: Final = 0.1
"""How long after its response a server may log a request's error."""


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
