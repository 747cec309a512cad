"""Finds the periods in which a Service had no working endpoint, and the reasons. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from itertools import groupby
from typing import Final

from k8slite.lab.checkers.diagnosis.episodes import (
    LAG_SECONDS,
    Episode,
    ServiceHistory,
    short,
    state_at,
    unschedulable,
    was_ready_between,
)
from k8slite.lab.checkers.diagnosis.restarts import causes_of, unrequested_restarts
from k8slite.lab.journal import FaultSpan, Journal, PodEvent, Readiness
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.failovers import STOPS
from k8slite.lab.journal.service_records import PodTerminating, Unschedulable
from k8slite.lab.journal.verdict import seconds

REPLICATE: Final = "run at least two replicas"
SPREAD: Final = "spread the replicas over {}s with topologySpreadConstraints or pod anti-affinity"
BUDGET: Final = "add a PodDisruptionBudget with maxUnavailable: 1"


def outages(journal: Journal, service: ServiceHistory) -> Iterator[Episode]:
    """Yield an episode for each time that the Service lost all of its pods."""
    gaps = list(_gaps(journal, service))
    for span in journal.faults:
        if diagnosis := _all_in_one_place(journal, service, span):
            stop = max([span.end, *(b for a, b, _ in gaps if span.start <= a <= span.end)])
            pending = _pending(journal, service.pods, span.start, stop)
            yield Episode(span.start, stop + LAG_SECONDS, [diagnosis, *pending])
    for start, stop, pods in gaps:
        lack = f"{service.name} had no ready endpoint for {seconds(stop - start)}"
        why = _reasons(journal, lack, pods, start, stop)
        why += _pending(journal, pods, start, stop)
        yield Episode(start - LAG_SECONDS, stop + LAG_SECONDS, why)


def _gaps(journal: Journal, service: ServiceHistory) -> Iterator[tuple[float, float, set[str]]]:
    """Yield the times without a ready endpoint, with the pods whose departure led to each."""
    pods, start = set[str](), None
    for is_up, same in groupby(service.states, key=lambda each: each.ready > 0):
        states = list(same)
        if not is_up:
            start = states[0].t if pods else None
            continue
        if start is not None:
            yield start, states[0].t, pods
        pods, start = set(), None
        for each in reversed(states):
            if not pods <= set(each.pods):
                break
            pods = set(each.pods)
    if start is not None:
        yield start, journal.duration, pods


def _all_in_one_place(
    journal: Journal, service: ServiceHistory, span: FaultSpan
) -> Diagnosis | None:
    pods = service.at(span.start).pods
    nodes = {state_at(journal, pod, span.start).place for pod in pods}
    zones = {state_at(journal, node, span.start).place for node in nodes}
    is_cut_off = any(state_at(journal, node, span.end).state != "ready" for node in nodes)
    is_lost = span.fault.kind in STOPS or is_cut_off
    if not (pods and is_lost and nodes <= set(span.fault.targets)):
        return None
    if len(pods) == 1:
        text = f"the only replica of {service.name} ran on {min(nodes)}, which was lost"
        return Diagnosis("singleReplica", text, f"{REPLICATE}, on different nodes")
    text = f"all {len(pods)} replicas of {service.name} ran"
    if len(nodes) == 1:
        return Diagnosis(
            "sameNode", f"{text} on {min(nodes)}, which was lost", SPREAD.format("node")
        )
    other_zones = {each.place for each in journal.of(Readiness) if each.kind == "node"} - {
        "",
        *zones,
    }
    if len(zones) == 1 and min(zones) and other_zones:
        text += f" in the zone {min(zones)}, whose nodes were lost"
        return Diagnosis("sameZone", text, SPREAD.format("zone"))
    return None


def _reasons(
    journal: Journal, lack: str, pods: set[str], start: float, stop: float
) -> list[Diagnosis]:
    """Explain why these pods had all left the Service by `start`."""

    def because(
        reason: str, fix: str = "", cause: str = "noEndpoints", *, slow: bool = False
    ) -> list[Diagnosis]:
        return [Diagnosis(cause, f"{lack}, because {reason}", fix, slow)]

    who = "its only replica" if len(pods) == 1 else f"all {len(pods)} replicas"
    were = f"{who} {'was' if len(pods) == 1 else 'were'}"
    seen = min(start + LAG_SECONDS / 3, stop)  # pods and endpoints come through separate watches
    for span in journal.faults:
        places = ({pod, state_at(journal, pod, start).place} for pod in pods)
        is_near = span.start <= start <= span.end + 2 * LAG_SECONDS
        if (
            is_near
            and span.fault.kind != "maintenance"
            and all(e & span.fault.aims for e in places)
        ):
            reason = f"{were} hit by the {span.fault.kind} fault"
            if len(pods) == 1:
                return because(reason, REPLICATE, "singleReplica", slow=span.once)
            return because(reason, slow=True)
    # A StatefulSet reuses names, so a deletion counts only if the pod has not been ready since.
    ends = {e.pod: e for e in journal.of(PodTerminating) if e.pod in pods and e.t <= seen}
    ended = [e for e in ends.values() if not was_ready_between(journal, e.pod, e.t, start)]
    if len(ended) == len(pods):
        if not all(each.evicted for each in ended):
            fix = "use a rolling update with maxUnavailable: 0, or more replicas in a StatefulSet"
            return because(f"{were} terminated before a replacement was ready", fix)
        if budgets := ended[-1].budgets:
            reason = f"{were} evicted, which the PodDisruptionBudget {budgets[0]} allowed"
            return because(reason, f"{REPLICATE}, and make the budget keep one", "weakBudget")
        fix = BUDGET if len(pods) > 1 else f"{REPLICATE}, and {BUDGET}"
        return because(f"{were} evicted, with no PodDisruptionBudget", fix, "noBudget")
    restarts = journal.derived(unrequested_restarts)
    causes = causes_of(e for e in restarts if e.pod in pods and start - 1 <= e.t <= stop + 1)
    events = (e for e in journal.of(PodEvent) if e.reason == "Unhealthy" and e.t >= start - 2)
    if not causes and pods <= {e.pod for e in events if e.text.startswith("Readiness")}:
        fix = "keep shared dependencies out of the readiness probe, if it checks any"
        return because(f"{who} failed the readiness probe", fix, "readinessProbe", slow=True)
    states = (state_at(journal, pod, seen) for pod in sorted(pods)[:3])
    listed = ", ".join(f"{short(each.name)}: {each.reason or each.state}" for each in states)
    return [*causes, Diagnosis("noEndpoints", lack if causes else f"{lack} ({listed})", "", True)]


def _pending(journal: Journal, pods: Collection[str], start: float, stop: float) -> list[Diagnosis]:
    """Diagnose a replacement that stayed without a node for more than a moment of this period."""
    times = (max(start, each.t) + LAG_SECONDS / 3 for each in journal.of(Unschedulable))
    return next(filter(None, (unschedulable(journal, pods, t) for t in times if t < stop)), [])
