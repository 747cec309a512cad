"""Adds the causes that the journal shows to a failed check. Pure."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

from attrs import evolve

from k8slite.lab.checkers.diagnosis.episodes import (
    LAG_SECONDS,
    Episode,
    ServiceHistory,
    lost_nodes,
    services_of,
    short,
    siblings_at,
    state_at,
    unschedulable,
)
from k8slite.lab.checkers.diagnosis.outages import outages
from k8slite.lab.checkers.diagnosis.restarts import causes_of, unrequested_restarts
from k8slite.lab.checkers.diagnosis.turnover import PROBE, turnover
from k8slite.lab.checkers.windows import Interval, due_in, merged, without
from k8slite.lab.journal import Journal, LoadStarted, Op, Step
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.failovers import STOPS
from k8slite.lab.journal.fault_records import MAINTENANCE
from k8slite.lab.journal.service_records import REFUSED, STATUS, DrainBlocked, Unschedulable
from k8slite.lab.journal.verdict import Check, Subject, Violation

SHARE_MIN: Final = 0.15
"""The share of the offending requests that a cause must explain to be named."""
CONTRAST: Final = 3.0
"""How much more often than at calm times requests must fail in an episode, to rule out chance."""
RECONNECT_SECONDS: Final = 10.0
DIAGNOSES_MAX: Final = 3
NEVER_REFUSE: Final = ("delay", "bandwidth", "drop", "slow-disk", "skew")
"""The faults that cannot make a pod refuse a connection."""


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
        found = list(_of_drain(journal, violation.t))
    details = violation.details
    if not found and (check.subject is Subject.RUN or check.cause is None):
        details = [*details, *_meanwhile(journal, violation)][: len(details) + DIAGNOSES_MAX]
    return evolve(
        check, violation=evolve(violation, details=details, diagnoses=found[:DIAGNOSES_MAX])
    )


def own_causes(journal: Journal, load: LoadStarted) -> list[Diagnosis]:
    """The causes of a load's failures that lie in its own Service, and that could be avoided."""
    own = journal.derived(services_of).get(load.options.get("service", ""))
    failed = [op for op in journal.ops.get(load.load, ()) if op.outcome != "ok"]
    if not (own and failed):
        return []
    episodes = (*outages(journal, own), *turnover(journal, own, failed))
    texts = {each.text for episode in episodes for each in episode.diagnoses}
    return [each for each in _of_requests(journal, failed) if each.text in texts]


def _of_workload(journal: Journal, pods: Sequence[str]) -> list[Diagnosis]:
    """Explain why a workload is not ready at the end. Pods that have recovered are no reason."""
    states = [state_at(journal, pod, journal.duration) for pod in pods]
    down = [e.name for e in states if e.state == "unready"]
    suspects = down or [e.name for e in states if e.state == "ready"]  # they may be flapping
    restarts = (each for each in journal.derived(unrequested_restarts) if each.pod in suspects)
    return [*unschedulable(journal, pods, journal.duration), *causes_of(restarts)]


def _of_drain(journal: Journal, t: float) -> Iterator[Diagnosis]:
    for each in [each for each in journal.of(DrainBlocked) if each.t == t][:1]:
        text = (
            f"the PodDisruptionBudget {each.budget} blocked the drain: it requires {each.required} "
            f"healthy pods, and there were {each.healthy}"
        )
        # Our own drain has uncordoned the node by the time that it fails.
        pending = unschedulable(journal, [each.pod], t - LAG_SECONDS)
        fix = "let the budget allow one disruption, or add a replica"
        if any(e.state == "unready" for e in siblings_at(journal, [each.pod], t - LAG_SECONDS)):
            fix = "find out why the other replicas are not ready"
        yield from (Diagnosis("drainBlocked", text, "" if pending else fix), *pending)


def _meanwhile(journal: Journal, violation: Violation) -> list[str]:
    """Describe the troubles at the time of a violation, which nothing ties to them."""
    steps = (each.t for each in journal.of(Step) if each.error and each.end == violation.t)
    start = next(steps, violation.t)
    found = list[Diagnosis]()
    for service in journal.derived(services_of).values():
        for episode in outages(journal, service):
            if episode.start <= violation.t and episode.stop >= start:
                found += episode.diagnoses
    found += unschedulable(journal, [each.pod for each in journal.of(Unschedulable)], violation.t)
    return [f"At the same time, {text}." for text in dict.fromkeys(each.text for each in found)]


def _of_requests(journal: Journal, offending: Sequence[Op]) -> list[Diagnosis]:
    """Attribute each request to the first episode that fits it, and rank the causes."""
    load = offending[0].load
    bad = set(offending)
    ops = journal.ops.get(load, offending)
    bad.update(op for op in ops if op.outcome != "ok")
    episodes = list(_episodes(journal, load, ops, bad))
    troubled = merged(each.interval for each in episodes)
    calm = _rate(due_in(ops, without([Interval(0.0, math.inf)], troubled)), bad)
    first = dict[str, Diagnosis]()
    counts = Counter[str]()
    left = set(offending)
    for episode in episodes:
        during = due_in(ops, [episode.interval])
        own = {op for op in during if op in left and episode.symptom(op)}
        if not own:
            continue
        left -= own
        if _rate(during, bad) >= min(CONTRAST * calm, (1 + calm) / 2):
            for each in episode.diagnoses:
                first.setdefault(each.cause, each)
                counts[each.cause] += len(own)
    named = ((cause, n) for cause, n in counts.most_common() if n >= SHARE_MIN * len(offending))
    return [evolve(first[cause], requests=count) for cause, count in named]


def _rate(ops: Sequence[Op], bad: set[Op]) -> float:
    return sum(op in bad for op in ops) / max(len(ops), 1)


def _episodes(journal: Journal, load: str, ops: Sequence[Op], bad: set[Op]) -> Iterator[Episode]:
    """Yield all that may explain the failures of a load, the most direct explanation first."""
    services = journal.derived(services_of)
    names = {each.load: each.options.get("service", "") for each in journal.of(LoadStarted)}
    own = services.get(names.get(load, load))  # a probe is named after its Service
    if own:
        yield from outages(journal, own)
        yield from _restarts(journal, own)
        yield from _unnoticed_faults(journal, own)
    elif any(each.load == load and each.app for each in journal.of(LoadStarted)):
        return  # an application's clients connect to its pods, and not to a Service
    if load in names:
        others = [e for e in services.values() if not own or own.pods.isdisjoint(e.pods)]
        yield from _of_dependencies(journal, others, ops, bad)
    for span in journal.faults:
        places = {
            e for pod in journal.hit_pods for e in (pod, state_at(journal, pod, span.start).place)
        }
        hits_pods = span.fault.aims & places or any(each.pods for each in span.evidence)
        if span.fault.kind != MAINTENANCE and hits_pods:
            other = Episode(span.start, max(span.end, span.start + 2 * LAG_SECONDS))
            yield (
                other._replace(symptom=_was_accepted) if span.fault.kind in NEVER_REFUSE else other
            )
    if own:
        yield from turnover(journal, own, [op for op in ops if op in bad])


def _restarts(journal: Journal, service: ServiceHistory) -> Iterator[Episode]:
    pods = service.pods
    for t, pod, diagnosis in journal.derived(unrequested_restarts):
        if pod in pods:
            # During a back-off, the pod has left the endpoints long before it restarts.
            served = max((e.t for e in service.states if pod in e.pods and e.t < t - 1), default=t)
            ended = min(t, service.removal_of(pod, served))
            yield Episode(ended - LAG_SECONDS, ended + 2 * LAG_SECONDS, [diagnosis], _is_unanswered)


def _is_unanswered(op: Op) -> bool:
    return not op.error.startswith(STATUS)


def _unnoticed_faults(journal: Journal, service: ServiceHistory) -> Iterator[Episode]:
    """Yield the periods in which a pod was stopped by a fault, and was still an endpoint."""
    for span in journal.faults:
        state = service.at(span.start)
        down = span.fault.targets if span.fault.kind in STOPS else lost_nodes(journal, span)
        for pod in state.pods:
            node = state_at(journal, pod, span.start).place
            if {pod, node}.isdisjoint(down):
                continue
            text = f"{short(pod)} was down, but got requests until Kubernetes noticed"
            found = Diagnosis("notNoticed", text, "retry in the client, with a timeout", True)
            removed = service.removal_of(pod, span.start)
            is_frozen = span.fault.kind == "pause" and node not in down
            if is_frozen and pod in state.unprobed and removed > span.end:
                text = f"{short(pod)} stayed in the Service while it was frozen"
                found = Diagnosis("notNoticed", text, PROBE, True)
            yield Episode(span.start, min(span.end, removed) + LAG_SECONDS, [found], _is_unanswered)


def _of_dependencies(
    journal: Journal, others: Sequence[ServiceHistory], ops: Sequence[Op], bad: set[Op]
) -> Iterator[Episode]:
    """Yield the outages of other Services during which most requests failed, and not before."""

    def coincides(episode: Episode) -> bool:
        during = due_in(ops, [Interval(episode.start + LAG_SECONDS, episode.stop - LAG_SECONDS)])
        before = due_in(ops, [Interval(episode.start - RECONNECT_SECONDS, episode.start)])
        return _rate(before, bad) < 0.5 < _rate(during, bad)

    suspects = [(e, other) for other in others for e in outages(journal, other) if coincides(e)]
    for episode, other in sorted(suspects, key=lambda pair: pair[0].start):
        # Nothing tells which of two Services that went down together is the one that is needed.
        rivals = (e for e, service in suspects if service.pods.isdisjoint(other.pods))
        if any(e.start < episode.start + LAG_SECONDS and e.stop > episode.start for e in rivals):
            yield episode._replace(diagnoses=(), symptom=_was_accepted)
            continue
        yield episode._replace(symptom=_was_accepted)
        after = due_in(ops, [Interval(episode.stop + RECONNECT_SECONDS, math.inf)])
        if other.states[-1].ready and _rate(after, bad) > 0.9:
            text = f"requests kept failing after the outage of {other.name} had ended"
            fix = "reconnect after errors, and set timeouts on connections to dependencies"
            found = Diagnosis("noReconnect", text, fix)
            yield Episode(episode.stop, journal.duration, [found], _was_accepted)


def _was_accepted(op: Op) -> bool:
    return op.error != REFUSED
