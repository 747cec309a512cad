"""Limits how long an application has several leaders (`twoLeaders` in `expect`)."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from attrs import frozen

from k8slite.grammar.fields import DURATION, NAME, at, option, record
from k8slite.lab.checkers.windows import (
    Expectation,
    Interval,
    intervals,
    merged,
    window_text,
    without,
)
from k8slite.lab.journal import AppState, Journal, measures
from k8slite.lab.journal.leadership.leaders import (
    is_elected_by_lease,
    node_of,
    states_of,
    unobserved,
)
from k8slite.lab.journal.leadership.work import work_of
from k8slite.lab.journal.traits import Trait
from k8slite.lab.journal.verdict import Cause, Check, Measurement, Violation, seconds
from k8slite.lab.kits.leader.diagnoses import violation_of
from k8slite.lab.kits.leader.excuses import real_late_work
from k8slite.lab.targets.apps import App, LeaderRule, require_app

ONE_HOLDER = "a Lease has one holder, and no work was seen: give the leader work, or set `logs`"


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
