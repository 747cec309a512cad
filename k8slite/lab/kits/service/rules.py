"""The rules that explain a failed request by what was happening to its pod. Pure.

A rule returns None if it does not apply. An empty list means that it applies, but that the software
has made no mistake that could be named. The first rule that applies decides.
"""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from functools import cached_property
from itertools import pairwise
from typing import Final

from attrs import evolve

from k8slite.lab.checkers.fixes.workloads import workload_of
from k8slite.lab.checkers.windows import Interval
from k8slite.lab.journal import Journal, Op
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.fixes import Fix
from k8slite.lab.journal.replies import Failure
from k8slite.lab.journal.service_records import ContainerRestarted, UnreadyEndpoint
from k8slite.lab.journal.traits import Trait
from k8slite.lab.kits.service import fixes, turnover
from k8slite.lab.kits.service.causes import ServiceCause
from k8slite.lab.kits.service.episodes import (
    LAG_SECONDS,
    ROUTED_SECONDS,
    ServiceHistory,
    faults_on,
    lost_nodes,
    services_of,
    short,
    state_at,
    was_ready_between,
)
from k8slite.lab.kits.service.outages import Outage, dependency_outages, outages
from k8slite.lab.kits.service.restarts import unrequested_restarts

Causes = Sequence[Diagnosis] | None

RECONNECT_SECONDS: Final = 10.0
"""How long a pod may take to use a dependency again."""


class Traffic:
    """The requests of one load. `blames_others`: any other Service may be a dependency.

    If several are in trouble at once, as in a drain, those in `needed` are suspected first.
    """

    def __init__(
        self,
        journal: Journal,
        service: ServiceHistory,
        ops: Sequence[Op],
        *,
        blames_others: bool,
        needed: Sequence[str] = (),
        port: str = "",
    ) -> None:
        self.port = port
        self.needed = needed
        self.journal = journal
        self.service = service
        self.ops = ops
        self.outages = list(outages(journal, service)) if service.states else []
        others = journal.derived(services_of).values() if blames_others else ()
        self.dependencies = [
            outage
            for other in others
            if service.pods.isdisjoint(other.pods)
            for outage in dependency_outages(journal, other)
        ]
        self._pods: dict[str, Pod] = {}

    def causes(self, op: Op) -> Sequence[Diagnosis]:
        outage = next((outage for outage in self.outages if outage.covers(op)), None)
        if op.pod:
            return self._pod(op.pod).causes(op, outage) or ()
        if op.pod == "":  # a proxy without endpoints has not yet seen the end of the latest outage
            begun = [outage for outage in self.outages if outage.start <= op.end]
            outage = outage or max(begun, key=lambda outage: outage.start, default=None)
        if outage or op.pod == "" or op.failure is Failure.NOT_SENT:
            return outage.diagnoses if outage else ()
        answers = {pod: self._pod(pod).causes(op, None) for pod in self._candidates(op)}
        fitting = {pod: causes for pod, causes in answers.items() if causes is not None}
        if len(fitting) > 1:  # only what has happened to all of them is certain
            fitting = {pod: _unnamed(pod, causes) for pod, causes in fitting.items()}
        distinct = set(map(tuple, fitting.values()))
        return distinct.pop() if len(distinct) == 1 else ()

    def lost_needed_pod(self, t: float) -> bool:
        """Whether a pod of a known dependency was shutting down at this time."""
        services = self.journal.derived(services_of)
        pods = {pod for name in self.needed if name in services for pod in services[name].pods}
        return any(
            shutdown.pod in pods and shutdown.deleted.t <= t <= stop.exit + ROUTED_SECONDS
            for shutdown in self.journal.derived(turnover.shutdowns)
            for stop in shutdown.stops
        )

    def _candidates(self, op: Op) -> set[str]:
        """The pods that may have got a request whose pod is unknown."""
        pods = self.service.pods_between(op.sent - ROUTED_SECONDS, op.sent + turnover.SKEW_SECONDS)
        if op.failure is Failure.LOST:  # a connection can outlast its endpoint
            for shutdown in self.journal.derived(turnover.shutdowns):
                is_running = any(op.end <= stop.exit for stop in shutdown.stops)
                if is_running and shutdown.pod in self.service.pods:
                    pods.add(shutdown.pod)
        return pods or {""}

    def _pod(self, name: str) -> Pod:
        if name not in self._pods:
            self._pods[name] = Pod(self, name)
        return self._pods[name]


def _unnamed(pod: str, causes: Sequence[Diagnosis]) -> list[Diagnosis]:
    return [evolve(cause, text=cause.text.replace(short(pod), "a pod")) for cause in causes]


class Pod:
    """One pod behind the Service, with the requests that it got."""

    def __init__(self, traffic: Traffic, name: str) -> None:
        self._traffic = traffic
        self._journal = traffic.journal
        self._service = traffic.service
        self._name = name
        self._workload = workload_of(traffic.journal, name)
        self._settings = self._workload.settings
        self._requests = [op for op in traffic.ops if op.pod == name]
        faults = faults_on(traffic.journal, name) if name else []
        self._faults = [span for span in faults if not span.fault.is_maintenance]

    def causes(self, op: Op, outage: Outage | None) -> Causes:
        """Explain a request to this pod. `outage` is that of the Service at the time."""
        if outage and self._name in outage.pods and not (op.reused and self._terminating(op)):
            # With no other pod to take over, even a flawless shutdown would have failed.
            flaws = [cause for cause in self._terminating(op) or () if not cause.depends_on_speed]
            return [*outage.diagnoses, *flaws]
        rules = (
            self._belonging_to_job,
            self._restarting,
            self._published_unready,
            self._down,
            self._under_fault,
            self._terminating,
            self._without_dependency,
            self._starting,
        )
        found = next((causes for rule in rules if (causes := rule(op)) is not None), None)
        return found and [self._workload.blamed(cause) for cause in found]

    def _belonging_to_job(self, op: Op) -> Causes:
        """The Service selects a Job's pod, which has served nothing."""
        if self._settings.owner != "Job" or any(other.outcome == "ok" for other in self._requests):
            return None
        text = f"the selector of {self._service.name} also matches {short(self._name)}, a Job's pod"
        return [
            Diagnosis(
                ServiceCause.JOB_POD, text, "give the Job's pods labels that it does not match"
            )
        ]

    def _published_unready(self, op: Op) -> Causes:
        """The Service sent a new connection to the pod, which Kubernetes knew not to be Ready."""
        if op.reused or not self._is_published or not self._was_unready(op.sent, op.sent):
            return None
        text = (
            f"requests reached {short(self._name)} while it was not Ready, because "
            f"{self._service.name} sets publishNotReadyAddresses"
        )
        fix = fixes.hide_unready_pods(self._workload, short(self._service.name))
        return [Diagnosis(ServiceCause.UNREADY_ENDPOINT, text, fix)]

    def _restarting(self, op: Op) -> Causes:
        """A container restarted, and the pod served nothing between this request and then."""
        if op.pod is None and op.failure is Failure.STATUS:
            return None
        served, resumed = self._successes_around(op)
        for restart in self._journal.derived(unrequested_restarts):
            is_next = served < restart.t and op.sent - LAG_SECONDS < restart.t
            # The pod's status reports a restart only after the new container has started.
            if restart.pod == self._name and is_next and restart.t < resumed + LAG_SECONDS:
                return [restart.diagnosis]
        return None

    def _down(self, op: Op) -> Causes:
        """A fault had stopped the pod or its node, and the proxy did not know yet."""
        for span in self._faults if op.failure is not Failure.STATUS else ():
            node = state_at(self._journal, self._name, span.start).place
            is_stopped = span.has(Trait.STOPS) or node in lost_nodes(self._journal, span)
            is_removed = self._name not in self._service.at(span.end).pods
            end = span.end if is_removed else span.end + LAG_SECONDS
            if not is_stopped or op.end < span.start or op.sent > end:
                continue
            is_frozen = span.has(Trait.FREEZES) and node not in span.fault.targets
            if is_frozen and self._name in self._service.at(span.end).unprobed:
                text = f"{short(self._name)} stayed in the Service while it was frozen"
                return [Diagnosis(ServiceCause.NOT_NOTICED, text, self._port_probe, True)]
            text = f"{short(self._name)} was down, but got requests until Kubernetes noticed"
            return [
                Diagnosis(
                    ServiceCause.NOT_NOTICED, text, "retry in the client, with a timeout", True
                )
            ]
        return None

    def _under_fault(self, op: Op) -> Causes:
        """Another fault, such as packet loss, was disturbing the pod. The verdict names it."""
        for span in self._faults:
            never_refuses = span.has(Trait.ONLY_SLOWS | Trait.LOSES_PACKETS)
            can_cause = op.failure is not Failure.REFUSED or not never_refuses
            if can_cause and span.start <= op.end and op.sent <= span.end:
                return []
        return None

    def _terminating(self, op: Op) -> Causes:
        """The kubelet was stopping the pod."""
        for shutdown in self._journal.derived(turnover.shutdowns):
            if shutdown.pod == self._name and op.sent < shutdown.until and op.outcome != "ok":
                cause = turnover.explain(shutdown, op, self._requests)
                return [cause] if cause else None
        return None

    def _without_dependency(self, op: Op) -> Causes:
        """The pod began to fail while one other Service was down, and has not recovered since."""
        spells = (spell for spell in self._failing if spell.start <= op.end <= spell.stop)
        began, last = next(spells, Interval(op.end, op.end))
        suspects = [
            o for o in self._traffic.dependencies if o.start <= began <= o.stop + ROUTED_SECONDS
        ]
        suspects = [o for o in suspects if o.service in self._traffic.needed] or suspects
        if not suspects or op.failure is Failure.REFUSED:
            return None
        if any(other.pods.isdisjoint(suspects[0].pods) for other in suspects):
            return []  # nothing tells which of them the request needed
        if suspects[0].service not in self._traffic.needed and self._traffic.lost_needed_pod(began):
            return []  # the outage may be that of an unrelated Service on the same node
        own = [o for o in self._traffic.dependencies if o.service == suspects[0].service]
        outage = [o for o in own if o.start <= op.end][-1]
        down_again = min((o.start for o in own if o.start > op.end), default=math.inf)
        if outage.covers(op) or min(last, down_again) <= outage.stop + RECONNECT_SECONDS:
            return outage.diagnoses
        who = f"requests to {short(self._name)}" if op.pod else "requests"
        text = f"{who} kept failing after the outage of {outage.service} had ended"
        fix = f"set timeouts on calls to {outage.service}, and after an error look up its name"
        return [Diagnosis(ServiceCause.NO_RECONNECT, text, f"{fix} and connect again")]

    def _starting(self, op: Op) -> Causes:
        """The pod had become Ready, but had not served any request since it started."""
        served, resumed = self._successes_around(op)
        if not any(served < t <= op.sent + turnover.SKEW_SECONDS for t in self._starts):
            return None
        is_probed = not any(self._name in state.unprobed for state in self._service.states)
        if op.outcome == "ok" or (
            op.pod is None and (is_probed or op.failure is not Failure.REFUSED)
        ):
            return None
        if self._was_unready(op.sent - ROUTED_SECONDS, op.end + LAG_SECONDS):
            return None
        reached = f"requests reached {short(self._name)}, which was Ready but"
        if math.isinf(resumed) and op.pod:
            return [Diagnosis(ServiceCause.NOT_SERVING, f"{reached} never served any")]
        if op.failure is Failure.REFUSED:
            fix = self._port_probe
            return [Diagnosis(ServiceCause.NOT_LISTENING, f"{reached} not yet listening", fix)]
        fix = Fix(fixes.probe_a_request(self._settings))
        is_slow = op.failure is not Failure.STATUS
        return [
            Diagnosis(ServiceCause.NOT_SERVING, f"{reached} could not serve them yet", fix, is_slow)
        ]

    # What the rules know about the pod

    @cached_property
    def _port_probe(self) -> Fix:
        return fixes.probe_the_port(self._workload, short(self._service.name), self._traffic.port)

    def _was_unready(self, start: float, stop: float) -> bool:
        """Whether the API showed the pod as not Ready, or as deleted, throughout a period."""
        before = state_at(self._journal, self._name, start)
        after = state_at(self._journal, self._name, stop)
        is_known = bool(after.place) or self._is_published
        became_ready = was_ready_between(self._journal, self._name, start, stop)
        return is_known and "ready" not in (before.state, after.state) and not became_ready

    @cached_property
    def _is_published(self) -> bool:
        records = self._journal.of(UnreadyEndpoint)
        return any((r.service, r.pod) == (self._service.name, self._name) for r in records)

    def _successes_around(self, op: Op) -> tuple[float, float]:
        """When the pod last served a request before this one, and when it next did."""
        times = self._successes
        return times[bisect_left(times, op.sent) - 1], times[bisect_right(times, op.sent)]

    @cached_property
    def _successes(self) -> list[float]:
        """When the pod served. If pods are unknown: when no request had failed for a while."""
        times = [op.sent for op in self._requests if op.outcome == "ok"]
        calm_since = -math.inf
        for op in () if self._requests else self._traffic.ops:
            if op.outcome != "ok" or (self._name and self._name not in self._service.at(op.t).pods):
                calm_since = op.sent
            elif op.sent > calm_since + LAG_SECONDS:
                times.append(op.sent)
        return [-math.inf, *sorted(times), math.inf]

    @cached_property
    def _failing(self) -> list[Interval]:
        """When the pod kept failing requests, if only some, as it does with one hung worker."""
        failed = [op for op in self._requests or self._traffic.ops if op.outcome != "ok"]
        periods: list[Interval] = []
        for op in sorted(failed, key=lambda op: op.end):
            served, _ = self._successes_around(op)
            if periods and served < periods[-1].stop + RECONNECT_SECONDS:
                periods[-1] = Interval(periods[-1].start, op.end)
            else:
                periods.append(Interval(op.end, op.end))
        return periods

    @cached_property
    def _starts(self) -> list[float]:
        """When the pod became an endpoint, or one of its containers restarted."""
        states = self._service.states
        joined = [
            state.t
            for before, state in pairwise(states)
            if self._name in state.pods and self._name not in before.pods
        ]
        restarts = self._journal.of(ContainerRestarted)
        return [*joined, *(restart.t for restart in restarts if restart.pod == self._name)]
