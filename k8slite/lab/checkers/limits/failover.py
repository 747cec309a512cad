"""Checks the duration of leader failovers against a limit (`failover` in `expect`)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from attrs import evolve, frozen

from k8slite.grammar.fields import POSITIVE_DURATION, TEXT, option
from k8slite.lab.checkers.windows import Expectation, intervals, window_text
from k8slite.lab.journal import FaultSpan, Journal, LeaseHeld, RoleChanged
from k8slite.lab.journal.failovers import STOPS, failovers
from k8slite.lab.journal.leaders import leaders_of, states_of
from k8slite.lab.journal.verdict import Check, Failover, Measurement, Subject, Violation, seconds

LEASES: Final = {
    "scheduler": "kube-system/kube-scheduler",
    "controller-manager": "kube-system/kube-controller-manager",
}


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

    def check(self, journal: Journal) -> Check:
        return self.check_among(journal, journal.derived(failovers))

    def check_among(self, journal: Journal, known: Iterable[Failover]) -> Check:
        """Check the `known` failovers that this entry applies to."""
        role = LEASES.get(self.of, self.of)
        parts = intervals(journal, self.window)
        all_ = [each for each in known if each.role == role]
        seen = [f for f in all_ if any(a <= f.start < b for a, b in parts)]
        faults = [f for f in journal.faults if any(a <= f.start < b for a, b in parts)]
        slow = [f for f in seen if f.total - f.uncertainty > self.longest]
        found = [Violation(f.start + self.longest, _sentence(f)) for f in slow]
        found = found or list(self._without_successor(journal, role, faults))
        doubt = "" if seen else f"{self.of} had no failover{window_text(self.window)}"
        if role == "raft" and seen and seen[-1] is all_[-1] and seen[-1].first_commit is None:
            doubt = f"{seen[-1].new} won an election, but was not seen to commit"
        if vague := next((f for f in seen if f.total > self.longest), None):
            doubt = f"{_sentence(vague)} or less: the leader was not polled often enough to tell"
        if seen and seen[-1] is all_[-1] and not seen[-1].ended:
            doubt = _sentence(seen[-1])
        for each in seen:
            # If its successor never served, clients went on waiting through the next failover.
            served = next((f for f in all_ if f.start >= each.start and f.ended), each)
            if not each.ended and served.start + served.total - each.start > self.longest:
                doubt = _sentence(each)
        measured = []
        if slowest := max(seen, key=lambda each: each.total, default=None):
            measured.append(
                Measurement(
                    "longest failover", slowest.total, "seconds", self.longest, ended=slowest.ended
                )
            )
        claim = f"each new leader of {self.of} took over in time"
        check = self.conclude(claim, found, measured, doubt)
        is_ours = role == "raft" or role in LEASES.values()
        return check if is_ours else evolve(check, subject=Subject.APPLICATION)

    def _without_successor(
        self, journal: Journal, role: str, faults: list[FaultSpan]
    ) -> Iterator[Violation]:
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
            stopped = span.fault.kind in STOPS and leader in span.fault.aims
            if stopped:  # a kill that follows a pause continues its time
                first, last = stopped_since.get(leader, (start, stop))
                start, stop = (first, max(last, stop)) if start <= last else (start, stop)
                stopped_since[leader] = start, stop
            replaced = any(name and span.start < t <= span.end for t, name in terms)
            if stopped and not replaced and stop - start > self.longest:
                text = f"nobody took over from {leader} within {seconds(stop - start)}"
                yield Violation(start + self.longest, text)


def _sentence(failover: Failover) -> str:
    text = f"{failover.new} took over from {failover.old}"
    if not failover.ended:
        return f"{text}, but no write had succeeded after {seconds(failover.total)}"
    if failover.detection is None and failover.recovery is not None:
        return f"{text}, and clients waited for {seconds(failover.total)}"
    return f"{text} in {seconds(failover.total)}"
