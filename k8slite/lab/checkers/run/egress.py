"""Decides whether a run needed a destination that its cluster has blocked. Pure.

Many programs call out without depending on the answer, as for telemetry. Such attempts are listed,
but they neither spoil a pass nor excuse a failure.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from math import inf
from statistics import median
from typing import Final, NamedTuple

from attrs import evolve

from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.conditions.condition import Condition
from k8slite.lab.checkers.run.completion import Completion
from k8slite.lab.checkers.windows import Interval, merged
from k8slite.lab.journal import Journal, Op, Probe, Readiness, Step, WorkloadState
from k8slite.lab.journal.egress_records import EgressBlocked
from k8slite.lab.journal.verdict import Cause, Check, Result, Subject
from k8slite.network.allowances import API_SERVER

REACH_SECONDS: Final = 0.5
"""How soon after it was sent a request must lead to an attempt, to count as its cause."""
REQUESTS_MIN: Final = 3
"""Fewer requests may meet an attempt by chance, which must not spoil a pass."""
ENDED: Final = ("Terminating", "Succeeded", "Failed")


class Need(NamedTuple):
    """Failed requests of one load that needed a blocked destination."""

    destination: str
    requests: Sequence[Op]

    def __str__(self) -> str:
        count = f"{len(self.requests):,} failed requests of {self.requests[0].load}"
        return f"{count} needed {self.destination}, which was blocked"


class Egress(Checker):
    kind = "egress"
    subject = Subject.RUN
    always = True

    def check(self, journal: Journal) -> Iterator[Check]:
        if journal.of(EgressBlocked):
            needs = (e for e in journal.derived(_needs) if len(e.requests) >= REQUESTS_MIN)
            doubt = journal.derived(_stuck_pod) or next(map(str, needs), "")
            claim = "no pod or request was seen to need a blocked destination"
            yield self.conclude(claim, doubt=doubt, cause=Cause.EGRESS)


def unless_egress_was_needed(check: Check, checker: Checker, journal: Journal) -> Check:
    """Make a failed check inconclusive if a blocked connection can explain it.

    Nothing excuses what the records prove, such as a lost write or a second leader.
    """
    violation = check.violation
    if check.result is not Result.FAIL or violation is None or not journal.of(EgressBlocked):
        return check
    is_proven = checker.safety and check.cause not in (Cause.BROKEN, Cause.TIMEOUT)
    if (is_proven and not isinstance(checker, Completion)) or check.cause is Cause.TWO_HOLDERS:
        return check
    if why := next(filter(None, _explanations(check, checker, journal)), ""):
        return evolve(check.doubted(why, Cause.EGRESS), violation=None)
    return check


def _explanations(check: Check, checker: Checker, journal: Journal) -> Iterator[str]:
    assert check.violation is not None
    failed = set(check.violation.requests)
    for need in journal.derived(_needs):
        if 2 * len(failed.intersection(need.requests)) >= len(failed) and (failed or check.timed):
            yield str(need)
    yield journal.derived(_stuck_pod)
    yield journal.derived(_missing_pods)
    if isinstance(checker, Completion):
        steps = [Interval(step.t, step.end) for step in journal.of(Step) if step.error]
        yield _blocked_during(journal, steps[:1])
    elif isinstance(checker, Condition):
        probes = [e for e in journal.of(Probe) if e.expectation == checker.position and not e.ok]
        yield _blocked_during(journal, [Interval(e.began or e.t, e.t) for e in probes])


def _missing_pods(journal: Journal) -> str:
    """Describe a workload that stays unready, if no pod was created since a blocked webhook call.

    Pods would still be created if the webhook's failures were ignored.
    """
    last = {state.name: state.state for state in journal.of(WorkloadState)}
    name = next((name for name, state in last.items() if state == "unready"), "")
    born: dict[str, float] = {}
    for pod in (each for each in journal.of(Readiness) if each.kind == "pod"):
        born.setdefault(pod.name, pod.t)
    began = journal.phase("steps") or 0.0
    for record in journal.of(EgressBlocked) if name else ():
        first = next((t for t in record.times if t >= began), -inf)
        if record.sender == API_SERVER and first > max(born.values(), default=-inf):
            return f"{name} got no new pod, and {API_SERVER} could not call {record.destination}"
    return ""


def _blocked_during(journal: Journal, spans: Sequence[Interval]) -> str:
    """Describe attempts in these spans, unless their sender made them before as well.

    For a pod, only attempts since it was first ready count as such a routine.
    """
    ready = [e for e in journal.of(Readiness) if e.kind == "pod" and e.state == "ready"]
    for record in journal.of(EgressBlocked) if spans else ():
        is_pod = "/" in record.sender
        since = min(
            (e.t for e in ready if e.name == record.sender), default=inf if is_pod else -inf
        )
        is_routine = any(since <= t < spans[0].start for t in record.times)
        if not is_routine and any(_has_any(record.times, *span) for span in spans):
            return f"{record.sender} could not reach {record.destination} at that time"
    return ""


def _stuck_pod(journal: Journal) -> str:
    """Describe a pod that was blocked, and has not been ready since; or return ""."""
    last: dict[str, Readiness] = {}
    ready_until: dict[str, float] = {}
    for state in (each for each in journal.of(Readiness) if each.kind == "pod"):
        if state.name in last and last[state.name].state == "ready":
            ready_until[state.name] = state.t
        last[state.name] = state
    for record in journal.of(EgressBlocked):
        for pod, state in last.items():
            if state.state != "unready" or state.reason in ENDED:
                continue
            # Only the node is known of a pod in its network, or behind an add-on's own NAT.
            is_sender = record.sender in (pod, state.place)
            if is_sender and record.times[-1] > ready_until.get(pod, -inf):
                return (
                    f"the pod {pod} did not become ready, and could not reach {record.destination}"
                )
    return ""


def _needs(journal: Journal) -> list[Need]:
    """Find the failed requests that met an attempt far more often than successful ones did."""
    attempts: dict[str, list[float]] = {}
    for record in journal.of(EgressBlocked):
        attempts.setdefault(record.destination, []).extend(record.times)
    found = []
    for ops in journal.ops.values():
        good = [op for op in ops if op.outcome == "ok"]
        by_error: dict[str, list[Op]] = {}
        for op in ops:
            if op.outcome != "ok":
                by_error.setdefault(op.error, []).append(op)
        for destination, times in attempts.items():
            times.sort()
            needy = [op for same in by_error.values() for op in _needy(same, good, times)]
            found += [Need(destination, needy)] if needy else []
    return found


def _needy(failed: Sequence[Op], good: Sequence[Op], times: Sequence[float]) -> list[Op]:
    """Return those of the requests with one error that the attempts at `times` explain."""
    spans = [Interval(op.sent, min(op.end, op.sent + REACH_SECONDS)) for op in failed]
    needy = [op for op, span in zip(failed, spans, strict=True) if _has_any(times, *span)]
    if 2 * len(needy) < len(failed):
        return []
    length = median(stop - start for start, stop in spans)
    others = list(_outside(times, merged(spans)))
    by_chance = sum(_has_any(others, op.sent, max(op.end, op.sent + length)) for op in good)
    return needy if 2 * by_chance * len(failed) <= len(needy) * len(good) else []


def _outside(times: Iterable[float], spans: Sequence[Interval]) -> Iterator[float]:
    stops = [span.stop for span in spans]
    for t in times:
        index = bisect_left(stops, t)
        if index == len(spans) or t < spans[index].start:
            yield t


def _has_any(times: Sequence[float], start: float, stop: float) -> bool:
    index = bisect_left(times, start)
    return index < len(times) and times[index] <= stop
