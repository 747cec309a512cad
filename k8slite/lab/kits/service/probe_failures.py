"""Tells how a probe failed, from the kubelet's Events, and which fix the run supports. Pure."""

from __future__ import annotations

import enum
import re
from collections.abc import Collection, Sequence
from typing import Final, NamedTuple

from k8slite.lab.checkers.fixes.workloads import workload_of
from k8slite.lab.journal import FaultSpan, Journal, PodEvent
from k8slite.lab.journal.causes import was_repeated
from k8slite.lab.journal.fixes import Fix
from k8slite.lab.journal.replies import Failure
from k8slite.lab.journal.traits import Trait
from k8slite.lab.kits.service.episodes import (
    RETURN_SECONDS,
    faults_on,
    services_of,
    siblings_at,
)
from k8slite.lab.kits.service.fixes import mechanism_of, probe_only_the_process

EVENT_SECONDS: Final = 2.0
"""How far the time of an Event may be from what it has caused. It is rounded to the second."""
HUNG_SECONDS: Final = 1.0
"""A request that takes this much longer than the slowest before the faults is hanging."""
SLOW_PROBE: Final = re.compile(r"(?i)time(d )?out|deadline")
"""A busy machine can cause such a failure, also if the probe's own command reports it."""
STATUS: Final = re.compile(r'statuscode: (\d+)|responded with "(\w+)"')
ANY_DEPENDENCY: Final = "its dependencies"
ONLY_PROCESS: Final = "let the liveness probe check only the process itself, never its dependencies"


class Symptom(enum.Enum):
    """How a probe failed. The value is the pattern of the kubelet's messages."""

    REFUSED = r'(Get "|dial tcp |timeout: failed to connect).*[Cc]onnection refused'
    TIMEOUT = (
        r'(Get "|dial tcp ).*(deadline exceeded|i/o timeout)|command timed out'
        "|timeout: (health rpc|failed to connect)"
    )
    ERROR = r".*statuscode: \d+|service unhealthy"


class FailedProbe(NamedTuple):
    """What the run shows about the failure of one probe."""

    detail: str
    """How it failed, in parentheses after a space, or "" if that is unknown."""
    fix: Fix | str
    depends_on_speed: bool


def failure_events(journal: Journal, pods: Collection[str], probe: str) -> list[PodEvent]:
    """List the Events of the failures of a `startup`, `liveness` or `readiness` probe."""
    events = (e for e in journal.of(PodEvent) if e.pod in pods and e.reason == "Unhealthy")
    return [event for event in events if event.text.lower().startswith(probe)]


def explain_probe(
    journal: Journal, pods: Collection[str], probe: str, t: float, containers: Collection[str] = ()
) -> FailedProbe:
    """Explain why a probe of these replicas reached its failure threshold at about `t`."""
    workload = workload_of(journal, min(pods))
    mechanism = mechanism_of(workload.settings, probe, containers)
    messages = _decisive_messages(journal, failure_events(journal, pods, probe), t)
    symptoms = {_symptom_of(message, mechanism) for message in messages}
    if len(symptoms) > 1:  # every server refuses probes while it restarts
        symptoms.discard(Symptom.REFUSED)
    is_slow = probe == "startup" or all(map(SLOW_PROBE.search, messages))
    dependency = _troubled_dependency(journal, pods, t)
    isolation = Fix("keep shared dependencies out of the readiness probe")
    if probe == "liveness":
        isolation = probe_only_the_process(workload, min(containers, default=""), ONLY_PROCESS)
    if symptoms == {Symptom.TIMEOUT}:
        is_blocked = _had_hung_requests(journal, pods, t)
        fix = _fix_timeout(probe, mechanism, dependency, isolation, is_blocked=is_blocked)
        return FailedProbe(" (it timed out)", fix, is_slow)
    if symptoms == {Symptom.REFUSED}:
        return FailedProbe(" (its connection was refused)", _fix_refusal(probe), is_slow)
    if Symptom.ERROR not in symptoms:
        return FailedProbe("", "", is_slow)
    statuses = sorted({found[1] or found[2] for found in map(STATUS.search, messages) if found})
    how = f"it answered with status {' or '.join(statuses)}" if statuses else "its command failed"
    if Symptom.TIMEOUT in symptoms:
        how += ", or timed out"
    return FailedProbe(f" ({how})", _fix_error(probe, statuses, dependency, isolation), is_slow)


def _decisive_messages(journal: Journal, events: Sequence[PodEvent], t: float) -> list[str]:
    """Select the failures at `t`. An Event that repeats has only the time of its last repeat."""
    later = [event for event in events if event.t >= t - EVENT_SECONDS]
    exact = [event for event in later if event.t <= t + EVENT_SECONDS]
    is_refused = all(re.match(Symptom.REFUSED.value, _message_of(event)) for event in exact)
    if exact and is_refused and not any(was_repeated(journal, event) for event in exact):
        # One refusal may be from the restart, while the failures that caused it went on afterwards.
        exact += [event for event in later if was_repeated(journal, event)]
    return [_message_of(event) for event in exact or later or events]


def _message_of(event: PodEvent) -> str:
    return event.text.partition(": ")[2]


def _symptom_of(message: str, mechanism: str) -> Symptom | None:
    known = (symptom for symptom in Symptom if re.match(symptom.value, message))
    # Any other message of an exec probe is the output of its command.
    return next(known, Symptom.ERROR if mechanism == "exec" else None)


def _fix_timeout(
    probe: str, mechanism: str, dependency: str, isolation: Fix, *, is_blocked: bool
) -> Fix | str:
    if mechanism == "tcpSocket":  # the kernel answers it until the server's backlog is full
        return f"keep accepting connections, or raise the {probe} probe's failureThreshold"
    if not dependency or probe == "startup":
        return f"raise the {probe} probe's timeoutSeconds or failureThreshold"
    if is_blocked:
        advice = (
            f"requests were hanging too, so give calls to {dependency} a short timeout, "
            "or serve the probe from threads that requests cannot occupy"
        )
        return f"{advice}; or " + isolation if isolation.changes else advice
    return f"if the probe waits for {dependency}, " + isolation


def _fix_refusal(probe: str) -> str:
    return {
        "startup": "check the startup probe's port, or raise its failureThreshold",
        "liveness": "keep the probed port open, or add a startup probe if the server starts slowly",
    }.get(probe, "")


def _fix_error(probe: str, statuses: Sequence[str], dependency: str, isolation: Fix) -> Fix | str:
    if statuses and all(status in ("400", "401", "403", "404", "405") for status in statuses):
        return f"check the path and headers of the {probe} probe"
    if probe == "startup":
        return "raise the startup probe's failureThreshold"
    return isolation if dependency else ""


def _troubled_dependency(journal: Journal, pods: Collection[str], t: float) -> str:
    """Name what these pods may have needed, and could not use at about `t`, or return ""."""
    spans = [
        span
        for span in journal.faults
        if span.start - EVENT_SECONDS <= t <= span.end + RETURN_SECONDS
        and not span.fault.is_maintenance
    ]
    for service in journal.derived(services_of).values():
        if service.pods and service.pods.isdisjoint(pods):
            was_ready = any(state.ready for state in service.states if state.t < t)
            has_left = was_ready and not service.at(t).ready
            if has_left or any(_hits_all(journal, s, service.at(s.start).pods) for s in spans):
                return service.name
    own = {name for state in siblings_at(journal, pods, t) for name in (state.name, state.place)}
    cuts_off = Trait.CUTS_LINKS | Trait.DISTURBS_API
    is_elsewhere = any(span.has(cuts_off) or not span.fault.aims <= own for span in spans)
    return ANY_DEPENDENCY if is_elsewhere else ""


def _hits_all(journal: Journal, span: FaultSpan, pods: Collection[str]) -> bool:
    return bool(pods) and all(span in faults_on(journal, pod) for pod in pods)


def _had_hung_requests(journal: Journal, pods: Collection[str], t: float) -> bool:
    """Whether these pods left requests unanswered shortly before `t`."""
    begin = journal.faults[0].start if journal.faults else 0.0
    for ops in journal.ops.values():
        usual = max((op.end - op.sent for op in ops if op.end < begin), default=0.0)
        for op in ops:
            is_near = op.sent <= t and t - RETURN_SECONDS <= op.end
            is_hung = op.failure is Failure.TIMEOUT or op.end - op.sent > usual + HUNG_SECONDS
            if is_near and is_hung and (op.pod is None or op.pod in pods):
                return True
    return False
