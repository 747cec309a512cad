"""The entries `twoLeaders`, `leaderSurvives`, `workGap` and `workSeen` of `expect`. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from attrs import evolve, frozen

from k8slite.grammar.fields import (
    BOOLEAN,
    DURATION,
    NAME,
    PERCENT,
    POSITIVE_DURATION,
    TEXT,
    Invalid,
    at,
    list_of,
    option,
    record,
    unknown,
)
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.windows import (
    Expectation,
    Interval,
    intervals,
    merged,
    window_text,
    without,
)
from k8slite.lab.faults.kinds.leases import StallLeases
from k8slite.lab.journal import AppState, FaultSpan, Journal, measures
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.leadership.elections import retry_period
from k8slite.lab.journal.leadership.leaders import (
    is_elected_by_lease,
    node_of,
    states_of,
    unobserved,
)
from k8slite.lab.journal.leadership.periods import MISSED_PERIODS_MAX, steady_period
from k8slite.lab.journal.leadership.process_terms import ProcessTerm, process_terms
from k8slite.lab.journal.leadership.work import Act, Work, bursts_of, work_of
from k8slite.lab.journal.leadership.work_gaps import Gap, gaps_of
from k8slite.lab.journal.traits import Trait
from k8slite.lab.journal.verdict import Cause, Check, Measurement, Subject, Violation, seconds
from k8slite.lab.journal.work_records import PodWrite
from k8slite.lab.kits.leader.causes import (
    ElectionCause,
    diagnosis,
    name_of,
    violation_of,
    why_no_leader,
)
from k8slite.lab.kits.leader.excuses import real_late_work
from k8slite.lab.targets.apps import App, LeaderRule, require_app

ONE_HOLDER = "a Lease has one holder, and no work was seen: give the leader work, or set `logs`"
ROUNDING_SECONDS: Final = 0.05
ENDURED_SHARE: Final = 0.9
"""A latency counts as survived after this share of the Lease's duration at it, or above it."""
ONGOING_SECONDS: Final = 5.0
"""Work that spans less of a term may be only what each new leader does once."""
REMEDY: Final = (
    "keep it busy with --work COMMAND, or name the log lines of its work with --work-log PATTERN "
    "(in a scenario, a `command` load or the leader rule's `logs`)"
)


@frozen(kw_only=True)
class TwoLeaders(Expectation):
    """Limits the total time in which two or more pods claim to lead, or do the leader's work."""

    kind = "twoLeaders"
    longest: float = option(DURATION, "the maximum total overlap", key="max")
    of: str = option(NAME, "the application")

    @property
    def sees_data(self) -> bool:
        return False

    def check_apps(self, apps: Mapping[str, App]) -> None:
        with at("of"):
            require_app(apps, self.of, needs_leader=True)

    def check(self, journal: Journal) -> Check:
        states = states_of(journal).get(self.of, [])
        parts = intervals(journal, self.window)
        where = f"{self.of}{window_text(self.window)}"
        if not any(a < journal.duration for a, _ in parts) or not any(e.leaders for e in states):
            return self.conclude("", doubt=f"no leader of {where} was seen")
        work = journal.derived(work_of).get(self.of)
        ends = [*(state.t for state in states[1:]), journal.duration]
        spans = [
            (s.t, end, s.leaders) for s, end in zip(states, ends, strict=True) if len(s.leaders) > 1
        ]
        late_work = real_late_work(work) if work else []
        spans += [
            (late.overlap_start, late.end, (late.pod, late.leader.pod))
            for late in late_work
            if late.leader
        ]
        overlaps = sorted((part, pods) for a, b, pods in spans for part in _within(a, b, parts))
        seen = [part for part, _ in overlaps]
        total = _length(seen)
        found = []
        if total > self.longest:
            details = [
                f"{a:.2f}s to {b:.2f}s: {' and '.join(pods)}" for (a, b), pods in overlaps[:5]
            ]
            text = f"{self.of} had two leaders for {seconds(total)}{window_text(self.window)}"
            first = next((late for late in late_work if late.end > seen[0].start), None)
            causes = violation_of(first, work).diagnoses if work and first else ()
            found.append(
                Violation(seen[0].start, text, details, cause=Cause.TWO_HOLDERS, diagnoses=causes)
            )
        measured = [Measurement(measures.OVERLAP, total, "seconds", self.longest)]
        measured += polling_resolution(journal, self.of)
        blind = [part for a, b in blind_times(journal, states) for part in _within(a, b, parts)]
        doubt = ""
        if _length([*seen, *blind]) > self.longest:
            doubt = f"a running pod of {where} could not be observed for {seconds(_length(blind))}"
        if is_elected_by_lease(journal, self.of) and not (work and work.was_seen):
            doubt = ONE_HOLDER
        return self.conclude(
            f"the leaders of {where} did not overlap for long", found, measured, doubt
        )


def polling_resolution(journal: Journal, app: str) -> list[Measurement]:
    """Say how often the pods were asked who leads, since a shorter overlap can be missed."""
    if is_elected_by_lease(journal, app):
        return []
    apps = journal.run.scenario.get("spec", {}).get("apps", ())
    rules = (entry.get("leader", {}) for entry in apps if entry["name"] == app)
    periods = (record(LeaderRule).read(rule).every for rule in rules if rule)
    return [Measurement("polled every", period, "seconds") for period in periods]


def blind_times(journal: Journal, states: Sequence[AppState]) -> Iterator[Interval]:
    """Yield the times in which a pod did not answer, although no fault had stopped it."""
    for pod, start, end in unobserved(states, journal.duration):
        names = {pod, node_of(journal, pod, start)}
        stops = (s for s in journal.faults if s.has(Trait.STOPS) and names & s.fault.aims)
        yield from without([Interval(start, end)], (Interval(s.start, s.end) for s in stops))


def _within(start: float, end: float, parts: Sequence[Interval]) -> list[Interval]:
    return merged(Interval(max(start, a), min(end, b)) for a, b in parts)


def _length(parts: Sequence[Interval]) -> float:
    return sum(stop - start for start, stop in merged(parts))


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


@frozen(kw_only=True)
class WorkGap(Expectation):
    """Limits the time between two pieces of a leader's work, which includes any election."""

    kind = "workGap"
    timed = True
    longest: float = option(POSITIVE_DURATION, "the longest time without work", key="max")
    of: str = option(NAME, "the application")

    def check(self, journal: Journal) -> Check:
        work = journal.derived(work_of).get(self.of)
        parts = intervals(journal, self.window)
        gaps = [
            gap
            for gap in (gaps_of(work) if work else ())
            if any(gap.start < part.stop and gap.end > part.start for part in parts)
        ]
        where = f"{self.of}{window_text(self.window)}"
        if work is None or not gaps:
            doubt = f"no steady work of {where} was seen: keep its leader busy, as --work does"
            return self.conclude("", doubt=doubt, cause=Cause.UNTESTED)
        gap = max(gaps, key=lambda gap: gap.seconds)
        found = []
        if gap.seconds > self.longest:
            text = f"no leader of {self.of} worked for {seconds(gap.seconds)}"
            found.append(Violation(gap.start + self.longest, text, diagnoses=_causes(gap, work)))
        measured = [Measurement(measures.NO_WORK, gap.seconds, "seconds", self.longest)]
        return self.conclude(f"the work of {where} resumed in time", found, measured)


def _causes(gap: Gap, work: Work) -> list[Diagnosis]:
    """Blame the election or the new leader, whichever has taken more of the time."""
    term = work.term_at(gap.end)
    if term is None or term.start <= gap.start:
        return []
    if gap.end - term.start > term.start - gap.start:
        return [diagnosis(ElectionCause.SLOW_WARM_UP, term.pod)]
    return why_no_leader(work.journal, work.app, gap.start, term.start)


@frozen(kw_only=True)
class WorkSeen(Checker):
    """Makes a run inconclusive if a leader that works at the wrong time would go unnoticed."""

    kind = "workSeen"
    subject = Subject.RUN
    of: str = option(NAME, "the application")
    after: str = option(NAME, "the name of a fault after which a leader must work too", "")

    def check_references(self, loads: Collection[str], faults: Collection[str]) -> None:
        if self.after and self.after not in faults:
            raise Invalid(unknown("fault", self.after, faults), "after")

    def check(self, journal: Journal) -> Check:
        work = journal.derived(work_of).get(self.of)
        begin = journal.phase("steps") or 0.0
        acts = [act for act in work.acts if act.t >= begin] if work else []
        ends = [e.end for e in journal.faults if self.after in (e.fault.name or None, e.fault.kind)]
        problem = ""
        if work is None or not acts:
            problem = "no work of the leader was seen"
        elif not (work.is_busy or _is_ongoing(acts, work)):
            problem = "the leader's work was too rare to show when it stops"
        elif ends and acts[-1].t < max(ends):
            problem = f"no work of the leader was seen after the fault {self.after}"
        doubt = problem and f"{problem}: {REMEDY}"
        return self.conclude("the leader's work was visible", doubt=doubt, cause=Cause.UNTESTED)


def _is_ongoing(acts: Sequence[Act], work: Work) -> bool:
    """Whether some pod went on working after the first moments of its term."""
    first: dict[tuple[str, float], float] = {}
    for act in acts:
        starts = (term.start for term in work.terms_of(act.pod) if term.start <= act.t)
        if act.t - first.setdefault((act.pod, max(starts, default=0.0)), act.t) >= ONGOING_SECONDS:
            return True
    return False
