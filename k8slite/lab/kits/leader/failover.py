"""Checks the duration of leader failovers against a limit (`failover` in `expect`)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from itertools import pairwise
from typing import Final, NamedTuple

from attrs import evolve, frozen

from k8slite.grammar.fields import POSITIVE_DURATION, TEXT, at, option
from k8slite.lab.checkers.control_plane.leases import COMPONENT_LEASES
from k8slite.lab.checkers.processor_times import starved_samples
from k8slite.lab.checkers.windows import Expectation, Interval, intervals, window_text, without
from k8slite.lab.journal import FaultSpan, Journal, LeaseHeld, Readiness, RoleChanged
from k8slite.lab.journal.component_records import LeaseExpiry
from k8slite.lab.journal.contents import MOMENT_SECONDS
from k8slite.lab.journal.leadership.failovers import failovers, lease_onset
from k8slite.lab.journal.leadership.leaders import (
    leaders_of,
    leases_of,
    node_of,
    states_of,
    unobserved,
    vacancies,
)
from k8slite.lab.journal.leadership.losses import NOTICE_SECONDS, isolates
from k8slite.lab.journal.leadership.silences import ONSET_SECONDS
from k8slite.lab.journal.leadership.store_failovers import Store
from k8slite.lab.journal.traits import Trait
from k8slite.lab.journal.verdict import (
    Cause,
    Check,
    Failover,
    Measurement,
    Subject,
    Violation,
    seconds,
)
from k8slite.lab.kits.leader.causes import ElectionCause, why_no_leader
from k8slite.lab.targets.apps import RESERVED, App, require_app

CALM_SHARE_MIN: Final = 2 / 3
"""If so much of a vacancy was not starved, a candidate had enough CPU time to take the Lease."""


class _Late(NamedTuple):
    """A time without a leader that exceeds the limit, or may have unless it `is_certain`."""

    start: float
    end: float
    text: str
    is_certain: bool = True


@frozen(kw_only=True)
class FailoverTime(Expectation):
    """Limits the time from the loss of a leader until its successor works."""

    kind = "failover"
    short = "max"
    subject = Subject.CONTROL_PLANE
    timed = True
    longest: float = option(POSITIVE_DURATION, "the maximum failover time", key="max")
    of: str = option(
        TEXT,
        "an application, raft, scheduler, controller-manager, or a Lease (NAMESPACE/NAME)",
        "raft",
    )

    def check_apps(self, apps: Mapping[str, App]) -> None:
        if "/" not in self.of and self.of not in RESERVED:
            with at("of"):
                require_app(apps, self.of, needs_leader=True, others=RESERVED, what="leader")

    def check(self, journal: Journal) -> Check:
        return self.check_among(journal, journal.derived(failovers))

    def check_among(self, journal: Journal, known: Iterable[Failover]) -> Check:
        """Check the `known` failovers that this entry applies to."""
        apps = {lease: app for app, lease in leases_of(journal).items()}
        role = COMPONENT_LEASES.get(self.of) or apps.get(self.of, self.of)
        is_ours = role == "raft" or role in COMPONENT_LEASES.values()
        parts = intervals(journal, self.window)
        all_ = [each for each in known if each.role == role]
        seen = [f for f in all_ if f.is_within(parts)]
        faults = [f for f in journal.faults if any(a <= f.start < b for a, b in parts)]
        slow = [f for f in seen if f.total - f.uncertainty > self.longest]
        gaps = list(self._vacancies(journal, role, parts))
        # These overlap, so the most informative description is taken.
        late = (
            [_Late(f.start, f.start + f.total, _sentence(f)) for f in slow if f.old != f.new]
            or list(self._without_successor(journal, role, faults, is_ours))
            or [_Late(f.start, f.start + f.total, _sentence(f)) for f in slow]
            or [gap for gap in gaps if gap.is_certain]
        )
        found = [self._violation(journal, role, gap) for gap in late]
        doubt = "" if seen else f"{self.of} had no failover{window_text(self.window)}"
        is_last = role == "raft" and seen and seen[-1] is all_[-1]
        if is_last and not journal.derived(Store).has_committed(seen[-1]):
            doubt = f"{seen[-1].new} won an election, but was not seen to commit"
        if vague := next((f for f in seen if f.total > self.longest), None):
            doubt = f"{_sentence(vague)} or less: {_why_vague(vague, journal.faults)}"
        if seen and seen[-1] is all_[-1] and not seen[-1].ended:
            doubt = _sentence(seen[-1])
        for each in seen:
            # If its successor never served, clients went on waiting through the next failover.
            served = next((f for f in all_ if f.start >= each.start and f.ended), each)
            if not each.ended and served.start + served.total - each.start > self.longest:
                doubt = _sentence(each)
        doubt = (doubt if seen else "") or next((gap.text for gap in gaps), doubt)
        measured = []
        if slowest := max(seen, key=lambda each: each.total, default=None):
            measured.append(
                Measurement(
                    "longest failover", slowest.total, "seconds", self.longest, ended=slowest.ended
                )
            )
        claim = f"each new leader of {self.of} took over in time"
        check = self.conclude(claim, found, measured, doubt)
        return check if is_ours else evolve(check, subject=Subject.APPLICATION)

    def _violation(self, journal: Journal, role: str, late: _Late) -> Violation:
        causes = why_no_leader(journal, role, late.start, late.end)
        names = {found.cause for found in causes}
        is_hopeless = bool(names & {ElectionCause.NO_STANDBY, ElectionCause.SAME_NODE})
        if names & {ElectionCause.STANDBY_IDLE, ElectionCause.LEFT_ELECTION}:
            starved = (Interval(s.t, s.end) for s in journal.derived(starved_samples))
            calm = sum(b - a for a, b in without([Interval(late.start, late.end)], starved))
            is_hopeless = calm > CALM_SHARE_MIN * (late.end - late.start)
        cause = Cause.BROKEN if is_hopeless else None  # so that a busy machine is no excuse
        return Violation(late.start + self.longest, late.text, cause=cause, diagnoses=causes)

    def _vacancies(self, journal: Journal, role: str, parts: list[Interval]) -> Iterator[_Late]:
        """Find the times without a known leader that exceed the limit, whatever caused them."""
        states = states_of(journal).get(role, [])
        found = list(vacancies(states, journal.duration))
        if role == "raft":
            found += journal.derived(Store).failed_elections()
        expiries = [expiry for expiry in journal.of(LeaseExpiry) if expiry.lease == role]
        for expiry, renewal in pairwise([*expiries, LeaseExpiry(journal.duration, role, False)]):
            if expiry.expired and not _is_excused(journal, role, expiry.t, renewal.t):
                start = _idle_since(journal, expiry, parts)
                found.append((f"the holder of {role}", start, renewal.t))
        blind = [Interval(a, b) for _, a, b in unobserved(states, journal.duration)]
        blind += [Interval(tenure.earliest, tenure.start) for tenure in leaders_of(states)]
        # Writes that succeeded prove a leader that was slow to say so.
        served = [
            f for f in journal.derived(failovers) if f.role == role and f.recovery is not None
        ]
        for leader, start, end in found:
            if end - start <= self.longest or not any(a <= start < b for a, b in parts):
                continue
            if any(start <= f.start + f.total <= end for f in served):
                continue
            lasted = seconds(end - start)
            if any(b - a > self.longest for a, b in without([Interval(start, end)], blind)):
                yield _Late(start, end, f"nobody took over from {leader} within {lasted}")
            else:
                text = f"no leader was seen for {lasted}, but not all pods could be observed"
                yield _Late(start, end, text, is_certain=False)

    def _without_successor(
        self, journal: Journal, role: str, faults: list[FaultSpan], is_ours: bool
    ) -> Iterator[_Late]:
        """Find leaders that were down for longer than the limit without being replaced."""
        terms = [(e.t, e.component or e.holder) for e in journal.of(LeaseHeld) if e.lease == role]
        if role == "raft":
            terms = [(e.t, e.member) for e in journal.of(RoleChanged) if e.role == "leader"]
        if states := states_of(journal).get(role):
            terms = [(tenure.start, tenure.pod) for tenure in leaders_of(states)]
        stopped_since: dict[str, tuple[float, float]] = {}
        for span in faults:
            start, stop = span.in_force or (span.start, span.end)
            leader = next((name for t, name in reversed(terms) if t <= span.start), "")
            targets = {target.removeprefix("pod/") for target in span.fault.targets}
            is_hit = bool({leader, node_of(journal, leader, span.start)} & targets)
            is_cut_off = not is_ours and isolates(span, members=3)
            stopped = is_hit and (span.has(Trait.STOPS) or is_cut_off)
            if stopped:  # a kill that follows a pause continues its time
                first, last = stopped_since.get(leader, (start, stop))
                start, stop = (first, max(last, stop)) if start <= last else (start, stop)
                stopped_since[leader] = start, stop
            replaced = any(name and span.start < t <= span.end for t, name in terms)
            if stopped and not replaced and stop - start > self.longest:
                text = f"nobody took over from {leader} within {seconds(stop - start)}"
                yield _Late(start, stop, text)


def _is_excused(journal: Journal, role: str, expired: float, renewed: float) -> bool:
    """Whether a fault may have kept the control plane's candidates from taking an expired Lease."""
    names = {seen.name for seen in journal.of(Readiness) if seen.kind == "component"}
    begun = (fault for fault in journal.faults if fault.start <= renewed)
    faults = (f for f in begun if f.has(Trait.DISTURBS_API) or names & f.fault.aims)
    return role in COMPONENT_LEASES.values() and any(
        expired <= f.end + NOTICE_SECONDS for f in faults
    )


def _idle_since(journal: Journal, expiry: LeaseExpiry, parts: list[Interval]) -> float:
    """Find by when the holder of an expired Lease had stopped, as far as the window reaches."""
    start = expiry.t - expiry.silence
    terms = [h for h in journal.of(LeaseHeld) if h.lease == expiry.lease and h.t <= expiry.t]
    if terms:
        onset, _ = lease_onset(journal, terms[-1], start, expiry.t)
        start = onset.start + onset.uncertainty
    return max([start, *(part.start for part in parts if part.start <= expiry.t)])


def _why_vague(failover: Failover, faults: Iterable[FaultSpan]) -> str:
    latest = failover.start + failover.uncertainty + MOMENT_SECONDS
    if sum(failover.start - ONSET_SECONDS <= fault.start <= latest for fault in faults) > 1:
        return "another fault may have stopped the clients first; inject the faults separately"
    if failover.role == "raft":
        return "no write shows when the leader stopped; add an `api` load, or raise its rate"
    if failover.detection is not None:
        return "the holder may have worked for a while after its last renewal"
    if failover.recovery is not None:
        return "too few writes were due to show when the leader stopped; raise the rate"
    return "the leader was not polled often enough to tell"


def _sentence(failover: Failover) -> str:
    text = f"{failover.new} took over from {failover.old}"
    if failover.new == failover.old:
        text = f"nobody took over from {failover.old}, which led again"
    if not failover.ended:
        return f"{text}, but no write had succeeded after {seconds(failover.total)}"
    if failover.detection is None and failover.recovery is not None:
        return f"{text}, and clients waited for {seconds(failover.total)}"
    return f"{text} in {seconds(failover.total)}"
