"""Checks that a database fails over, and that its write endpoints follow. Pure.

The runner's waits ask the same functions as the checks.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from collections.abc import Set as AbstractSet
from typing import Final

from attrs import evolve

from k8slite.lab.checkers.checker import conclude
from k8slite.lab.checkers.histories.circumstances import pod_name
from k8slite.lab.journal import AppState, Call, FaultSpan
from k8slite.lab.journal.application_records import EndpointFailed, WriteEndpoint
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.verdict import Cause, Check, Violation, seconds
from k8slite.lab.kits.database.diagnoses import (
    endpoint_causes,
    manager_down,
    no_failover,
    unusable_successor,
)
from k8slite.lab.kits.database.runs import DatabaseRun

FAILOVER_SECONDS: Final = 10.0
"""No failover is expected during a shorter fault, unless it is the only one."""
FENCED_SECONDS: Final = 3.0
CONNECTIONS_MIN: Final = 20
"""So many new connections in a row do not reach the primary by chance."""

Pods = AbstractSet[str]


def takeover(run: DatabaseRun, away: Pods, start: float, end: float = math.inf) -> AppState | None:
    """The first state in which a member leads that is not `away`, with only those as leaders."""
    for state in run.states:
        leaders = [pod for pod in state.leaders if pod not in away]
        if leaders and start < state.t < end:
            return state._replace(leaders=leaders)
    return None


def unfollowed(
    run: DatabaseRun, away: Pods, start: float, end: float = math.inf
) -> list[WriteEndpoint]:
    """The endpoints through which no new connection has reached a member that is not `away`."""

    def has_followed(call: Call) -> bool:
        is_served = call.outcome == "ok" and start < call.end < end
        return is_served and (run.server_of(call) or run.pod_of(call)) not in away

    return [e for e in run.endpoints if not any(map(has_followed, run.connections_to(e.name)))]


def is_fenced(run: DatabaseRun, pod: str) -> bool:
    """Whether a member has stopped acknowledging writes. One timeout does not show that."""
    calls = run.direct_adds.get(pod, [])
    acknowledged = max((call.end for call in calls if call.outcome == "ok"), default=-math.inf)
    refused = [call for call in calls if call.end > acknowledged]
    return len(refused) > 1 and refused[-1].end - refused[0].t >= FENCED_SECONDS


def is_steady(outcomes: Sequence[bool]) -> bool:
    """Whether enough new connections succeeded in a row, and the last ones did not all fail."""
    streak = 0
    for is_ok in outcomes:
        streak = streak + 1 if is_ok else 0
        if streak == CONNECTIONS_MIN:
            return any(outcomes[-CONNECTIONS_MIN:])
    return False


def _on_primary(run: DatabaseRun) -> Iterator[tuple[FaultSpan, Pods]]:
    """Each fault that hit the primary, with the members that it kept from taking over."""
    for span in run.faults:
        victims = run.victims(span)
        if hit := victims.intersection(run.leaders_at(span.start)):
            yield span, hit if span.fault.is_maintenance else victims


def _length(span: FaultSpan) -> float:
    return span.end - span.start


def _no_takeover(span: FaultSpan) -> str:
    return f"no replica took over in the {seconds(_length(span))} of `{span.fault.text}`"


def missed_failovers(run: DatabaseRun) -> list[str]:
    """Note each long fault on the primary during which no other member took over."""
    return [
        _no_takeover(span)
        for span, away in _on_primary(run)
        if len(run.members) > 1 and not span.fault.is_maintenance and span is not run.blackout
        if _length(span) > FAILOVER_SECONDS and not takeover(run, away, span.start, span.end)
    ]


def check_failover(run: DatabaseRun, manager: str) -> Check:
    """Require a successor, and that all endpoints lead to it, while the primary is away."""
    name = f"failover/{run.load.load}"
    hits = sorted(_on_primary(run), key=lambda hit: -_length(hit[0]))
    if not (hits and run.journal.completed):
        doubt = "the run ended early" if hits else "no fault hit the primary"
        return conclude(name, "", doubt=doubt, cause=Cause.UNTESTED)
    violations = []
    notes = []
    for span, away in (hits[0], *(hit for hit in hits[1:] if _length(hit[0]) > FAILOVER_SECONDS)):
        state = takeover(run, away, span.start, span.end)
        if state is None:
            text = f"{_no_takeover(span)}, although {manager} should fail over"
            violations.append(_late(span.start, span.end, text, no_failover(run, span, manager)))
            continue
        successor = pod_name(state.leaders[0])
        stale = unfollowed(run, away, state.t, span.end)
        tried = (call for pod in state.leaders for call in run.direct_adds.get(pod, ()))
        if any(call.outcome == "ok" and span.start < call.end < span.end for call in tried):
            violations += [_stale(run, endpoint, state, span) for endpoint in stale]
        elif stale and len(run.members) > len(away) + 1:
            waited = seconds(span.end - state.t)
            text = f"{successor} acknowledged no write within {waited} of its promotion"
            violations.append(_late(state.t, span.end, text, [unusable_successor(run, successor)]))
        elif stale:  # a lone survivor is right to refuse writes, if its settings ask for a replica
            notes.append(f"{successor} took over, but took no write until the fault had ended")
    check = conclude(name, "a replica took over while the primary was away", violations)
    return evolve(check, timed=True, notes=notes)


def _stale(
    run: DatabaseRun, endpoint: WriteEndpoint, state: AppState, span: FaultSpan
) -> Violation:
    successor = state.leaders[0]
    waited = seconds(span.end - state.t)
    text = f"{endpoint.name} did not lead to {pod_name(successor)} within {waited} of its promotion"
    causes = endpoint_causes(run, endpoint, successor, span.end)
    return _late(state.t, span.end, text, [*filter(None, [manager_down(run, span)]), *causes])


def _late(start: float, end: float, text: str, causes: Sequence[Diagnosis]) -> Violation:
    return Violation(start, text, cause=Cause.TIMEOUT, diagnoses=causes, lasted=end - start)


def check_endpoints(run: DatabaseRun) -> Check | None:
    """Require that new connections through every endpoint reach a primary in the end."""
    healed = run.journal.phase("recovery")
    if not (run.endpoints and run.journal.completed) or healed is None:
        return None
    violations = []
    doubt = ""
    for endpoint in run.endpoints:
        calls = [call for call in run.connections_to(endpoint.name) if call.end > healed]
        if is_steady([call.outcome == "ok" for call in calls]):
            continue
        if any(call.outcome != "ok" for call in calls[-CONNECTIONS_MIN:]):
            violations.append(_unsteady(run, endpoint, calls))
        else:
            doubt = f"too few new connections to {endpoint.name} succeeded after healing"
    claim = "new connections through every write endpoint reach the primary"
    name = f"endpoints/{run.load.load}"
    return evolve(conclude(name, claim, violations, (), doubt, Cause.UNTESTED), timed=True)


def _unsteady(run: DatabaseRun, endpoint: WriteEndpoint, calls: Sequence[Call]) -> Violation:
    failed = sum(call.outcome != "ok" for call in calls)
    text = f"{failed:,} of {len(calls):,} new connections to {endpoint.name} failed after healing"
    for record in reversed(run.journal.of(EndpointFailed)):
        if (record.load, record.endpoint) == (endpoint.load, endpoint.name):
            text += f": {record.error}"
            break
    end = calls[-1].end
    leaders = run.states[-1].leaders if run.states else ()
    causes = endpoint_causes(run, endpoint, leaders[0], end) if len(leaders) == 1 else []
    return _late(calls[0].t, end, text, causes)
