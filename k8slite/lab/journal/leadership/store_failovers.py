"""Finds the failovers of the store's Raft leader, and splits each into phases. Pure."""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from functools import cached_property
from operator import itemgetter
from typing import Final

from k8slite.lab.journal import FaultSpan, FirstCommit, Journal, Member, Op, RoleChanged
from k8slite.lab.journal.contents import MOMENT_SECONDS
from k8slite.lab.journal.forced_quorums import epoch_at
from k8slite.lab.journal.leadership.dependencies import of_store_clients
from k8slite.lab.journal.leadership.losses import LINGER_SECONDS, Loss, Onset, backdated, find_cause
from k8slite.lab.journal.leadership.silences import Silence, Writes, commit_signs
from k8slite.lab.journal.traits import Trait
from k8slite.lab.journal.verdict import Failover

CANDIDATES: Final = ("pre-candidate", "candidate")
LOG_DELAY_SECONDS: Final = 1.0
"""etcd's elections are timed when we read its log, which on a busy machine can be this late."""
_TIME: Final = itemgetter(0)


class Store:
    """What a journal shows of the store's leaders and of its clients' writes."""

    def __init__(self, journal: Journal) -> None:
        self._journal = journal
        self._roles = journal.of(RoleChanged)
        self._members = {role.member for role in self._roles}
        winners = {self._term(r): r for r in reversed(self._roles) if r.role == "leader"}
        self._winners = [winners[term] for term in sorted(winners)]
        self._commits = {self._term(first): first.t for first in reversed(journal.of(FirstCommit))}
        self._faults = [fault for fault in journal.faults if self._can_stall_writes(fault)]

    # A journal can have millions of requests, which most runs need not sort.

    @cached_property
    def _writes(self) -> Writes:
        return Writes(op for op in self._journal.of(Op) if op.is_write)

    @cached_property
    def _loads(self) -> list[Writes]:
        loads = ([op for op in ops if op.is_write] for ops in self._journal.ops.values())
        return [Writes(ops) for ops in loads if ops]

    @cached_property
    def _signs(self) -> list[Member]:
        return commit_signs(self._journal.of(Member))

    def failovers(self) -> Iterator[Failover]:
        following = [*(winner.t for winner in self._winners[2:]), math.inf]
        for old, new, until in zip(self._winners, self._winners[1:], following, strict=False):
            yield self._failover(old, new, until)

    def has_committed(self, failover: Failover) -> bool:
        """Whether the new leader was seen to commit. Only raftkv reports its first commit."""
        if self._commits:
            return failover.first_commit is not None
        signs = (sign for sign in self._signs if sign.member == failover.new)
        return failover.recovery is not None or any(sign.term == failover.term for sign in signs)

    def failed_elections(self) -> Iterator[tuple[str, float, float]]:
        """Yield the leader, start and end of each stall in which members campaigned in vain.

        A stall under a fault is left out, because a cut-off member campaigns too.
        """
        end = -math.inf
        for campaign in self._roles:
            if campaign.role not in CANDIDATES or campaign.t <= end:
                continue
            start = self._writes.silence_at(campaign.t).overdue
            end = min(self._writes.next_served(campaign.t), self._writes.end)
            leaders = [winner for winner in self._winners if winner.t <= end]
            is_disturbed = any(f.start <= end and start <= f.end for f in self._faults)
            if leaders and leaders[-1].t < start <= campaign.t < end and not is_disturbed:
                yield leaders[-1].member, start, end

    def _term(self, record: RoleChanged | FirstCommit | Member) -> tuple[int, int]:
        return epoch_at(self._journal, record.t), record.term

    def _can_stall_writes(self, fault: FaultSpan) -> bool:
        aims = fault.fault.aims
        on_api = fault.has(Trait.DISTURBS_API) or any(aim.startswith("apiserver") for aim in aims)
        return on_api or self._is_on_members(fault)

    def _is_on_members(self, fault: FaultSpan) -> bool:
        return not self._members.isdisjoint(fault.fault.aims)

    def _failover(self, old: RoleChanged, new: RoleChanged, following: float) -> Failover:
        first = bisect_left(self._roles, old.t, key=_TIME)
        roles = self._roles[first : bisect_right(self._roles, new.t, key=_TIME)]
        campaigns = [role for role in roles if role.role in CANDIDATES]
        began = _campaign_start(roles, new)
        silence, won = self._silence(old, new)
        stalled = self._writes.next_due(silence.last) if silence.last > -math.inf else math.inf
        loss = Loss(old.member, old.t, won, began - LINGER_SECONDS, stalled, len(self._members))
        cause = find_cause([fault for fault in self._faults if self._is_on_members(fault)], loss)
        onset = self._onset(old, loss, cause, silence, campaigns)
        cause = onset.cause_among(cause, loss)
        recent = [campaign for campaign in campaigns if campaign.t >= onset.start]
        noticed = min(won, recent[0].t if recent else max(onset.start, began))
        committed = self._commits.get(self._term(new))
        recovery, unserved = self._recovery(max(won, committed or won), following)
        return Failover(
            role="raft",
            start=onset.start,
            old=old.member,
            new=new.member,
            term=new.term,
            cause=cause.text if cause else next((c.reason for c in recent if c.reason), ""),
            detection=noticed - onset.start,
            election=won - noticed,
            first_commit=None if committed is None else max(0.0, committed - won),
            recovery=recovery,
            uncertainty=onset.uncertainty,
            unserved=unserved,
            dated=onset.dated(cause),
        )

    def _silence(self, old: RoleChanged, new: RoleChanged) -> tuple[Silence, float]:
        """Find the silence that an election ended, and by when the election was won."""
        silence = self._writes.silence_at(new.t)
        if self._commits or silence.overdue + MOMENT_SECONDS < new.t:
            return silence, new.t
        t = new.t - LOG_DELAY_SECONDS
        while (served := self._writes.next_served(t)) <= new.t:
            earlier = self._writes.silence_at(t)
            if earlier.last >= old.t and earlier.overdue + MOMENT_SECONDS < served:
                return earlier, math.nextafter(served, 0)
            t = math.nextafter(served, math.inf)
        return silence, new.t

    def _onset(
        self,
        old: RoleChanged,
        loss: Loss,
        cause: FaultSpan | None,
        silence: Silence,
        campaigns: Sequence[RoleChanged],
    ) -> Onset:
        last = max(old.t, silence.last)
        if cause is not None and loss.is_hit_by(cause):
            # A leader may work on under a fault, such as lost packets, before it fails.
            start = min(max(cause.start, last), loss.won)
            return backdated(start, silence, loss, self._faults, of_store_clients(self._journal))
        noticed = next((role.t for role in campaigns if role.t >= last), loss.won)
        is_api_down = any(
            silence.began_with(fault) and not self._is_on_members(fault) for fault in self._faults
        )
        if old.t <= silence.last and silence.overdue < noticed and not is_api_down:
            return Onset(last, silence.overdue - last)
        # No write shows when the leader stopped, but other components commit now and then.
        signs = (s.t for s in self._signs if s.term == old.term and s.t < noticed)
        last = min(max([last, *signs]), loss.won)
        return Onset(last, max(0.0, min(noticed, loss.won) - last))

    def _recovery(self, ready: float, following: float) -> tuple[float | None, float | None]:
        """Return how long the clients waited after `ready`: until a write, or else in vain."""
        first = self._writes.next_served(ready)
        # A load that uses the store directly recovers sooner than one that uses the API.
        waiting = [load for load in self._loads if load.silence_at(ready).overdue < first]
        ends = (load.next_served(ready) for load in waiting)
        served = max([first, *(end for end in ends if end < following)])
        # If the new leader is lost too, only another fault ends this failover before a write.
        cuts = (fault.start for fault in self._faults if ready < fault.start <= following)
        cut = next(cuts, math.inf) if served > following else math.inf
        if served < cut:
            return served - ready, None
        end = min(cut, self._writes.end)
        return None, end - ready if self._writes.next_due(ready) < end else None


def _campaign_start(roles: Sequence[RoleChanged], won: RoleChanged) -> float:
    """Find the time at which the winner of an election became a candidate."""
    began = won.t
    for role in reversed([r for r in roles if r.member == won.member and r is not won]):
        if role.role not in CANDIDATES:
            break
        began = role.t
    return began
