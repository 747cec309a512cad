"""Checks that only an application's leader does its work, and that the work resumes."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise
from statistics import median
from typing import Final, NamedTuple

from attrs import evolve

from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.control_plane.leases import early_takeovers
from k8slite.lab.checkers.leader_causes import (
    diagnosis,
    name_of,
    overlap_text,
    stuck_rollouts,
    violation_of,
    was_released,
)
from k8slite.lab.checkers.limits.limit import Outage
from k8slite.lab.checkers.windows import Interval, merged
from k8slite.lab.journal import Health, Journal, LeaseHeld
from k8slite.lab.journal.leaders import leaders_of, leases_of
from k8slite.lab.journal.verdict import Cause, Check, Measurement, Violation, seconds
from k8slite.lab.journal.work import Overlap, Work, bursts_of, work_of

ONLY_ELECTION: Final = "no work of {} was seen, so only its election was checked"
KEEPS_DEADLINES: Final = (
    "kill",
    "pause",
    "partition",
    "restart",
    "power-loss",
    "reset",
    "maintenance",
)
"""The faults that leave a running pod able to stop in time, unlike a skewed clock, for example."""
STEADY_BURSTS_MIN: Final = 3
STEADY_SECONDS_MIN: Final = 1.9
"""Three rounds of a loop that runs once a second count as steady work."""
MISSED_PERIODS_MAX: Final = 5
LAG_SECONDS: Final = 2.0
"""How long after a fault's start or end the requests from before may still complete."""


class Idle(NamedTuple):
    """A leader that should be working has done nothing `since` then, with all faults healed."""

    pod: str
    last_work: float
    since: float
    patience: float


class LeaderWork(Checker):
    """Judges the work that `journal/work.py` finds. `twoLeaders` can set a tighter limit."""

    kind = "leaderWork"
    always = True
    safety = True

    @property
    def sees_data(self) -> bool:
        return False

    def check(self, journal: Journal) -> Iterator[Check]:
        watched = journal.derived(work_of)
        for app in dict.fromkeys([*watched, *leases_of(journal)]):
            check = self._check(watched[app]) if app in watched else self._unseen(app)
            yield evolve(check, name=f"work/{app}")

    def _unseen(self, app: str, reason: str = "") -> Check:
        text = ONLY_ELECTION.format(app) + reason
        return evolve(self.skip(text), caveat=text)

    def _check(self, work: Work) -> Check:
        found = [*_election_mistakes(work), *stuck_rollouts(work)]
        found += [violation_of(late, work) for late in work.overlaps if _is_forbidden(late, work)]
        doubt = ""
        if (idle := _idle_leader(work)) and _has_recovered(work.journal):
            silence = work.journal.duration - max(idle.since, _healthy_since(work.journal))
            doubt = f"{name_of(idle.pod)} leads, but has done no work for {seconds(silence)}"
            if silence >= idle.patience:
                causes = [diagnosis("idleLeader", idle.pod)]
                found.append(Violation(idle.last_work, doubt, cause=Cause.BROKEN, diagnoses=causes))
        elif late := _ongoing(work):
            doubt = f"the run ended while {name_of(late.pod)} still worked without leading"
        if not (found or work.was_seen):
            kinds = ", ".join(sorted(work.standby_kinds)[:3])
            check = self._unseen(work.app, kinds and f" (standbys also {kinds})")
            if work.is_busy:
                doubt = f"{check.text}: either its leader is idle, or only its log shows the work"
                return self.conclude("", doubt=doubt, cause=Cause.UNTESTED)
            return check
        measured = [
            Measurement("actions", len(work.acts)),
            Measurement(
                "late actions",
                sum(
                    len(late.acts)
                    for late in work.late_work
                    if late.own_term or late in work.overlaps
                ),
            ),
            Measurement("two at once", sum(b - a for a, b in two_at_once(work)), "seconds"),
        ]
        check = self.conclude(f"the leader of {work.app} did its work", found, measured, doubt)
        return check if found else evolve(check, caveat="; ".join(_caveats(work)))


def why_unsettled(work: Work) -> str:
    """Say why the runner must go on watching before the work can be judged, or return ""."""
    if idle := _idle_leader(work):
        return f"{name_of(idle.pod)} leads, but has not resumed its work"
    late = _ongoing(work)
    return f"{name_of(late.pod)} works without leading" if late else ""


def two_at_once(work: Work) -> list[Interval]:
    """The times in which a second pod worked, or renewed the Lease under the same identity."""
    ends = [*(state.t for state in work.states[1:]), work.journal.duration]
    spans = zip(work.states, ends, strict=False)
    claimed = (Interval(state.t, end) for state, end in spans if len(state.leaders) > 1)
    return merged([*claimed, *(Interval(late.start, late.end) for late in work.overlaps)])


def _election_mistakes(work: Work) -> Iterator[Violation]:
    if work.shared_identity:
        t, identity, pods = work.shared_identity
        text = f"{' and '.join(sorted(map(name_of, pods)))} hold the Lease at once, as {identity!r}"
        yield Violation(t, text, cause=Cause.TWO_HOLDERS, diagnoses=[diagnosis("sharedIdentity")])
    for early in early_takeovers(work.journal, {work.lease}):
        yield evolve(early, cause=Cause.TWO_HOLDERS, diagnoses=[diagnosis("earlyTakeover")])


def _is_forbidden(late: Overlap, work: Work) -> bool:
    """Whether an overlap outlasted the Lease, or the former leader could have avoided it."""
    if late.seconds > work.lease_seconds:
        return True
    if late.own_term is None or late.was_frozen or not work.lease:
        return False
    faults = (span.fault for span in work.journal.faults if span.start <= late.end)
    if any(fault.kind not in KEEPS_DEADLINES for fault in faults):
        return False
    silence = late.leader.t - late.own_term.renewed
    if not work.renewals:  # the audit log does not name these pods
        changes = (held for held in work.journal.of(LeaseHeld) if held.lease == work.lease)
        silence = next((held.silence for held in changes if held.t >= late.leader.t), 0.0)
    return silence > work.lease_seconds - 1 or was_released(work, late.own_term)


def _ongoing(work: Work) -> Overlap | None:
    """Find late work that may yet turn out to last longer than the Lease."""
    for late in work.late_work:
        is_recent = work.journal.duration - late.end < work.lease_seconds / 3
        if is_recent and late.seconds <= work.lease_seconds and len(bursts_of(late.acts)) > 1:
            return late
    return None


def _caveats(work: Work) -> Iterator[str]:
    yield from map(overlap_text, work.overlaps[:3])
    faults = work.journal.faults
    if faults and work.acts[-1].t < max(faults[-1].start, work.terms[-1].t if work.terms else 0):
        yield f"the leader of {work.app} did no work after the last fault, and may have had none"


def _idle_leader(work: Work) -> Idle | None:
    """Find a leader that has not resumed its work, although there must be some.

    That is so if the scenario says `busy`, or if steady work broke off at a fault. Work that ends
    at any other time may simply be finished.
    """
    journal = work.journal
    done = [act for act in work.acts if act.succeeded and work.is_by_leader(act)]
    if not (done and journal.faults and work.states and len(work.states[-1].leaders) == 1):
        return None
    last = done[-1].t
    tenure = leaders_of(work.states)[-1]
    since = max(tenure.start, *(span.end for span in journal.faults))
    period = _period_of(bursts_of(act for act in done if act.t < work.calm_until), work.calm_until)
    patience = max(work.lease_seconds, MISSED_PERIODS_MAX * (period or 0.0))
    if last > since + LAG_SECONDS:
        has_stopped = work.is_busy and journal.duration - last > patience
        return Idle(tenure.pod, last, last, patience) if has_stopped else None
    if not work.is_busy:
        if period is None or any(step.t < work.calm_until for step in work.changes):
            return None
        edges = (t for span in journal.faults for t in (span.start, span.end))
        is_at_fault = any(t - 2 * period <= last <= t + LAG_SECONDS for t in edges)
        if not (is_at_fault or tenure.start > max(last, work.calm_until)):
            return None
    return Idle(tenure.pod, last, since, patience)


def _period_of(bursts: list[float], end: float) -> float | None:
    """Return the usual pause between these bursts, if they were regular until `end`."""
    if len(bursts) < STEADY_BURSTS_MIN or bursts[-1] - bursts[0] < STEADY_SECONDS_MIN:
        return None
    period = median(b - a for a, b in pairwise(bursts))
    is_regular = all(b - a <= max(2 * period, 1.0) for a, b in pairwise([*bursts, end]))
    return period if is_regular else None


def _has_recovered(journal: Journal) -> bool:
    """Whether the run ended with a working cluster, in which the leader could have worked."""
    is_healthy = not any(health.problems for health in journal.of(Health)[-1:])
    is_excused = any(outage.is_permanent for outage in Outage.entries(journal))
    return journal.complete and is_healthy and not is_excused


def _healthy_since(journal: Journal) -> float:
    """Return when the cluster last became healthy, which can be long after a fault has ended."""
    changes = pairwise(journal.of(Health))
    return max((after.t for before, after in changes if before.problems), default=0.0)
