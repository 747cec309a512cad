"""Explains failures at pods that the load reaches only through a proxy or the service. Pure.

The journal does not say which of those upstream pods a request needed. So a pod is blamed only for
a burst of errors that began while it was stopping, in a load that had no errors before the faults.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cached_property
from typing import Final, NamedTuple

from k8slite.lab.journal import Op
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.replies import Failure, Reply, error_text
from k8slite.lab.journal.service_records import PodTerminating
from k8slite.lab.kits.service import turnover
from k8slite.lab.kits.service.causes import ServiceCause
from k8slite.lab.kits.service.episodes import (
    LAG_SECONDS,
    ROUTED_SECONDS,
    ServiceHistory,
    services_of,
)
from k8slite.lab.kits.service.outages import outages
from k8slite.lab.kits.service.rules import RECONNECT_SECONDS, Traffic
from k8slite.lab.targets.tasks import DRAIN, ROLLING_RESTART

GATEWAY_ERRORS: Final = (502, 504)


class _Departure(NamedTuple):
    """The period in which a pod of `service` may have stopped serving."""

    service: ServiceHistory
    shutdown: turnover.Shutdown
    start: float
    signal: float
    exit: float

    @property
    def unrouted(self) -> float:
        """When the nodes' proxies stop sending it new connections."""
        return self.shutdown.deleted.t + self.shutdown.delay

    def meets(self, op: Op) -> bool:
        # A request that times out has been in trouble long before its end.
        failed = op.sent + LAG_SECONDS if op.failure is Failure.TIMEOUT else op.end
        return self.start <= failed and op.sent <= max(self.exit, self.unrouted) + LAG_SECONDS


class Upstreams:
    """Adds these causes to those of `traffic`. `via` is the Service of the load's proxy, or ""."""

    def __init__(self, traffic: Traffic, via: str, *, blames_others: bool) -> None:
        journal = traffic.journal
        services = journal.derived(services_of)
        self._traffic = traffic
        self._via = via
        self._failures: dict[PodTerminating, list[Op]] = {}
        """The requests that are blamed on each shutdown."""
        self._proxy_outages = list(outages(journal, services[via])) if via in services else []
        self._backends = list(self._departures(traffic.service)) if via else []
        rolled = {
            pod
            for span in journal.faults
            if blames_others and span.fault.task in (ROLLING_RESTART, DRAIN)
            for pod in span.fault.targets
        }
        self._dependencies = [
            departure
            for other in services.values()
            if rolled & other.pods and other.pods.isdisjoint(traffic.service.pods)
            for departure in self._departures(other)
        ]

    def causes(self, op: Op) -> Sequence[Diagnosis]:
        traffic = self._traffic
        # Reusing the connection to a proxy says nothing about the connection to the pod.
        direct = op.delivered_to(None) if self._via else op
        for outage in self._proxy_outages:
            if outage.covers(op):
                return outage.diagnoses
        has_endpoints = not any(outage.covers(op) for outage in traffic.outages)
        if not (self._via and has_endpoints and _got_no_answer(op)):
            return traffic.causes(direct) or self._of_dependency(op)
        return (
            self._of_backend(op)
            or traffic.causes(direct)
            or traffic.causes(_failing_as(op, Failure.REFUSED))
            or self._of_dependency(op)
        )

    def _of_backend(self, op: Op) -> list[Diagnosis]:
        if not (departure := self._blamed(op, self._backends)):
            return []
        if not self._persists(op, self._backends):
            return self._of_kept_connections(op, departure) or self._of_shutdown(op, departure)
        service = departure.service
        if service.at(op.sent).unprobed:  # the new pods may not be listening
            return []
        text = (
            f"{self._via} kept failing after pods of {service.name} had been replaced by ready ones"
        )
        fix = "make the proxy follow the endpoints, or point it at a Service with a cluster IP"
        return [Diagnosis(ServiceCause.STALE_UPSTREAM, text, fix)]

    def _of_kept_connections(self, op: Op, departure: _Departure) -> list[Diagnosis]:
        """Explain errors that began only with SIGKILL, for requests sent long after SIGTERM.

        Had the pod closed its port or its connections at SIGTERM, the proxy would have had nothing
        left to lose by then.
        """
        first = self._bursts[op][0]
        shutdown = departure.shutdown
        killed = [
            stop
            for stop in shutdown.stops
            if stop.container in shutdown.servers
            and stop.code == turnover.KILLED
            and stop.signal + turnover.REACTION_SECONDS < first.sent
            and stop.deadline - LAG_SECONDS <= first.end
        ]
        if not killed:
            return []
        if fault := shutdown.launcher_fault(killed[0]):
            return [fault]
        text = (
            f"{shutdown.name} ignored SIGTERM, so {self._via} kept sending it requests over pooled "
            "connections until it was killed"
        )
        fix = "on SIGTERM, finish the open requests, close all keep-alive connections, and exit"
        return [Diagnosis(ServiceCause.IGNORED_SIGTERM, text, fix)]

    def _of_dependency(self, op: Op) -> list[Diagnosis]:
        suspects = self._suspects(op)
        if not (departure := self._blamed(op, suspects)):
            return []
        name = departure.service.name
        if self._persists(op, suspects):
            text = f"requests kept failing after the pods of {name} had been replaced"
            fix = f"set timeouts on calls to {name}, and after an error look up its name"
            return [Diagnosis(ServiceCause.NO_RECONNECT, text, f"{fix} and connect again")]
        first = self._bursts[op][0]
        is_early = any(
            other.meets(first) and other.start < other.unrouted and first.sent < other.unrouted
            for other in suspects
        )
        if is_early or name == self._via:
            return self._of_shutdown(op, departure)
        text = (
            f"requests failed when {departure.shutdown.name} stopped, although it had left {name}"
        )
        fix = f"if a connection to {name} is closed, retry the call on a new connection"
        return [Diagnosis(ServiceCause.STALE_CONNECTION, text, fix)]

    def _suspects(self, op: Op) -> list[_Departure]:
        """Return the departures of the dependency that a request needed, if only one fits."""
        if op not in self._bursts:
            return []
        first = self._bursts[op][0]
        met = [departure.service for departure in self._dependencies if departure.meets(first)]
        met = [service for service in met if service.name in self._traffic.needed] or met
        if any(service.pods.isdisjoint(met[0].pods) for service in met):
            return []
        names = {service.name for service in met}
        return [departure for departure in self._dependencies if departure.service.name in names]

    def _of_shutdown(self, op: Op, departure: _Departure) -> list[Diagnosis]:
        def at_pod(request: Op) -> Op:
            failure = Failure.LOST if request.sent < departure.signal else Failure.REFUSED
            return _failing_as(request, failure).delivered_to(departure.shutdown.pod)

        key = departure.shutdown.deleted
        if key not in self._failures:
            rivals = self._backends if departure in self._backends else self._suspects(op)
            own = (other for other in self._bursts if self._blamed(other, rivals) == departure)
            self._failures[key] = list(map(at_pod, own))
        cause = turnover.explain(departure.shutdown, at_pod(op), self._failures[key])
        return [cause] if cause else []

    def _blamed(self, op: Op, departures: Sequence[_Departure]) -> _Departure | None:
        """The pod at whose stop the request's burst of errors began."""
        if not departures or op not in self._bursts:
            return None
        first = self._bursts[op][0]
        met = [departure for departure in departures if departure.meets(first)]
        if not met:
            return None
        # A connection to a vanished pod takes seconds to fail, by when the next pod has stopped.
        if stopped := [departure for departure in met if departure.start <= first.sent]:
            return stopped[-1]
        met += [departure for departure in departures if departure.meets(op)]
        return min(met, key=lambda departure: abs(departure.signal - op.end))

    def _persists(self, op: Op, departures: Sequence[_Departure]) -> bool:
        """Whether the request's burst went on long after the pods had gone."""
        last = self._bursts[op][-1]
        begun = (departure for departure in departures if departure.start <= last.end)
        return all(max(d.exit, d.unrouted) + RECONNECT_SECONDS < last.sent for d in begun)

    def _departures(self, service: ServiceHistory) -> Iterator[_Departure]:
        pods = service.pods
        for shutdown in self._traffic.journal.derived(turnover.shutdowns):
            if shutdown.pod in pods:
                stops = shutdown.stops
                signal = min(stop.signal for stop in stops)
                start = min([signal, *(stop.hook for stop in stops if not stop.only_sleeps)])
                yield _Departure(service, shutdown, start, signal, max(s.exit for s in stops))

    @cached_property
    def _bursts(self) -> dict[Op, list[Op]]:
        """For each failed request, the failures that follow each other closely around it."""
        failed = [op for op in self._traffic.ops if op.outcome != "ok"]
        faults = self._traffic.journal.faults
        if failed and faults and failed[0].end < faults[0].start:
            return {}
        bursts: dict[Op, list[Op]] = {}
        burst: list[Op] = []
        for op in failed:
            if burst and op.sent > burst[-1].sent + ROUTED_SECONDS:
                burst = []
            burst.append(op)
            bursts[op] = burst
        return bursts


def _got_no_answer(op: Op) -> bool:
    """Whether a proxy fails like this if its upstream does not answer. A TCP proxy hangs up."""
    is_reported = op.reply.status in GATEWAY_ERRORS or op.reply.is_unavailable
    return is_reported or op.failure in (Failure.TIMEOUT, Failure.LOST)


def _failing_as(op: Op, failure: Failure) -> Op:
    """Return the request as its upstream saw it."""
    return op.delivered_to(None)._replace(error=error_text(op.error, Reply(failure)))
