"""Finds the standbys that have stopped competing, from their requests for the Lease. Pure.

This works only for standbys that poll the Lease, since the audit log does not show who watches it.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from itertools import pairwise
from statistics import median
from typing import Final, NamedTuple

from attrs import evolve

from k8slite.lab.checkers.windows import Interval, merged, without
from k8slite.lab.journal import Health, Journal
from k8slite.lab.journal.cluster_records import ApiOutage
from k8slite.lab.journal.leadership.elections import failover_limit
from k8slite.lab.journal.leadership.work import BURST_SECONDS, Work, work_of
from k8slite.lab.journal.service_records import PodTerminating
from k8slite.lab.journal.verdict import Cause, Check, Result, Subject, Violation, seconds
from k8slite.lab.journal.work_records import LeaseRead, PodProcess
from k8slite.lab.kits.leader.causes import ElectionCause, diagnosis, disturbs_api, name_of

STALE_SECONDS: Final = 2.0
"""A request that arrives so soon after a fault may come from a client that has since given up."""
OVERDUE_PERIODS: Final = 2.5
"""client-go's standbys wait for up to 2.2 retry periods between two requests."""
BACKOFF_SECONDS_MAX: Final = 30.0


class Silence(NamedTuple):
    """A pod ran as a standby from `start` to `end`, and made no request for the Lease."""

    pod: str
    start: float
    end: float
    has_joined: bool
    """Whether its process had asked for the Lease before. If not, it may still be starting."""
    is_ongoing: bool


class Standbys:
    """Judges whether the pods of an application go on competing while they do not lead."""

    def __init__(self, work: Work) -> None:
        self._work = work
        competing = (pod for pod in sorted(work.pods) if self._is_candidate(pod))
        self._silences = [found for pod in competing for found in _silences_of(pod, work)]
        self._disturbed = merged(_disturbed_times(work))
        self._period = _polling_period(self._silences, work)
        self._limit = failover_limit(work.lease_seconds, self._period)

    def violations(self) -> Iterator[Violation]:
        for silence in filter(self._has_left, self._silences):
            terms = self._work.terms_of(silence.pod)
            started = self._work.start_of_process(silence.pod, silence.start)
            has_led = any(started <= term.renewed <= silence.start for term in terms)
            causes = [
                diagnosis(
                    ElectionCause.LEFT_ELECTION if has_led else ElectionCause.STANDBY_QUIT,
                    silence.pod,
                )
            ]
            yield Violation(silence.start, _text(silence), cause=Cause.BROKEN, diagnoses=causes)

    def why_unsettled(self) -> str:
        """Name a standby that has yet to show that it competes, or return ""."""
        journal = self._work.journal
        # A request shows that a standby competes, even if some component is still unhealthy.
        healed = max((part.stop for part in _outages(journal)), default=-math.inf)
        problems = [problem for health in journal.of(Health)[-1:] for problem in health.problems]
        for silence in self._undecided():
            is_overdue = silence.end - silence.start > OVERDUE_PERIODS * self._period + 1
            if is_overdue or not silence.has_joined or silence.start < healed + STALE_SECONDS:
                name = name_of(silence.pod)
                if problems:
                    return f"{name} cannot be judged while the cluster is unhealthy ({problems[0]})"
                return f"{name} has not asked for the Lease again"
        return ""

    def doubt(self) -> str:
        """Describe a long silence that the end of the run has cut short, or return ""."""
        for silence in self._undecided():
            usual = max(self._work.lease_seconds, OVERDUE_PERIODS * self._period + 1)
            if sum(self._calm_parts(silence)) > (usual if silence.has_joined else 2 * usual):
                return f"{_text(silence)}, so it may have left the election"
        return ""

    def caveats(self) -> Iterator[str]:
        work = self._work
        if not (work.lease and work.journal.of(LeaseRead) and work.journal.faults and work.states):
            return
        last = work.states[-1]
        standbys = [pod for pod in last.pods if pod not in last.leaders]
        if unseen := [pod for pod in standbys if not (self._period and self._is_candidate(pod))]:
            names = " and ".join(map(name_of, unseen))
            yield f"it is unknown whether {names} would take over: no polling of the Lease was seen"

    def _is_candidate(self, pod: str) -> bool:
        """A new pod is expected to compete only if all the first pods did."""
        work = self._work
        first_pods = {p for state in work.states if state.t < work.calm_until for p in state.pods}
        return bool(work.lease) and (pod in work.requests or first_pods <= work.requests.keys())

    def _undecided(self) -> Iterator[Silence]:
        ongoing = (silence for silence in self._silences if silence.is_ongoing and self._period)
        return (silence for silence in ongoing if not self._has_left(silence))

    def _calm_parts(self, silence: Silence) -> list[float]:
        parts = without([Interval(silence.start, silence.end)], self._disturbed)
        return [part.stop - part.start for part in parts]

    def _has_left(self, silence: Silence) -> bool:
        """Whether it was silent for longer than a failover may take, while nothing was wrong.

        After an outage, exponential backoff and TCP's retransmissions can wait for as long again.
        """
        if not (self._period and silence.has_joined) or silence.end - silence.start < self._limit:
            return False
        outages = (b - a for a, b in self._disturbed if a < silence.end and b > silence.start - 1)
        backoff = min(max(outages, default=0.0), BACKOFF_SECONDS_MAX)
        return max(self._calm_parts(silence), default=0.0) > self._limit + backoff


def unless_outsider_led(check: Check, journal: Journal) -> Check:
    """Make a late failover inconclusive if the successor was a pod that nobody was watching."""
    if check.result is not Result.FAIL or check.violation is None:
        return check
    if not check.timed or check.subject is not Subject.APPLICATION:
        return check
    for work in journal.derived(work_of).values():
        for term in work.terms:
            is_outsider = term.pod and term.pod not in work.pods
            if is_outsider and term.start > work.calm_until:
                why = f"{term.pod} took {work.lease}, and is not among the pods of {work.app}"
                unexplained = evolve(check, violation=evolve(check.violation, diagnoses=()))
                return unexplained.doubted(why, Cause.UNTESTED)
    return check


def _text(silence: Silence) -> str:
    lasted = seconds(silence.end - silence.start)
    return f"{name_of(silence.pod)} ran for {lasted} without asking for the Lease"


def _outages(journal: Journal) -> Iterator[Interval]:
    """The times in which a request may have been held up."""
    yield from (Interval(span.start, span.end) for span in journal.faults)
    yield from (Interval(outage.t, outage.end) for outage in journal.of(ApiOutage))


def _disturbed_times(work: Work) -> Iterator[Interval]:
    journal = work.journal
    yield from _outages(journal)
    for health, following in pairwise([*journal.of(Health), Health(journal.duration)]):
        if health.problems:
            yield Interval(health.t, following.t)


def _silences_of(pod: str, work: Work) -> Iterator[Silence]:
    """Split the time in which a pod ran without leading at each of its requests."""
    journal = work.journal
    events: list[tuple[float, str]] = [(t, "asked") for t in work.requests.get(pod, ())]
    events += [(event.t, event.event) for event in journal.of(PodProcess) if event.pod == pod]
    events += [(found.t, "stopped") for found in journal.of(PodTerminating) if found.pod == pod]
    events += [
        (new.t, "stopped")
        for old, new in pairwise(work.states)
        if pod in old.pods and pod not in new.pods
    ]
    terms = [Interval(term.start, term.end) for term in work.terms if term.pod == pod]
    is_running = has_joined = False
    for (start, event), (end, following) in pairwise([*sorted(events), (math.inf, "end")]):
        if event == "asked":
            has_joined = True
        else:
            is_running = event in ("started", "resumed")
            has_joined &= event != "started"
        # If a container starts next, it may have been down for a while beside a running sidecar.
        if is_running and following != "started":
            for part in without([Interval(start, end)], terms):
                stop = min(part.stop, journal.duration)
                is_ongoing = math.isinf(part.stop)
                if part.start <= stop:
                    yield Silence(pod, part.start, stop, has_joined, is_ongoing)


def _polling_period(silences: list[Silence], work: Work) -> float:
    """Return the usual pause between a standby's requests, or 0 unless standbys poll the Lease.

    A standby that watches the Lease reads it only as it starts, and after a broken connection.
    """
    breaks = [span for span in work.journal.faults if disturbs_api(span)]
    asked = {(pod, t) for pod, times in work.requests.items() for t in times}
    pauses = [
        silence.end - silence.start
        for silence in silences
        if {(silence.pod, silence.start), (silence.pod, silence.end)} <= asked
        if BURST_SECONDS < silence.end - silence.start < failover_limit(work.lease_seconds)
        if not any(span.start < silence.end and span.end > silence.start for span in breaks)
    ]
    is_steady = len(pauses) > 1 and sum(pauses) >= work.lease_seconds / 3
    return median(pauses) if is_steady else 0.0
