"""Finds the leader failovers in a journal, and splits each into phases (pure)."""

from __future__ import annotations

import math
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from itertools import pairwise
from operator import attrgetter, itemgetter
from typing import Final, NamedTuple

from k8slite.lab.journal import (
    FaultSpan,
    FirstCommit,
    Journal,
    LeaseHeld,
    LeaseSought,
    LoadStarted,
    Op,
    RoleChanged,
)
from k8slite.lab.journal.contents import MOMENT_SECONDS
from k8slite.lab.journal.forced_quorums import epoch_at
from k8slite.lab.journal.leadership.leaders import (
    Tenure,
    first_write,
    leases_of,
    node_of,
    states_of,
    takeovers,
    unobserved,
)
from k8slite.lab.journal.leadership.lease_updates import updates_of
from k8slite.lab.journal.leadership.leases import Lease, Term
from k8slite.lab.journal.traits import Trait
from k8slite.lab.journal.verdict import Failover

__all__ = ["STOPS", "failovers"]

CANDIDATES: Final = ("pre-candidate", "candidate")
LINGER_SECONDS: Final = 1.0
"""A fault that was healed this long before an election began can still be its cause."""
EXPIRY_SECONDS: Final = 0.5
"""How much earlier than its term in the audit log a Lease can be seen to expire."""
STOPS: Final = ("kill", "pause", "power-loss", "lose-disk")
"""Kept for compatibility. Use `Trait.STOPS` instead."""
NOTICE_SECONDS: Final = 3.0
"""A leader's loss may go unnoticed for so long: until its next renewal, or the next question."""
_END: Final = attrgetter("end")
_DUE: Final = attrgetter("t")


class _Loss(NamedTuple):
    """The known facts about how a leader lost its leadership."""

    leader: str
    since: float
    """When the former leader began to lead."""
    won: float
    """When its successor began to lead."""
    active: float
    """A fault that was healed before this time is too old to have deposed the leader."""
    stalled: float
    """From when the leader was seen not to work; infinity if nothing shows that."""
    members: int = 3
    node: str = ""
    """The node of a leader that is a pod."""

    def is_hit_by(self, span: FaultSpan) -> bool:
        targets = {target.removeprefix("pod/") for target in span.fault.targets}
        # The pods of a node keep running while it restarts.
        return self.leader in targets or (self.node in targets and not span.has(Trait.SHUTS_DOWN))


def failovers(journal: Journal) -> list[Failover]:
    """All failovers of the store, of Leases and of applications, in order."""
    found = [*_of_store(journal), *_of_leases(journal), *_of_applications(journal)]
    return sorted(found, key=lambda each: each.start)


def _of_store(journal: Journal) -> Iterator[Failover]:
    roles = journal.of(RoleChanged)

    def term_of(record: RoleChanged | FirstCommit) -> tuple[int, int]:
        return epoch_at(journal, record.t), record.term

    winners = {term_of(each): each for each in reversed(roles) if each.role == "leader"}
    commits = {term_of(each): each.t for each in reversed(journal.of(FirstCommit))}
    terms = [winners[term] for term in sorted(winners)]
    if len(terms) < 2:
        return
    writes = sorted((op for op in journal.of(Op) if op.acknowledged), key=_END)
    attempts = [op for op in journal.of(Op) if op.is_write and not op.rejected]
    members = len({each.member for each in roles})
    for number, (old, new) in enumerate(pairwise(terms)):
        first, last = (bisect_left(roles, t, key=itemgetter(0)) for t in (old.t, new.t + 1e-9))
        campaigns = [each for each in roles[first:last] if each.role in CANDIDATES]
        began = _campaign_start(roles[first:last], new)
        position = bisect_left(writes, new.t, key=_END)
        stalled = _stalled(attempts, writes[position - 1].sent) if position else math.inf
        loss = _Loss(old.member, old.t, new.t, began - LINGER_SECONDS, stalled, members)
        cause = _cause(journal, loss)
        start = began if cause is None else min(max(cause.start, old.t), new.t)
        # A leader may work on under a fault, such as lost packets, before it fails.
        if cause is not None and position and writes[position - 1].sent > start:
            start = max(start, min(writes[position - 1].sent, began))
        noticed = min((each.t for each in campaigns if each.t >= start), default=start)
        committed = commits.get(term_of(new))
        following = terms[number + 2].t if number + 2 < len(terms) else math.inf
        yield Failover(
            role="raft",
            start=start,
            old=old.member,
            new=new.member,
            term=new.term,
            cause=cause.text if cause else next((c.reason for c in campaigns if c.reason), ""),
            detection=noticed - start,
            election=new.t - noticed,
            first_commit=None if committed is None else max(0.0, committed - new.t),
            recovery=None if committed is None else _until_write(writes, committed, following),
        )


def _campaign_start(roles: Sequence[RoleChanged], won: RoleChanged) -> float:
    """Find the time at which the winner of an election became a candidate."""
    began = won.t
    for each in reversed([r for r in roles if r.member == won.member and r is not won]):
        if each.role not in CANDIDATES:
            break
        began = each.t
    return began


def _stalled(writes: Sequence[Op], last_success: float) -> float:
    """Find when the first write after the last successful one was scheduled."""
    position = bisect_left(writes, last_success + 1e-6, key=_DUE)
    return writes[position].t if position < len(writes) else math.inf


def _cause(journal: Journal, loss: _Loss) -> FaultSpan | None:
    """Find the fault that deposed a leader: one that targeted it, or else the most recent.

    Of several on the leader, it is the last unless that one found the leader gone already.
    """
    begun = [fault for fault in journal.faults if fault.start <= loss.won]
    aimed: list[FaultSpan] = [
        fault for fault in begun if loss.is_hit_by(fault) and fault.end >= loss.since
    ]
    cause: FaultSpan | None = next(
        (f for f in reversed(aimed) if f.once or f.end >= loss.active), None
    )
    if cause is None:
        return next((fault for fault in reversed(begun) if fault.end >= loss.active), None)
    for earlier in reversed(aimed[: aimed.index(cause)]):
        reach = earlier.end
        if earlier.once and not _stops(cause, loss):
            reach += NOTICE_SECONDS
        was_stopped = _stops(earlier, loss) and cause.start <= reach + MOMENT_SECONDS
        was_stalled = loss.stalled + LINGER_SECONDS < cause.start
        if was_stopped or (was_stalled and earlier.end + NOTICE_SECONDS >= loss.stalled):
            cause = earlier
    return cause


def _stops(fault: FaultSpan, loss: _Loss) -> bool:
    """Whether a leader cannot lead under this fault: it does not run, or is in a minority."""
    return fault.has(Trait.STOPS | Trait.SHUTS_DOWN) or isolates(fault, loss.members)


def isolates(span: FaultSpan, members: int) -> bool:
    """Whether a fault cuts a minority of so many members off from everything else."""
    options = span.fault.step.get(span.fault.kind, {})
    is_total = span.fault.kind == "partition" and {
        "peers",
        "groups",
        "shape",
        "direction",
    }.isdisjoint(options)
    return is_total and 2 * len(span.fault.targets) < max(members, 3)


def _until_write(writes: Sequence[Op], committed: float, following: float) -> float | None:
    position = bisect_left(writes, committed, key=_END)
    if position == len(writes) or writes[position].end > following:
        return None
    return writes[position].end - committed


def _of_leases(journal: Journal) -> Iterator[Failover]:
    holders: dict[str, LeaseHeld] = {}
    released: dict[str, float] = {}
    of_apps = leases_of(journal).values()  # their failovers are listed under the application
    for new in (held for held in journal.of(LeaseHeld) if held.lease not in of_apps):
        if not new.holder:
            released[new.lease] = new.t
            continue
        old = holders.get(new.lease)
        holders[new.lease] = new
        vacant = released.pop(new.lease, None)
        if old is None or old.holder == new.holder:
            continue  # nobody took over
        sought = [
            each
            for each in journal.of(LeaseSought)
            if (each.lease, each.candidate) == (new.lease, new.holder) and old.t <= each.t <= new.t
        ]
        noticed = sought[-1].t if sought else new.t
        last_sign = max(old.t, new.t - new.silence) if vacant is None else vacant
        holder, stalled = old.component or old.holder, last_sign + NOTICE_SECONDS
        cause = _cause(journal, _Loss(holder, old.t, new.t, last_sign, stalled))
        start = min(max(last_sign, cause.start) if cause else last_sign, noticed)
        if cause is not None and vacant is not None:
            start = min(start, max(cause.start, old.t))  # the time that the old holder took to stop
        yield Failover(
            role=new.lease,
            start=start,
            old=holder,
            new=new.component or new.holder,
            term=0,
            cause=cause.text if cause else next((each.reason for each in sought), ""),
            detection=noticed - start,
            election=new.t - noticed,
            first_commit=None,
            recovery=None,
        )


def _of_applications(journal: Journal) -> Iterator[Failover]:
    for app, states in states_of(journal).items():
        loads = (each.load for each in journal.of(LoadStarted) if each.app == app)
        ops = (op for load in loads for op in journal.ops.get(load, ()))
        writes = sorted((op for op in ops if op.kind != "get" and not op.rejected), key=_DUE)
        pods = {pod for state in states for pod in state.pods}
        terms = Lease(updates_of(journal, leases_of(journal).get(app, "")), pods).terms
        for old, new in takeovers(states):
            lost = min(old.end, new.earliest)
            served = [op.sent for op in writes if op.outcome == "ok" and op.end < lost]
            stalled = min(_stalled(writes, max(served)) if served else math.inf, old.end)
            members = max(len(state.pods) for state in states)
            node = node_of(journal, old.pod, lost)
            active = lost - LINGER_SECONDS
            loss = _Loss(old.pod, old.start, new.start, active, stalled, members, node)
            cause = _cause(journal, loss)
            alive = max([_last_sign(old, lost, terms), *served])
            start = _start_of(cause, loss, alive, old.end, served)
            # While the same pod was silent, it may still have led.
            silences = unobserved(states, journal.duration) if start == lost else ()
            silent = sum(
                b - start for pod, a, b in silences if pod == old.pod == new.pod and a <= start < b
            )
            earliest = max(start, new.earliest)
            written = first_write(journal, app, old, new, start)
            led = new.start if written is None else min(new.start, written)
            recovery = unserved = None
            if written == math.inf:
                unserved = min(new.end, journal.duration) - led
            elif written is not None:
                recovery = written - led
            yield Failover(
                role=app,
                start=start,
                old=old.pod.partition("/")[2],
                new=new.pod.partition("/")[2],
                term=0,
                cause=cause.text if cause else "",
                detection=None,
                election=led - start,
                first_commit=None,
                recovery=recovery,
                unserved=unserved,
                uncertainty=led - earliest + silent if written is None else 0.0,
            )


def _last_sign(leader: Tenure, lost: float, terms: Sequence[Term]) -> float:
    """Return the last renewal of a leader that let its Lease run out, or else `lost`.

    A leader that hangs is still seen to hold its Lease, so most of the failover would be missed.
    """
    held = [term for term in terms if term.pod == leader.pod and term.start < lost]
    if not held or not held[-1].duration:
        return lost
    term = held[-1]
    silence = min(leader.end, term.end) - term.renewed
    return min(term.renewed, lost) if silence > term.duration - EXPIRY_SECONDS else lost


def _start_of(
    cause: FaultSpan | None, loss: _Loss, lost: float, ended: float, served: Sequence[float]
) -> float:
    """Decide when an application's failover began.

    Its leader may have stopped leading at `lost`, and was seen to be gone at `ended`.
    """
    if cause is None:
        return lost
    start = min(max(cause.start, loss.since), ended)
    is_cut_off = cause.has(Trait.CUTS_LINKS | Trait.STALLS_LEASES)
    if loss.is_hit_by(cause) and (is_cut_off or _stops(cause, loss)):
        return start  # a leader that is cut off only seems to lead
    # Under other faults, such as a delay or a rolling update, the leader works on for a while.
    return max(start, *served) if served else max(start, lost)
