"""Finds the periods in which a Service had no working endpoint, and the reasons. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from itertools import groupby
from typing import NamedTuple

from k8slite.lab.checkers.fixes import replicas
from k8slite.lab.checkers.fixes.replicas import replicate
from k8slite.lab.checkers.fixes.scheduling import replicate_apart, spread
from k8slite.lab.checkers.fixes.workloads import Workload, settings_of, workload_of
from k8slite.lab.checkers.windows import Interval, merged
from k8slite.lab.journal import FaultSpan, Journal, Op, Readiness
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.fixes import Fix, both
from k8slite.lab.journal.service_records import PodSettings, PodTerminating, Unschedulable
from k8slite.lab.journal.traits import Trait
from k8slite.lab.journal.verdict import seconds
from k8slite.lab.kits.service.causes import ServiceCause
from k8slite.lab.kits.service.episodes import (
    LAG_SECONDS,
    ROUTED_SECONDS,
    ServiceHistory,
    lost_nodes,
    short,
    siblings_at,
    state_at,
    unschedulable,
    usual_count,
    was_ready_between,
)
from k8slite.lab.kits.service.probe_failures import explain_probe, failure_events
from k8slite.lab.kits.service.restarts import causes_of, unrequested_restarts


class Outage(NamedTuple):
    """A time in which a Service had lost all of its `pods`."""

    service: str
    pods: frozenset[str]
    start: float
    stop: float
    diagnoses: Sequence[Diagnosis]

    def covers(self, op: Op) -> bool:
        """Whether a request falls into it. The proxies learn of its end a little later."""
        if op.pod:
            return self.start <= op.end and op.t <= self.stop + ROUTED_SECONDS
        return self.start <= op.t <= self.stop + LAG_SECONDS


class _Gap(NamedTuple):
    """A time in which a Service had no ready endpoint."""

    service: ServiceHistory
    start: float
    stop: float
    leavers: Sequence[set[str]]
    """The ready pods after each of the departures that led to it, the earliest first."""
    replicas: int
    """How many endpoints the Service usually has."""
    workload: Workload

    @property
    def seen(self) -> float:
        """When the reason is in the journal. Pods and endpoints come through separate watches."""
        return min(self.start + LAG_SECONDS / 3, self.stop)

    @property
    def text(self) -> str:
        return f"{self.service.name} had no ready endpoint for {seconds(self.stop - self.start)}"

    def because(
        self,
        reason: str,
        fix: Fix | str = "",
        cause: str = ServiceCause.NO_ENDPOINTS,
        *,
        slow: bool = False,
    ) -> Diagnosis:
        return Diagnosis(
            cause, f"{self.text}, because {reason}", fix, slow, workload=self.workload.key
        )

    def who(self, pods: Collection[str]) -> str:
        if len(pods) == 1:
            return "its only replica" if self.replicas == 1 else "its last ready replica"
        if len(pods) < self.replicas:
            return f"its last {len(pods)} ready replicas"
        return f"all {len(pods)} replicas" if len(pods) == self.replicas else "all its replicas"

    def who_was(self, pods: Collection[str]) -> str:
        return f"{self.who(pods)} {'was' if len(pods) == 1 else 'were'}"


def outages(journal: Journal, service: ServiceHistory) -> Iterator[Outage]:
    """Yield each time that the Service lost all of its pods."""
    gaps = list(_gaps(journal, service))
    for span in journal.faults:
        if diagnosis := _all_in_one_place(journal, service, span):
            stop = max([span.end, *(e.stop for e in gaps if span.start <= e.start <= span.end)])
            pending = _pending(journal, service.pods, span.start, stop)
            pods = frozenset(service.at(span.start).pods)
            yield Outage(service.name, pods, span.start, stop, [diagnosis, *pending])
    for gap in gaps:
        why = [gap.workload.blamed(reason) for reason in _reasons(journal, gap)]
        why += _pending(journal, gap.leavers[0], gap.start, gap.stop)
        start = gap.start - LAG_SECONDS  # a pod stops working before it leaves the endpoints
        yield Outage(service.name, frozenset(gap.leavers[0]), start, gap.stop, why)


def dependency_outages(journal: Journal, service: ServiceHistory) -> Iterator[Outage]:
    """Yield the outages of a Service as its clients see them, even if it kept its endpoints.

    If a fault was aimed at all of its pods, the test is about the clients, and so is the fix.
    """
    lost = list(outages(journal, service))
    aimed = [
        Interval(span.start, span.end + LAG_SECONDS)
        for span in journal.faults
        if span.has(Trait.STOPS | Trait.CUTS_LINKS)
        and set() < set(service.at(span.start).pods) <= span.fault.aims
    ]
    text = f"requests needed {service.name}, which was down"
    fix = f"call {service.name} with a short timeout, and answer without it if the call fails"
    for start, stop in merged([*aimed, *(Interval(o.start, o.stop + LAG_SECONDS) for o in lost)]):
        if any(start <= fault.start < stop for fault in aimed):
            causes: Sequence[Diagnosis] = [Diagnosis(ServiceCause.NEEDS_DEPENDENCY, text, fix)]
        else:
            causes = next(outage.diagnoses for outage in lost if start <= outage.start < stop)
        yield Outage(service.name, frozenset(service.pods), start, stop - LAG_SECONDS, causes)


def _gaps(journal: Journal, service: ServiceHistory) -> Iterator[_Gap]:
    leavers = list[set[str]]()
    start = None
    usual = usual_count(journal, service)
    workload = workload_of(journal, min(service.pods, default=""))
    for is_up, same in groupby(service.states, key=lambda each: each.ready > 0):
        states = list(same)
        if not is_up:
            start = states[0].t if leavers else None
            continue
        if start is not None:
            yield _Gap(service, start, states[0].t, leavers, usual, workload)
        leavers, start = [], None
        for pods in (set(each.pods) for each in reversed(states)):
            if not pods or (leavers and not leavers[0] <= pods):
                break
            leavers.insert(0, pods)
    if start is not None:
        yield _Gap(service, start, journal.duration, leavers, usual, workload)


def _all_in_one_place(
    journal: Journal, service: ServiceHistory, span: FaultSpan
) -> Diagnosis | None:
    pods = service.at(span.start).pods
    nodes = {state_at(journal, pod, span.start).place for pod in pods}
    # If other replicas were down already, the placement of the remaining ones is not the mistake.
    if not pods or len(pods) < usual_count(journal, service) or nodes - lost_nodes(journal, span):
        return None
    workload = workload_of(journal, pods[0])
    if len(pods) == 1:
        text = f"the only replica of {service.name} ran on {min(nodes)}, which was lost"
        lost = [state_at(journal, node, span.start).place for node in lost_nodes(journal, span)]
        is_zone = len(lost) > len(set(lost)) == 1 and set(lost) < _zones(journal)
        fix = replicate_apart(workload, "zone" if is_zone else "node")
        return Diagnosis(ServiceCause.SINGLE_REPLICA, text, fix, workload=workload.key)
    text = f"all {len(pods)} replicas of {service.name} ran"
    if len(nodes) == 1:
        fix = replicate(workload) if workload.settings.claims else spread(workload, "node")
        return Diagnosis(
            ServiceCause.SAME_NODE,
            f"{text} on {min(nodes)}, which was lost",
            fix,
            workload=workload.key,
        )
    zones = {state_at(journal, node, span.start).place for node in nodes}
    if len(zones) == 1 and zones < _zones(journal):
        text += f" in the zone {min(zones)}, whose nodes were lost"
        return Diagnosis(
            ServiceCause.SAME_ZONE, text, spread(workload, "zone"), workload=workload.key
        )
    return None


def _zones(journal: Journal) -> set[str]:
    return {state.place for state in journal.of(Readiness) if state.kind == "node" and state.place}


def _reasons(journal: Journal, gap: _Gap) -> list[Diagnosis]:
    """Explain why the pods left the Service. Direct evidence precedes a fault that was active."""
    if found := _left_out(journal, gap):
        return [found]
    faults = [
        span
        for span in journal.faults
        if span.start <= gap.start <= span.end + 2 * LAG_SECONDS and not span.fault.is_maintenance
    ]
    fatal = [span for span in faults if span.has(Trait.STOPS | Trait.MAY_END_CONTAINERS)]
    # Earlier pods may have left for another reason, such as a rollout before a drain.
    for pods in gap.leavers:
        ends = _terminations(journal, gap, pods)
        found = _evicted(gap, ends) or _hit(journal, gap, pods, fatal)
        if found := found or _deleted(journal, gap, ends):
            return [found]
    pods = gap.leavers[0]
    restarts = journal.derived(unrequested_restarts)
    during = (e for e in restarts if e.pod in pods and gap.start - 1 <= e.t <= gap.stop + 1)
    if causes := causes_of(during):
        return [*causes, Diagnosis(ServiceCause.NO_ENDPOINTS, gap.text, "", True)]
    for pods in gap.leavers:
        if found := _hit(journal, gap, pods, faults) or _marked_unready(journal, gap, pods):
            return [found]
    states = (state_at(journal, pod, gap.seen) for pod in sorted(gap.leavers[0])[:3])
    listed = ", ".join(f"{short(each.name)}: {each.reason or each.state}" for each in states)
    return [Diagnosis(ServiceCause.NO_ENDPOINTS, f"{gap.text} ({listed})", "", True)]


def _left_out(journal: Journal, gap: _Gap) -> Diagnosis | None:
    """Find a pod that stayed Ready without being an endpoint, while no fault could delay that."""
    later = gap.seen + 2 * LAG_SECONDS
    faults = (span for span in journal.faults if not span.fault.is_maintenance)
    if later > gap.stop or any(e.start <= later and e.end >= gap.start for e in faults):
        return None
    states = siblings_at(journal, gap.leavers[0], later)
    begin = journal.phase("steps") or 0.0
    for pod in (each.name for each in states if each.state == "ready" and each.t <= gap.start):
        if pod not in gap.leavers[-1] and state_at(journal, pod, begin).state != "gone":
            continue  # it may be left out by design, as a database's standby is
        fix = "check the Service's selector, and that the pod has the port that targetPort names"
        return gap.because(
            f"{short(pod)} was Ready but not an endpoint", fix, ServiceCause.NO_MATCH
        )
    return None


def _terminations(journal: Journal, gap: _Gap, pods: set[str]) -> list[PodTerminating]:
    """The deletions of these pods before the gap, or none unless all pods were deleted."""
    ends = {e.pod: e for e in journal.of(PodTerminating) if e.pod in pods and e.t <= gap.seen}
    # A StatefulSet reuses names, so a deletion counts only if the pod has not been ready since.
    ended = [e for e in ends.values() if not was_ready_between(journal, e.pod, e.t, gap.start)]
    return sorted(ended, key=lambda each: each.t) if len(ended) == len(pods) else []


def _evicted(gap: _Gap, ends: Sequence[PodTerminating]) -> Diagnosis | None:
    if not ends or not all(each.evicted for each in ends):
        return None
    evicted = f"{gap.who_was([each.pod for each in ends])} evicted"
    first = Fix() if max(gap.replicas, len(ends)) > 1 else replicate(gap.workload)
    if budgets := ends[-1].budgets:
        reason = f"{evicted}, which the PodDisruptionBudget {budgets[0]} allowed"
        fix = both(first, replicas.tighten_budget(gap.workload, budgets[0]))
        return gap.because(reason, fix, ServiceCause.WEAK_BUDGET)
    if idle := ends[-1].idle_budgets:
        reason = f"{evicted}, and the PodDisruptionBudget {idle[0]} selects no pod"
        fix = replicas.repair_budget(gap.workload, idle[0])
    else:
        reason = f"{evicted}, with no PodDisruptionBudget"
        fix = replicas.add_budget(gap.workload)
    return gap.because(reason, both(first, fix), ServiceCause.NO_BUDGET)


def _deleted(journal: Journal, gap: _Gap, ends: Sequence[PodTerminating]) -> Diagnosis | None:
    if not ends or any(each.evicted for each in ends):
        return None
    reason = f"{gap.who_was([e.pod for e in ends])} terminated before a replacement was ready"
    owner = settings_of(journal, ends[-1].pod).owner_name
    created = (s for s in journal.of(PodSettings) if s.t >= ends[-1].t - LAG_SECONDS)
    is_rollout = not owner or all(s.owner_name != owner or s.pod in gap.leavers[0] for s in created)
    workload = gap.workload
    if workload.settings.claims:  # a rolling update would wait for the volume forever
        fix = "accept the downtime, or " + replicate(workload) + " with the RollingUpdate strategy"
    elif workload.settings.owner == "StatefulSet" or not is_rollout:
        fix = replicate(workload) if gap.replicas == 1 else Fix()
    else:
        fix = replicas.roll_without_gap(workload)
    return gap.because(reason, fix)


def _hit(
    journal: Journal, gap: _Gap, pods: set[str], faults: Sequence[FaultSpan]
) -> Diagnosis | None:
    places = [{pod, state_at(journal, pod, gap.start).place} for pod in pods]
    for span in faults:
        if all(each & span.fault.aims for each in places):
            reason = f"{gap.who_was(pods)} hit by the {span.fault.kind} fault"
            if gap.replicas == len(pods) == 1:
                return gap.because(
                    reason, replicate(gap.workload), ServiceCause.SINGLE_REPLICA, slow=span.once
                )
            return gap.because(reason, slow=True)
    return None


def _marked_unready(journal: Journal, gap: _Gap, pods: set[str]) -> Diagnosis | None:
    nodes = [state_at(journal, state_at(journal, pod, gap.start).place, gap.seen) for pod in pods]
    if all(each.kind == "node" and each.state != "ready" for each in nodes):
        names = " and ".join(sorted({each.name for each in nodes}))
        return gap.because(f"{gap.who(pods)} ran on {names}, which became NotReady", slow=True)
    # An Event that repeats has only the time of its last occurrence.
    events = failure_events(journal, pods, "readiness")
    if pods == {event.pod for event in events if event.t >= gap.start - 2}:
        failed = explain_probe(journal, pods, "readiness", gap.start)
        reason = f"{gap.who(pods)} failed the readiness probe{failed.detail}"
        return gap.because(
            reason, failed.fix, ServiceCause.READINESS_PROBE, slow=failed.depends_on_speed
        )
    return None


def _pending(journal: Journal, pods: Collection[str], start: float, stop: float) -> list[Diagnosis]:
    """Diagnose a replacement that stayed without a node for more than a moment of this period."""
    times = (max(start, each.t) + LAG_SECONDS / 3 for each in journal.of(Unschedulable))
    return next(filter(None, (unschedulable(journal, pods, t) for t in times if t < stop)), [])
