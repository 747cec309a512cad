"""Looks up the state of a Service, a pod or a node at a time. Pure."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final, NamedTuple

from k8slite.lab.checkers.fixes.scheduling import make_room
from k8slite.lab.checkers.fixes.workloads import POD_SUFFIX, settings_of, workload_of
from k8slite.lab.journal import FaultSpan, Journal, Readiness
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.service_records import ReplacementsHeld, ServiceEndpoints, Unschedulable
from k8slite.lab.journal.traits import Trait
from k8slite.lab.kits.service.causes import ServiceCause

LAG_SECONDS: Final = 1.5
"""How long a change usually takes to reach the API from a kubelet, or a proxy from the API."""
ROUTED_SECONDS: Final = 2 * LAG_SECONDS
"""For how long a proxy may still act on endpoints that have changed."""
RETURN_SECONDS: Final = 15.0
"""How long the kubelet of a healed node may take to report that a container has ended."""


class ServiceHistory(NamedTuple):
    """The endpoints of one Service over time."""

    name: str
    states: Sequence[ServiceEndpoints]

    @property
    def pods(self) -> set[str]:
        return {pod for each in self.states for pod in each.pods}

    def at(self, t: float) -> ServiceEndpoints:
        earlier = (each for each in reversed(self.states) if each.t <= t)
        return next(earlier, ServiceEndpoints(t, self.name, 0))

    def pods_between(self, start: float, stop: float) -> set[str]:
        """The pods that were ready endpoints at any moment of a period."""
        later = (state.pods for state in self.states if start < state.t <= stop)
        return set(self.at(start).pods).union(*later)


def services_of(journal: Journal) -> dict[str, ServiceHistory]:
    states: dict[str, list[ServiceEndpoints]] = {}
    for each in journal.of(ServiceEndpoints):
        states.setdefault(each.service, []).append(each)
    return {name: ServiceHistory(name, same) for name, same in states.items()}


def _readiness(journal: Journal) -> dict[str, list[Readiness]]:
    found: dict[str, list[Readiness]] = {}
    for each in journal.of(Readiness):
        found.setdefault(each.name, []).append(each)
    return found


def usual_count(journal: Journal, service: ServiceHistory) -> int:
    """How many ready endpoints the Service had before the steps, or else at most."""
    before = service.at(journal.phase("steps") or 0.0).ready
    return before or max(each.ready for each in service.states)


def lost_nodes(journal: Journal, span: FaultSpan) -> set[str]:
    """The nodes that a fault has stopped, or has cut off until they were not ready."""
    states = (state_at(journal, name, span.end) for name in span.fault.targets)
    is_stop = span.has(Trait.STOPS)
    return {e.name for e in states if e.kind == "node" and (is_stop or e.state != "ready")}


def state_at(journal: Journal, name: str, t: float) -> Readiness:
    """The state of a pod or node at a time."""
    earlier = (e for e in reversed(journal.derived(_readiness).get(name, ())) if e.t <= t)
    return next(earlier, Readiness(t, "pod", name, "gone"))


def faults_on(journal: Journal, pod: str) -> list[FaultSpan]:
    """The faults that hit this pod, or a node while the pod was on it."""
    found = []
    for span in journal.faults:
        nodes = {state_at(journal, pod, t).place for t in (span.start, span.end)}
        hit = span.fault.aims.union(*(evidence.pods for evidence in span.evidence))
        if hit & {pod, *nodes}:
            found.append(span)
    return found


def siblings_at(journal: Journal, pods: Collection[str], t: float) -> list[Readiness]:
    """The states of all pods that are named after the same workloads as these pods."""
    stems = {POD_SUFFIX.sub("", pod) for pod in pods}
    names = (name for name in journal.derived(_readiness) if POD_SUFFIX.sub("", name) in stems)
    return [state_at(journal, name, t) for name in names]


def was_ready_between(journal: Journal, pod: str, start: float, stop: float) -> bool:
    states = journal.derived(_readiness).get(pod, ())
    return any(each.state == "ready" and start < each.t < stop for each in states)


def unschedulable(journal: Journal, pods: Collection[str], t: float) -> list[Diagnosis]:
    """Diagnose the first of these pods, or of their replacements, that had no node at `t`."""
    # A StatefulSet reuses names, so only the latest record of a name describes the pod at `t`.
    for each in {each.pod: each for each in journal.of(Unschedulable) if each.t <= t}.values():
        state = state_at(journal, each.pod, t)
        is_related = any(pod in pods for pod in (each.pod, *each.siblings))
        was_held = any(held.t <= each.t <= held.end for held in journal.of(ReplacementsHeld))
        if is_related and state.state != "gone" and not (state.place or was_held):
            text = f"{short(each.pod)} could not be scheduled ({each.text.rstrip('.')})"
            is_surge = _is_surge(journal, each.pod, t)
            workload = workload_of(journal, each.pod)
            fix = make_room(workload, each.text, is_surge=is_surge)
            return [Diagnosis(ServiceCause.UNSCHEDULABLE, text, fix, workload=workload.key)]
    return []


def _is_surge(journal: Journal, pod: str, t: float) -> bool:
    """Whether a rollout added this pod to a Deployment that could spare a replica instead."""
    before = siblings_at(journal, [pod], journal.phase("steps") or 0.0)
    replicas = sum(state.state == "ready" for state in before)
    ready = sum(state.state == "ready" for state in siblings_at(journal, [pod], t))
    settings = settings_of(journal, pod)
    revisions = {settings_of(journal, state.name).owner_name for state in before}
    return settings.owner == "ReplicaSet" and len(revisions) > 1 and ready >= replicas > 1


def short(key: str) -> str:
    return key.rpartition("/")[2]
