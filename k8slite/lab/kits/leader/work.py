"""Checks that only an application's leader does its work, and that a handover loses none. Pure."""

from __future__ import annotations

import math
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import groupby, pairwise
from typing import Final, NamedTuple

from attrs import evolve

from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.control_plane.leases import EARLY_SECONDS
from k8slite.lab.checkers.limits.limit import Outage
from k8slite.lab.checkers.windows import Interval, merged
from k8slite.lab.journal import Health, Journal, LoadStarted, Op, Readiness, measures
from k8slite.lab.journal.leadership.elections import retry_period
from k8slite.lab.journal.leadership.leaders import leaders_of, leases_of, node_of
from k8slite.lab.journal.leadership.leases import Term, holds
from k8slite.lab.journal.leadership.periods import MISSED_PERIODS_MAX, steady_period
from k8slite.lab.journal.leadership.process_terms import MISSED_RENEWALS_MAX
from k8slite.lab.journal.leadership.work import (
    LOGGED,
    NEVER_WORK,
    Act,
    LateWork,
    Work,
    bursts_of,
    work_of,
)
from k8slite.lab.journal.leadership.work_gaps import gaps_of
from k8slite.lab.journal.leadership.work_items import is_handover_unjudged, unhandled_items
from k8slite.lab.journal.traits import Trait
from k8slite.lab.journal.verdict import Cause, Check, Measurement, Violation, seconds
from k8slite.lab.journal.work_records import LeaderService, PodProcess, UnattributedWrite
from k8slite.lab.kits.leader.causes import (
    ElectionCause,
    count_text,
    diagnosis,
    late_text,
    name_of,
    stuck_rollouts,
    usual_failover,
    violation_of,
)
from k8slite.lab.kits.leader.excuses import excuse_of, real_late_work
from k8slite.lab.kits.leader.standbys import Standbys

NAMES_MAX: Final = 6
TURNS_MIN: Final = 4
"""So many more changes of author than of leader show that pods write side by side."""
ONLY_ELECTION: Final = "no work of {} was seen, so only its election was checked"
NARROW_SECONDS: Final = 0.5
LAG_SECONDS: Final = 2.0
"""How long after a fault's start or end the requests from before may still complete."""


def handover_losses(work: Work) -> Iterator[Violation]:
    if items := unhandled_items(work):
        count = "1 object that was" if len(items) == 1 else f"{len(items)} objects that were"
        verb = "was" if len(items) == 1 else "were"
        first = f"{items[0].resource} {items[0].name.removeprefix('/')}"
        text = f"{count} created while nobody led {verb} never handled, such as {first}"
        details = [f"{item.created:.0f}s: {item.resource} {item.name}" for item in items[:10]]
        causes = [diagnosis(ElectionCause.MISSES_WORK)]
        yield Violation(items[0].created, text, details, cause=Cause.LOST, diagnoses=causes)
    for service in work.journal.of(LeaderService):
        if service.app == work.app and (former := former_leaders_in(service, work)):
            text = f"the Service {service.service} still sends requests to {name_of(former[0])}"
            causes = [
                diagnosis(
                    ElectionCause.STALE_LABEL
                    if service.by_label
                    else ElectionCause.STALE_READINESS,
                    former[0],
                )
            ]
            yield Violation(
                service.t, f"{text}, which no longer leads", cause=Cause.BROKEN, diagnoses=causes
            )
        elif service.app == work.app and service.selects_none:
            text = (
                f"the Service {service.service} selected the first leader, but now selects no pod"
            )
            yield Violation(
                service.t,
                text,
                cause=Cause.BROKEN,
                diagnoses=[diagnosis(ElectionCause.MISSING_LABEL)],
            )


def handover_caveats(work: Work) -> Iterator[str]:
    if work.is_busy and is_handover_unjudged(work):
        yield (
            "lost work was not checked, because the leaders did not write to each new object, "
            "or to an object that it owns"
        )


def handover_doubt(work: Work) -> str:
    """Describe a Service that reached the first leader, and was never seen to reach the last."""
    for service in work.journal.of(LeaderService):
        if service.app == work.app and not service.pods:
            return (
                f"the Service {service.service} had no ready pod at the end: "
                "find out why the new leader is not ready"
            )
    return ""


def former_leaders_in(service: LeaderService, work: Work) -> list[str]:
    """Return the former leaders behind a Service that is meant for the leader alone."""
    if not service.by_label and _has_ready_standby(work):
        return []  # the standbys were only slower to start
    formers = (pod for pod in service.pods if work.terms_of(pod))
    return [pod for pod in formers if not holds(work.terms, pod, service.t)]


def _has_ready_standby(work: Work) -> bool:
    """Whether a pod was ready before it ever led. A ready former leader may be the bug itself."""
    return any(
        seen.state == "ready" and not _has_led(seen.name, seen.t, work)
        for seen in work.journal.of(Readiness)
        if seen.kind == "pod" and seen.name in work.pods
    )


def _has_led(pod: str, t: float, work: Work) -> bool:
    return holds(work.terms, pod, t) or any(term.start <= t for term in work.terms_of(pod))


def unjudged_writes(work: Work) -> Iterator[str]:
    """Yield a note for each reason why writes did not count, or may have been misattributed."""
    if work.standby_kinds:
        yield f"writes that standbys make too were ignored ({kinds_text(work.standby_kinds)})"
    if own := {act.kind for act in work.own_writes}:
        yield f"writes to objects that are named after their pod were ignored ({kinds_text(own)})"
    if work.webhook_kinds:
        listed = kinds_text(work.webhook_kinds)
        yield f"writes that may come from the pods' admission webhook were ignored ({listed})"
    if work.serves_webhooks and len(work.pods) < 2 and work.late_work:
        yield "with one replica, the writes of its admission webhook look like the leader's work"
    yield from _unattributed(work)
    if kinds := _kinds_without_one_lease(work):
        yield (
            f"holders of different Leases ({_listed(work.elections)}) did the same kind of work "
            f"({kinds_text(kinds)}), so it could not be attributed to one Lease"
        )
    if contested := contested_objects(work):
        pods = {name_of(act.pod) for acts in contested.values() for act in acts}
        names = " and ".join(sorted(pods))
        yield f"{names} kept writing to {_listed(contested)}, and may undo each other's changes"


def kinds_text(kinds: Collection[str]) -> str:
    """List kinds of write. Of many, list only the verbs and resources, so that none is left out."""
    if len(kinds) > NAMES_MAX:
        kinds = {" ".join(kind.split()[:2]) for kind in kinds}
    return ", ".join(sorted(kinds))


def _listed(names: Iterable[str]) -> str:
    ordered = sorted(names)
    more = len(ordered) - NAMES_MAX
    return ", ".join(ordered[:NAMES_MAX]) + (f" and {more} more" if more > 0 else "")


def _unattributed(work: Work) -> Iterator[str]:
    writes = [w for w in work.journal.of(UnattributedWrite) if not NEVER_WORK.fullmatch(w.resource)]
    if writes:
        accounts = _listed({write.account for write in writes})
        kinds = kinds_text({f"{write.verb} {write.resource}" for write in writes})
        yield f"writes as {accounts} were ignored, because their tokens name no pod ({kinds})"
    elif work.lease and work.was_inspected and not work.leases[work.lease].is_audited:
        yield (
            f"the audit log names no pod as a writer of {work.lease}, "
            "so other API writes may not have been attributed either"
        )


def _kinds_without_one_lease(work: Work) -> set[str]:
    common: dict[str, set[str]] = {}
    for act in work.acts if len(work.elections) > 1 else ():
        if held := work.held_by(act):
            common[act.kind] = common.get(act.kind, held) & held
    return {kind for kind, leases in common.items() if not leases}


def contested_objects(work: Work) -> dict[str, list[Act]]:
    """Return the writes to each object that pods wrote in turns, apart from any late work."""
    if work.shared_identity:
        return {}
    reported = {act for late in work.late_work for act in late.acts}
    by_object = defaultdict(list)
    for act in work.writes:
        if act.object and act.succeeded and act not in reported:
            by_object[act.object].append(act)
    terms = max(map(len, work.elections.values()))
    return {name: acts for name, acts in by_object.items() if _turns(acts) >= terms + TURNS_MIN}


def _turns(acts: Sequence[Act]) -> int:
    return sum(1 for _ in groupby(act.pod for act in acts))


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

    @staticmethod
    def name_for(app: str) -> str:
        """Return the name of an application's check."""
        return f"work/{app}"

    def check(self, journal: Journal) -> Iterator[Check]:
        watched = journal.derived(work_of)
        for app in dict.fromkeys([*watched, *leases_of(journal)]):
            check = self._check(watched[app]) if app in watched else self._unseen(app)
            yield evolve(check, name=self.name_for(app))

    def _unseen(self, app: str) -> Check:
        text = ONLY_ELECTION.format(app)
        return evolve(self.skip(text), caveat=text)

    def _check(self, work: Work) -> Check:
        standbys = Standbys(work)
        check = self._judge(work, standbys)
        notes = [*_excused(work), *check.notes, *standbys.caveats(), *unjudged_writes(work)]
        return evolve(check, notes=notes, measurements=[*check.measurements, *_commands(work)])

    def _judge(self, work: Work, standbys: Standbys) -> Check:
        found = [*_election_mistakes(work), *stuck_rollouts(work), *handover_losses(work)]
        found += [violation_of(late, work) for late in work.late_work if not excuse_of(late, work)]
        found += standbys.violations()
        doubt = _contest_after_takeover(work) or _work_without_known_expiry(work)
        election_doubt = standbys.doubt() or handover_doubt(work) or _abandoned_lease(work)
        doubt = doubt or election_doubt
        if (idle := _idle_leader(work)) and _has_recovered(work.journal):
            silence = work.journal.duration - max(idle.since, _healthy_since(work.journal))
            doubt = f"{name_of(idle.pod)} leads, but has done no work for {seconds(silence)}"
            if silence >= idle.patience:
                causes = [diagnosis(ElectionCause.IDLE_LEADER, idle.pod)]
                found.append(Violation(idle.last_work, doubt, cause=Cause.BROKEN, diagnoses=causes))
        elif late := _ongoing(work):
            doubt = f"the run ended while {name_of(late.pod)} still worked without leading"
        if not (found or work.was_seen or election_doubt):
            check = self._unseen(work.app)
            if work.is_busy:
                doubt = f"{check.text}: either its leader is idle, or only its log shows the work"
                return self.conclude("", doubt=doubt, cause=Cause.UNTESTED)
            return check
        claim = f"the leader of {work.app} did its work"
        if real_late_work(work):
            claim += ", and its late work is excused"
        check = self.conclude(claim, _as_one(found), _measurements(work), doubt)
        return check if found else evolve(check, notes=list(_caveats(work)))


def _as_one(violations: list[Violation]) -> list[Violation]:
    """Add the other causes to the first violation, because a check shows only that one."""
    if not violations:
        return []
    first, *others = sorted(violations, key=lambda v: (v.cause is not Cause.TWO_HOLDERS, v.t))
    causes = {found.cause: found for found in first.diagnoses}
    for found in (found for other in others for found in other.diagnoses):
        causes.setdefault(found.cause, found)
    details = [*first.details, *(f"{other.t:.2f}s: {other.text}" for other in others[:5])]
    return [evolve(first, details=details, diagnoses=list(causes.values()))]


def _measurements(work: Work) -> list[Measurement]:
    real = real_late_work(work)
    late_acts = sum(len(late.acts) for late in work.late_work if late.own_term or late in real)
    measured = [
        Measurement("actions", len(work.acts)),
        Measurement(measures.LATE_ACTIONS, late_acts),
        Measurement(measures.OVERLAP, sum(b - a for a, b in two_at_once(work)), "seconds"),
        Measurement(measures.LATE_WORK, sum(late.seconds for late in real), "seconds"),
    ]
    if lines := sum(act.kind == LOGGED for act in work.acts):
        measured.append(Measurement(measures.LOG_LINES, lines))
    if gaps := gaps_of(work):
        measured.append(Measurement(measures.NO_WORK, max(gap.seconds for gap in gaps), "seconds"))
    return measured


def _commands(work: Work) -> list[Measurement]:
    """Count the commands that were meant to keep the leader busy, and those that failed."""
    loads = {load.load for load in work.journal.of(LoadStarted) if load.kind == "command"}
    ops = [op for op in work.journal.of(Op) if op.load in loads]
    if not (work.is_busy and ops):
        return []
    failed = sum(op.outcome != "ok" for op in ops)
    return [Measurement(measures.COMMANDS, len(ops)), Measurement(measures.FAILED_COMMANDS, failed)]


def still_starting(work: Work) -> list[str]:
    """Return the pods whose newest process has not yet asked for the Lease."""
    starts = {e.pod: e.t for e in work.journal.of(PodProcess) if e.event == "started"}
    pods = work.states[-1].pods if work.states else ()
    return [pod for pod in pods if math.isinf(work.joined(pod, starts.get(pod, 0.0)))]


def why_unsettled(work: Work) -> str:
    """Say why the runner must go on watching before the work can be judged, or return ""."""
    if idle := _idle_leader(work):
        return f"{name_of(idle.pod)} leads, but has not resumed its work"
    for term in _vacant(work):
        if work.journal.duration < term.renewed + usual_failover(work, term):
            return f"nobody holds {term.lease}"
    late = _ongoing(work)
    return f"{name_of(late.pod)} works without leading" if late else Standbys(work).why_unsettled()


def two_at_once(work: Work) -> list[Interval]:
    """The times in which a second pod worked, or renewed the Lease under the same identity."""
    ends = [*(state.t for state in work.states[1:]), work.journal.duration]
    spans = zip(work.states, ends, strict=False)
    claimed = (Interval(state.t, end) for state, end in spans if len(state.leaders) > 1)
    overlaps = (Interval(late.overlap_start, late.end) for late in real_late_work(work))
    return merged([*claimed, *overlaps])


def _election_mistakes(work: Work) -> Iterator[Violation]:
    def mistake(t: float, text: str, cause: ElectionCause, pod: str = "") -> Violation:
        return Violation(t, text, cause=Cause.TWO_HOLDERS, diagnoses=[diagnosis(cause, pod)])

    if shared := work.shared_identity:
        names = " and ".join(sorted(map(name_of, shared.pods)))
        text = f"{names} hold the Lease at once, as {shared.identity!r}"
        yield mistake(shared.start, text, ElectionCause.SHARED_IDENTITY)
        return
    for key, terms in work.elections.items():
        for old, new in pairwise(terms):
            if new.early > EARLY_SECONDS and not _had_wrong_clock(work, old, new):
                name = name_of(new.pod) or new.identity
                text = f"{name} took {key} {seconds(new.early)} before it expired"
                yield mistake(new.start, text, ElectionCause.EARLY_TAKEOVER)
        for term in terms:
            if (
                term.ending == "cleared"
                and term.ended_by in work.pods
                and _ran_until_end(work, term)
            ):
                text = f"{name_of(term.ended_by)} released {key} while {name_of(term.pod)} held it"
                yield mistake(term.end, text, ElectionCause.RELEASES_OTHERS_LEASE, term.ended_by)


def _had_wrong_clock(work: Work, old: Term, new: Term) -> bool:
    """Whether a fault skewed the clock of either pod between a renewal and the takeover."""
    pods = (old.pod, new.pod)
    names = {*pods, *(node_of(work.journal, pod, new.start) for pod in pods)}
    return any(
        span.has(Trait.SKEWS_CLOCK) and not names.isdisjoint(span.fault.aims)
        for span in work.journal.faults
        if span.start <= new.start and span.end >= old.renewed - LAG_SECONDS
    )


def _ran_until_end(work: Work, term: Term) -> bool:
    """Whether a term's pod still existed. Clearing the Lease of a deleted pod is safe."""
    states = [state for state in work.states if state.t <= term.end]
    return bool(states) and term.pod in states[-1].pods


def _contest_after_takeover(work: Work) -> str:
    """Describe an object that holders of different Leases began to share only after a fault."""
    for name, acts in contested_objects(work).items():
        before = {act.pod for act in acts if act.t < work.calm_until}
        if len(before) == 1 and set(acts).issubset(work.acts):
            pods = " and ".join(sorted({name_of(act.pod) for act in acts}))
            return f"{pods} held different Leases, and it is unknown which of them covers {name}"
    return ""


def _work_without_known_expiry(work: Work) -> str:
    """Describe work after missed renewals, if the Lease never said how long a renewal lasts."""
    if work.has_duration or not work.lease:
        return ""
    lease = work.leases[work.lease]
    if not (retry := retry_period(lease)):
        return ""  # its holder may have been elected for life
    renewed = sorted(update.end for update in lease.renewals)
    acts = (act for act in work.acts if act.t >= renewed[0] and holds(work.terms, act.pod, act.t))
    ages = ((act.t - renewed[bisect_right(renewed, act.t) - 1], act.pod) for act in acts)
    age, pod = max(ages, default=(0.0, ""))
    if age <= MISSED_RENEWALS_MAX * retry + LAG_SECONDS:
        return ""
    return (
        f"{name_of(pod)} still worked {seconds(age)} after a renewal, and its Lease states no "
        "duration, so that may have been too late: set leaseDurationSeconds"
    )


def _ongoing(work: Work) -> LateWork | None:
    """Find late work that may yet turn out to last longer than the Lease."""
    for late in work.late_work:
        is_recent = work.journal.duration - late.end < work.lease_seconds / 3
        is_short = late.seconds <= work.duration_of(late.own_term)
        if is_recent and is_short and len(bursts_of(late.acts)) > 1:
            return late
    return None


def _vacant(work: Work) -> list[Term]:
    """Return the last term of each further election that has no leader at the end."""
    last = (terms[-1] for key, terms in work.elections.items() if key != work.lease)
    return [term for term in last if term.end < work.journal.duration]


def _abandoned_lease(work: Work) -> str:
    """Describe a further Lease that nobody took over. One that was released may be a mere lock."""
    for term in _vacant(work):
        if term.ending == "expired":
            return f"nobody took over {term.lease}: to test that election, name it as the Lease"
    return ""


def _excused(work: Work) -> Iterator[str]:
    """Describe the longest late work that each excuse allows, and all that it hides."""
    by_excuse = defaultdict(list)
    for late in work.late_work:
        if excuse := excuse_of(late, work):
            by_excuse[excuse].append(late)
    for excuse, excused in by_excuse.items():
        if excuse.is_real:
            longest = max(excused, key=lambda late: late.seconds)
            yield f"{late_text(longest, work)}, which is allowed because {excuse.reason}"
        else:
            acts = [act for late in excused for act in late.acts]
            kinds = kinds_text({act.kind for act in acts})
            yield f"{count_text(acts)} without leadership ({kinds}) did not count: {excuse.reason}"


def _caveats(work: Work) -> Iterator[str]:
    yield from (f"nobody held {term.lease} at the end" for term in _vacant(work))
    yield from handover_caveats(work)
    yield from _narrow_stops(work)
    faults = work.journal.faults
    if faults and work.terms:
        since = max(faults[-1].start, work.terms[-1].start)
        if not any(act.t >= since and holds(work.terms, act.pod, act.t) for act in work.acts):
            leader = f"the leader of {work.app}"
            yield f"{leader} did no work after the last fault, and may have had none"


def _narrow_stops(work: Work) -> Iterator[str]:
    """Note a leader that could not renew its Lease, and worked until just before the expiry."""
    for term in work.terms:
        expiry = term.renewed + work.duration_of(term)
        if term.ending != "expired" or any(late.pod == term.pod for late in work.late_work):
            continue
        own = (act.t for act in work.acts if act.pod == term.pod and act.t < expiry)
        if (margin := expiry - max(own, default=-math.inf)) < NARROW_SECONDS:
            yield (
                f"{name_of(term.pod)} worked until {seconds(margin)} before its Lease expired: "
                "keep its renew deadline plus its retry period well below the Lease duration"
            )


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
    period = steady_period(
        bursts_of(act for act in done if act.t < work.calm_until), work.calm_until
    )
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


def _has_recovered(journal: Journal) -> bool:
    """Whether the run ended with a working cluster, in which the leader could have worked."""
    is_healthy = not any(health.problems for health in journal.of(Health)[-1:])
    is_excused = any(outage.is_permanent for outage in Outage.entries(journal))
    return journal.complete and is_healthy and not is_excused


def _healthy_since(journal: Journal) -> float:
    """Return when the cluster last became healthy, which can be long after a fault has ended."""
    changes = pairwise(journal.of(Health))
    return max((after.t for before, after in changes if before.problems), default=0.0)
