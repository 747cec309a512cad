"""Finds the flaws in a journal that need not fail any check, and words them as notes. Pure."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from itertools import accumulate, pairwise
from typing import Final

from k8slite.lab.checkers.loads import common_errors
from k8slite.lab.journal import Journal, LoadStarted, Op
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.replies import Failure
from k8slite.lab.journal.service_records import PodTerminating, RolloutSharedNode
from k8slite.lab.journal.traits import Trait
from k8slite.lab.journal.verdict import seconds
from k8slite.lab.kits.service.causes import ServiceCause
from k8slite.lab.kits.service.episodes import (
    ROUTED_SECONDS,
    ServiceHistory,
    faults_on,
    services_of,
)
from k8slite.lab.kits.service.launchers import untraced_hint
from k8slite.lab.kits.service.outages import Outage, dependency_outages
from k8slite.lab.kits.service.probe_failures import failure_events
from k8slite.lab.kits.service.restarts import unrequested_restarts
from k8slite.lab.kits.service.rules import RECONNECT_SECONDS
from k8slite.lab.kits.service.turnover import (
    KILLED,
    SKEW_SECONDS,
    Shutdown,
    Stop,
    failed_hook,
    shutdowns,
)
from k8slite.lab.targets.tasks import DELETE_PODS, RESCHEDULE

STOPPED_CODES: Final = (0, 130, 131, KILLED, 143)
"""Exit codes that show no error. A JVM, for example, reports the signal after a clean shutdown."""
NAMED_MAX: Final = 3
STRAY_COUNT_MAX: Final = 3
STRAY_SHARE_MAX: Final = 0.1


def shutdown_notes(journal: Journal, told: Collection[str]) -> Iterator[str]:
    """Describe each kind of flawed shutdown once, unless its cause is among those `told`."""
    if not {ServiceCause.IGNORED_SIGTERM, ServiceCause.MISSED_SIGTERM}.isdisjoint(told):
        told = {*told, ServiceCause.GRACE_PERIOD}
    served = {pod for _, service in _loaded_services(journal) for pod in service.pods}
    alike: dict[tuple[str, str], dict[str, Diagnosis]] = {}
    for shutdown in journal.derived(shutdowns):
        for stop in shutdown.stops if _was_undisturbed(journal, shutdown) else ():
            for flaw in _flaws(shutdown, stop, is_served=shutdown.pod in served):
                if flaw.cause not in told:
                    alike.setdefault((flaw.cause, stop.container), {})[shutdown.name] = flaw
    for flaws in alike.values():
        first, *others = flaws
        text = flaws[first].text
        if others:
            more = f" and {len(others) - NAMED_MAX} more" if others[NAMED_MAX:] else ""
            text += f", and likewise {', '.join(others[:NAMED_MAX])}{more}"
        yield f"{text}: {flaws[first].fix}" if flaws[first].fix else text


def _was_undisturbed(journal: Journal, shutdown: Shutdown) -> bool:
    """Whether a pod was stopped during the test, with a fair chance to shut down cleanly."""
    start = shutdown.deleted.t
    begin = journal.phase("steps")
    if begin is None or start < begin or shutdown.deleted.forced:
        return False
    end = max(stop.exit for stop in shutdown.stops)
    for span in faults_on(journal, shutdown.pod):
        if span.fault.is_maintenance:  # older journals do not record `forced`
            disturbs = span.fault.task in (DELETE_PODS, RESCHEDULE)
        else:
            disturbs = span.traits != Trait.ONLY_SLOWS
        if disturbs and span.start <= end and start <= span.end + SKEW_SECONDS:
            return False
    return True


def _flaws(shutdown: Shutdown, stop: Stop, *, is_served: bool) -> Iterator[Diagnosis]:
    # A hook that stops the server, and waits for that, is killed when the container exits.
    has_stopped_server = stop.hook_code == KILLED and stop.code == 0
    if not has_stopped_server and (failure := failed_hook(shutdown, stop)):
        yield failure
    name = shutdown.name
    if len(shutdown.stops) > 1:
        name = f"the container {stop.container} of {name}"
    if fault := shutdown.launcher_fault(stop):
        yield fault
    elif stop.code == KILLED and stop.is_overdue and not stop.hook_timed_out:
        text = f"{name} was killed with SIGKILL at the end of its grace period"
        fix = "make it exit on SIGTERM, or raise terminationGracePeriodSeconds if it needs longer"
        if shutdown.may_be_behind_shell(stop):
            fix = "start the program with `exec`, and make it exit on SIGTERM"
        yield Diagnosis(ServiceCause.GRACE_PERIOD, text, fix + untraced_hint(stop.server))
    elif stop.code not in STOPPED_CODES and is_served and stop.container in shutdown.servers:
        # Nothing shows that it dropped a request, or else a cause would say so.
        text = f"{name} exited with code {stop.code} when it was told to stop"
        yield Diagnosis(ServiceCause.DROPPED_REQUESTS, text)


def pass_notes(journal: Journal) -> Iterator[str]:
    """Describe what the checks of a passed run have tolerated."""
    for load, service in _loaded_services(journal):
        ops = journal.ops.get(load.load, ())
        yield from _unexpected_statuses(load, ops)
        yield from _errors_after_return(journal, service, ops)
    for shared in journal.of(RolloutSharedNode)[:1]:
        yield (
            f"the rollout relied on its old and new pods all running on {shared.node}, because "
            f"they share the ReadWriteOnce claim {shared.claim}"
        )


def _loaded_services(journal: Journal) -> Iterator[tuple[LoadStarted, ServiceHistory]]:
    services = journal.derived(services_of)
    for load in journal.of(LoadStarted):
        if name := load.options.get("service"):
            yield load, services.get(name, ServiceHistory(name, ()))


def _unexpected_statuses(load: LoadStarted, ops: Sequence[Op]) -> Iterator[str]:
    """Describe the responses that counted as successes only by default."""
    statuses = [op.reply.status for op in ops if op.outcome == "ok"]
    odd = Counter(status for status in statuses if status and status // 100 != 2)
    if odd and not load.options.get("status"):
        yield (
            f"{odd.total():,} of {len(statuses):,} successful responses had status "
            f"{' or '.join(map(str, sorted(odd)))}, and redirects are not followed: "
            "request the final path, or name the status that you expect"
        )


def _errors_after_return(
    journal: Journal, service: ServiceHistory, ops: Sequence[Op]
) -> Iterator[str]:
    """Describe the requests that failed although another Service had returned from an outage."""
    first_error = min((op.end for op in ops if op.outcome != "ok"), default=None)
    if first_error is None or not journal.faults or first_error < journal.faults[0].start:
        return
    own_faults = [span for pod in service.pods for span in faults_on(journal, pod)]
    seen = [service.pods]  # a headless Service often has the same pods as another
    for other in journal.derived(services_of).values():
        if any(not pods.isdisjoint(other.pods) for pods in seen):
            continue
        seen.append(other.pods)
        outages = list(dependency_outages(journal, other))
        late: dict[str, list[tuple[float, Op]]] = {}
        for outage in outages:
            if not any(s.start <= outage.stop and outage.start <= s.end for s in own_faults):
                starts = [span.start for span in journal.faults if span.end > outage.stop]
                starts += [later.start for later in outages if later.start > outage.stop]
                requests = list(_after_return(other, outage, min(starts, default=math.inf), ops))
                deleted = {d.pod for d in journal.of(PodTerminating) if d.t <= outage.stop}
                was_replaced = bool(deleted & other.pods)
                for delay, op in _avoidable(requests, was_replaced=was_replaced):
                    reason = _why_late(journal, service, outage, op)
                    late.setdefault(reason, []).append((delay, op))
        for reason, alike in late.items():
            count = "1 request" if len(alike) == 1 else f"{len(alike):,} requests"
            errors = common_errors([op for _, op in alike])
            longest = seconds(max(delay for delay, _ in alike))
            when = f"up to {longest} after {other.name} had returned"
            yield f"{count} failed ({errors}) {when}{reason}"


def _why_late(journal: Journal, service: ServiceHistory, outage: Outage, op: Op) -> str:
    """Return the end of the note on a request that failed after a dependency's outage."""
    restarts = (r for r in journal.derived(unrequested_restarts) if r.pod in service.pods)
    restarted = {r.pod for r in restarts if outage.start <= r.t <= op.end + ROUTED_SECONDS}
    was_empty = not all(service.at(t).ready for t in (op.sent - ROUTED_SECONDS, op.sent))
    if op.pod == "" or (op.pod is None and was_empty):
        reason = f", because {service.name} had no ready endpoint yet"
        probes = failure_events(journal, service.pods, "readiness")
        if restarted or not any(event.t >= outage.start - 1 for event in probes):
            return reason
        return (
            f"{reason}: its readiness probe had failed during the outage, so lower that probe's "
            "periodSeconds or successThreshold"
        )
    if op.pod in restarted or op.failure in (Failure.REFUSED, Failure.NOT_SENT):
        return ""  # no old connection of the server has failed it
    return ": look for stale pooled connections, cached addresses or a long back-off"


def _avoidable(
    requests: Sequence[tuple[float, Op]], *, was_replaced: bool
) -> list[tuple[float, Op]]:
    """Select the failed requests, unless they are so few that a correct service has them too.

    Conntrack sends a few new connections to a replaced pod, and a busy machine causes timeouts.
    """
    failed = [(delay, op) for delay, op in requests if op.outcome != "ok"]
    if not was_replaced and any(op.failure is not Failure.TIMEOUT for _, op in failed):
        return failed
    counts = accumulate(int(op.outcome != "ok") for _, op in requests)
    limits = (max(STRAY_COUNT_MAX, STRAY_SHARE_MAX * (n + 1)) for n in range(len(requests)))
    return failed if any(count > limit for count, limit in zip(counts, limits, strict=True)) else []


def _after_return(
    dependency: ServiceHistory, outage: Outage, until: float, ops: Sequence[Op]
) -> Iterator[tuple[float, Op]]:
    """Yield the requests before `until` that could reach the dependency, each with its delay."""
    joins = (new.t for old, new in pairwise(dependency.states) if {*new.pods} - {*old.pods})
    back = max([outage.stop, *(t for t in joins if t < until)])
    endpoints = dependency.at(back)
    # Without a probe, a pod is an endpoint before it works.
    certain = back + (RECONNECT_SECONDS if endpoints.unprobed else ROUTED_SECONDS)
    reached: dict[str | None, float] = {}
    for op in (op for op in ops if back < op.t and op.end < until):
        if op.t > reached.get(op.pod, certain):
            yield op.t - back, op
        elif op.outcome == "ok" and op.pod and len(endpoints.unprobed) <= 1:
            reached.setdefault(op.pod, min(op.end, certain))
