"""Collects the updates of a Lease in commit order, as input for `leases.py`. Pure.

The audit log has each update with its author and the API server's times. Our watch adds what the
log lacks, such as an administrator's edit or a write whose server died before it answered.

A user's own audit policy may log no bodies, and journals of version 1.5 have none. The writes then
get their holders from the changes that the watch saw.
"""

from __future__ import annotations

import contextlib
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Final

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.lab.journal import Journal, LeaseHeld
from k8slite.lab.journal.work_records import LeaseUpdated, PodWrite

WATCH_SECONDS: Final = 2.0
"""How much later than a write the watch usually shows it, at most."""
STAMP_SECONDS_MAX: Final = 1e8
"""A `renewTime` that is further from the present than this is no real time."""


def update_of(lease: Obj, t: float, origin: float = 0.0) -> LeaseUpdated:
    """Describe a version of a Lease. `origin` is the wall clock time from which `t` counts."""
    spec = lease.get("spec") or {}
    stamp = None
    with contextlib.suppress(KeyError, TypeError, ValueError):
        claimed = meta.parse_time(spec["renewTime"]) - origin
        stamp = claimed if abs(claimed - t) < STAMP_SECONDS_MAX else None
    return LeaseUpdated(
        t=t,
        end=t,
        lease=meta.key(lease),
        holder=spec.get("holderIdentity") or "",
        duration=spec.get("leaseDurationSeconds") or 0.0,
        revision=int(meta.resource_version(lease) or 0),
        stamp=stamp,
    )


def updates_of(journal: Journal, lease: str, duration: float = 0.0) -> list[LeaseUpdated]:
    """List a Lease's updates. `duration` applies where the records do not have it."""
    updates = [update for update in journal.of(LeaseUpdated) if update.lease == lease]
    audited = [update for update in updates if update.pod]
    watched = sorted((u for u in updates if not u.pod), key=lambda update: update.revision)
    if audited:
        return _merged(audited, watched)
    changes = [held for held in journal.of(LeaseHeld) if held.lease == lease]
    writes = [write for write in journal.of(PodWrite) if write.renews(lease)]
    if not writes:
        return watched or list(_without_renewals(changes, duration))
    watched = watched or [LeaseUpdated(h.t, h.t, lease, h.holder, duration) for h in changes]
    return sorted(_with_holders(writes, watched, duration), key=lambda update: update.t)


def _merged(audited: Sequence[LeaseUpdated], watched: Sequence[LeaseUpdated]) -> list[LeaseUpdated]:
    revisions = {update.revision for update in audited}
    added = []
    for update in watched:
        if update.revision not in revisions:
            # The watch may lag, but the update was committed before any later revision.
            t = min([update.t, *(later.t for later in audited if later.revision > update.revision)])
            added.append(update._replace(t=t, end=t))
    return sorted([*added, *audited], key=lambda update: update.t)


def _without_renewals(changes: Sequence[LeaseHeld], duration: float) -> Iterator[LeaseUpdated]:
    """Rebuild updates from changes of holder, which also say when each term was last renewed."""
    holder = ""
    for held in changes:
        if holder:
            t = held.t - held.silence
            stamp = held.t + held.early - duration
            yield LeaseUpdated(t, t, held.lease, holder, duration, stamp=stamp)
        holder = held.holder
        yield LeaseUpdated(held.t, held.t, held.lease, holder, duration)
        yield LeaseUpdated(held.t, held.t, held.lease, holder)  # it lasts until its last renewal


def _with_holders(
    writes: Sequence[PodWrite], watched: Sequence[LeaseUpdated], duration: float
) -> Iterator[LeaseUpdated]:
    """Give each write the holder of the last change, and keep the changes that no write made."""
    made: dict[int, LeaseUpdated] = {}
    before: dict[int, LeaseUpdated] = {}
    first = 0
    for _, same in groupby(watched, key=lambda update: update.holder):
        change = next(same)
        stop = bisect_right(writes, change.t, key=lambda write: write.t)
        position = _author(change, writes, range(first, stop))
        if position is None:
            before[stop] = change
            yield change
        else:
            made[position] = change
            first = position + 1
    holder = ""
    for position, write in enumerate(writes):
        if latest := made.get(position) or before.get(position):
            holder = latest.holder
            duration = latest.duration if holder else duration
        written = holder if position in made else holder or write.pod
        yield LeaseUpdated(write.t, write.end, write.name, written, duration, pod=write.pod)


def _author(change: LeaseUpdated, writes: Sequence[PodWrite], positions: range) -> int | None:
    """Find the write that made a change. A pod's first write acquires, and its last releases."""
    recent = [n for n in positions if change.t < writes[n].end + WATCH_SECONDS]
    if change.holder:
        likely = [n for n in positions if n and writes[n - 1].pod != writes[n].pod]
    else:
        likely = [n for n in recent if n + 1 == len(writes) or writes[n + 1].pod != writes[n].pod]
    return max(likely or recent, default=None)
