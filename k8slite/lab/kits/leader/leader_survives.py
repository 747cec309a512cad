"""Checks that a leader keeps its Lease through faults that the Lease should outlast."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from attrs import evolve, frozen

from k8slite.grammar.fields import (
    BOOLEAN,
    NAME,
    PERCENT,
    TEXT,
    Invalid,
    at,
    list_of,
    option,
    unknown,
)
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.faults.kinds.leases import StallLeases
from k8slite.lab.journal import FaultSpan, Journal, measures
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.leadership.elections import retry_period
from k8slite.lab.journal.leadership.periods import MISSED_PERIODS_MAX, steady_period
from k8slite.lab.journal.leadership.process_terms import ProcessTerm, process_terms
from k8slite.lab.journal.leadership.work import Work, bursts_of, work_of
from k8slite.lab.journal.verdict import Cause, Check, Measurement, Violation, seconds
from k8slite.lab.journal.work_records import PodWrite
from k8slite.lab.kits.leader.causes import ElectionCause
from k8slite.lab.kits.leader.diagnoses import diagnosis, name_of
from k8slite.lab.targets.apps import App, require_app

ROUNDING_SECONDS: Final = 0.05
ENDURED_SHARE: Final = 0.9
"""A latency counts as survived after this share of the Lease's duration at it, or above it."""


class _Loss(NamedTuple):
    """A process gave up leading, and this fault was the last to begin before that."""

    term: ProcessTerm
    span: FaultSpan


@frozen(kw_only=True)
class LeaderSurvives(Checker):
    """Fails if a leader gives up its Lease because of one of the named faults."""

    kind = "leaderSurvives"
    timed = True
    of: str = option(NAME, "the application")
    faults: Sequence[str] = option(
        list_of(TEXT, at_least=1), "the names or kinds of the faults that the leader must survive"
    )
    required: bool = option(BOOLEAN, "if false, a leader that gives up gets only a note", True)
    max_latency: float | None = option(
        PERCENT, "ignore faults that delay Lease writes by more than this share of the Lease", None
    )

    def check_references(self, loads: Collection[str], faults: Collection[str]) -> None:
        for fault in self.faults:
            if fault not in faults:
                raise Invalid(unknown("fault", fault, faults), "faults")

    def check_apps(self, apps: Mapping[str, App]) -> None:
        with at("of"):
            require_app(apps, self.of, needs_leader=True)

    def check(self, journal: Journal) -> Check:
        work = journal.derived(work_of).get(self.of)
        if work is None or not work.lease or not work.leases[work.lease].is_audited:
            return self._untested(f"no pod of {self.of} was seen renewing a Lease")
        terms = [_until_work_stopped(term, work) for term in process_terms(work)]
        losses = [_Loss(term, span) for term in terms if (span := _cause_of(term, work))]
        early = [loss for loss in losses if self._applies(loss.span, work)]
        measured = [Measurement(measures.TERMS_LOST, len(early)), *_latencies(terms, losses, work)]
        if not early:
            claim = f"the leader of {self.of} survived {', '.join(self.faults)}"
            doubt = self._why_untested(terms, work)
            return self._untested(doubt) if doubt else self.conclude(claim, (), measured)
        text = _loss_text(early, work)
        cause = _with_settings(diagnosis(ElectionCause.GIVES_UP_EARLY, early[0].term.pod), work)
        if not self.required:
            return evolve(self.conclude(text, (), measured), caveat=f"{text}; {cause.fix}")
        found = Violation(early[0].term.end, text, diagnoses=[cause])
        return self.conclude("", [found], measured)

    def _untested(self, why: str) -> Check:
        if self.required:
            return self.conclude("", doubt=why, cause=Cause.UNTESTED)
        return evolve(self.skip(why), caveat=f"it is unknown whether the leader survived: {why}")

    def _applies(self, span: FaultSpan, work: Work) -> bool:
        # A Lease may state its duration only after the faults were planned.
        share = (_latency_of(span) - ROUNDING_SECONDS) / work.lease_seconds
        if self.max_latency is not None and share > self.max_latency:
            return False
        return span.fault.name in self.faults or span.fault.kind in self.faults

    def _why_untested(self, terms: Sequence[ProcessTerm], work: Work) -> str:
        spans = [span for span in work.journal.faults if self._applies(span, work)]
        if not spans:
            return "no fault that the Lease should outlast was injected"
        for span in spans:
            if not any(term.start <= span.start < term.end for term in terms):
                return f"no pod led when {span.fault.text} began"
        slowest = max(spans, key=_latency_of)
        if _latency_of(slowest) and not any(_was_slowed(term, slowest, work) for term in terms):
            return f"no renewal was slowed by {slowest.fault.text}"
        return ""


def _until_work_stopped(term: ProcessTerm, work: Work) -> ProcessTerm:
    """End a term where its steady work paused for a whole Lease, while Lease writes were slow.

    A leader whose requests time out steps down, although the API may still commit each renewal.
    """
    acts = [act for act in work.acts if act.pod == term.pod and act.t >= term.start]
    period = steady_period(bursts_of(a for a in acts if a.t < work.calm_until), work.calm_until)
    if period is None:
        return term
    slowed = [span for span in work.journal.faults if _latency_of(span)]
    for last, resumed in pairwise(acts):
        missed = last.t + period
        is_long = resumed.t - last.t > max(work.lease_seconds, MISSED_PERIODS_MAX * period)
        if is_long and slowed and slowed[0].start <= missed < slowed[-1].end:
            return term._replace(end=min(term.end, missed))
    return term


def _cause_of(term: ProcessTerm, work: Work) -> FaultSpan | None:
    """Return the last fault before a process gave up, unless that had ended long before."""
    begun = [span for span in work.journal.faults if span.start <= term.end]
    if not begun or term.end > begun[-1].end + work.lease_seconds:
        return None
    return begun[-1]


def _latency_of(span: FaultSpan) -> float:
    """Return how much a fault slows each Lease write, or 0 for any other fault."""
    if span.fault.kind != StallLeases.kind:
        return 0.0
    return StallLeases.read(span.fault.step[StallLeases.kind]).by or 0.0


def _was_slowed(term: ProcessTerm, span: FaultSpan, work: Work) -> bool:
    """Whether the audit log shows a renewal that took as long as the fault intended."""
    return any(
        write.end - write.t >= ENDURED_SHARE * _latency_of(span)
        for write in work.journal.of(PodWrite)
        if write.pod == term.pod and write.renews(work.lease) and span.start <= write.t < span.end
    )


def _latencies(
    terms: Sequence[ProcessTerm], losses: Sequence[_Loss], work: Work
) -> list[Measurement]:
    """Measure the highest latency that the first leader survived, and the one that ended it.

    A leader can go on for most of its Lease without a renewal. So it has survived a latency only if
    it led for that long afterwards, while the latency did not fall.
    """
    slowed = [span for span in work.journal.faults if _latency_of(span)]
    leader = next((term for term in terms if slowed and slowed[0].start < term.end), None)
    if leader is None:
        return []
    survived = [0.0]
    for span in slowed:
        ends = [later.end for later in slowed if _latency_of(later) >= _latency_of(span)]
        endured = min(leader.end, max(ends)) - span.start
        is_fatal = _Loss(leader, span) in losses
        if endured >= ENDURED_SHARE * work.lease_seconds and not is_fatal:
            survived.append(_latency_of(span) if _was_slowed(leader, span, work) else 0.0)
    measured = [Measurement(measures.LATENCY_SURVIVED, max(survived), "seconds")]
    if fatal := next((_latency_of(loss.span) for loss in losses if loss.term == leader), 0.0):
        measured.append(Measurement(measures.LATENCY_FATAL, fatal, "seconds"))
    return measured


def _loss_text(losses: Sequence[_Loss], work: Work) -> str:
    term, span = losses[0]
    when = f"after {span.fault.text}"
    if latency := _latency_of(span):
        when = f"when Lease writes took {seconds(latency)}"
    text = f"{name_of(term.pod)} gave up leading {when}"
    more = f"; leaders gave up {len(losses)} times in all" if losses[1:] else ""
    lease = "its Lease" if work.has_duration else "an assumed Lease"
    return f"{text}, which {lease} of {seconds(work.lease_seconds)} should outlast{more}"


def _with_settings(cause: Diagnosis, work: Work) -> Diagnosis:
    """Add values that suit the observed Lease, in the proportions of client-go's defaults."""
    if not work.has_duration:
        return cause
    lease = work.lease_seconds
    retry = seconds(retry_period(work.leases[work.lease]))
    values = (
        f"a renew deadline of {seconds(lease * 2 / 3)} and a request timeout of "
        f"{seconds(lease / 3)} suit this Lease, which is renewed every {retry}"
    )
    return evolve(cause, fix=f"{cause.fix}; {values}")
