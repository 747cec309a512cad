"""Separates the history that a forced quorum has discarded from the history that lives on. Pure.

The checks of consistency then judge only what lives on. They still fail if a write that the
survivor had is lost, or if a discarded write is seen again.
"""

from __future__ import annotations

import math
from bisect import bisect_right
from collections.abc import Sequence
from typing import NamedTuple

from k8slite.lab.journal import Journal, Listing, Op, RoleChanged, WatchEvent
from k8slite.lab.journal.cluster_records import QuorumForced


def epoch_at(journal: Journal, t: float) -> int:
    """Count the quorums that were forced before a time. Terms are unique only within an epoch."""
    return bisect_right(journal.of(QuorumForced), t, key=lambda forced: forced.t)


def is_discarded(journal: Journal, revision: int) -> bool:
    return any(forced.has_lost(revision) for forced in journal.of(QuorumForced))


class History(NamedTuple):
    """What the clients of one load saw, and the acknowledged writes that were taken out of it."""

    ops: Sequence[Op]
    events: Sequence[WatchEvent]
    listings: Sequence[Listing]
    lost: Sequence[Op] = ()


def surviving_history(journal: Journal, load: str) -> History:
    history = History(
        journal.ops.get(load, ()),
        [event for event in journal.of(WatchEvent) if event.load == load],
        [listing for listing in journal.of(Listing) if listing.load == load],
    )
    for forced in journal.of(QuorumForced):
        history = _cut(history, forced, _left_behind_at(journal, forced))
    return history


def _left_behind_at(journal: Journal, forced: QuorumForced) -> float:
    """Find when a leader was elected from which the survivor has no entry; infinity if never.

    The end of the survivor's log may be entries that were never committed. That leader then gave
    their revisions to other writes, which are lost although their revisions seem to have survived.
    """
    if not forced.last_term:  # only committed entries were kept
        return math.inf
    epoch = epoch_at(journal, forced.t) - 1
    elections = (
        change.t
        for change in journal.of(RoleChanged)
        if change.role == "leader" and change.term > forced.last_term
        if epoch_at(journal, change.t) == epoch
    )
    return min(elections, default=math.inf)


def _cut(history: History, forced: QuorumForced, left_behind: float) -> History:
    def is_doubtful(revision: int, t: float) -> bool:
        return t > left_behind and 0 < revision <= forced.last_revision

    earlier = [op for op in history.ops if op.sent < forced.t]
    later = [op for op in history.ops if op.sent >= forced.t]
    still_seen = {op.value for op in later if op.kind == "get" and op.outcome == "ok"}
    still_seen.update(
        item[1] for seen in history.listings if seen.t >= forced.t for item in seen.items
    )
    lost = [
        op
        for op in earlier
        if op.acknowledged
        if forced.has_lost(op.revision)
        or (is_doubtful(op.revision, op.end) and op.value not in still_seen)
    ]
    diverged = min((op.sent for op in lost), default=math.inf)
    kept = []
    for op in earlier:
        if forced.has_lost(op.revision) or (op.rejected and op.end >= diverged):
            continue  # A rejection may have been due to a write that is now lost.
        if not is_doubtful(op.revision, op.end):
            kept.append(op)
        elif op.is_write:
            kept.append(op._replace(outcome="unknown", revision=0))
    events = [
        event
        for event in history.events
        if not (forced.has_lost(event.revision) or is_doubtful(event.revision, event.t))
    ]
    listings = [
        listing._replace(items=[item for item in listing.items if not forced.has_lost(item[2])])
        if listing.t < forced.t
        else listing
        for listing in history.listings
    ]
    return History([*kept, *later], events, listings, [*history.lost, *lost])
