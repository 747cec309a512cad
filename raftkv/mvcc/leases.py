"""Leases: the replicated table, and their expiry on the leader.

`LeaseTable` is part of the state machine. It contains each lease's granted TTL, its keys, and the
remaining TTL at the last checkpoint. It changes only by log entries and does not depend on time.

`Lessor` exists on every member but is active only on the leader. It converts TTLs to deadlines on a
monotonic clock, which the caller passes in. It never ends a lease itself: it *proposes*
`lease_revoke`. Proposals of a deposed leader are never committed.

A new leader gives each lease its full TTL (or the remaining TTL of the last checkpoint) plus an
election timeout. So after a leader change, leases may live too long, but never too short.
"""

from __future__ import annotations

import heapq
import math
from collections.abc import Iterator
from typing import Final

from raftkv.base.kv import thresholds
from raftkv.base.kv.commands import Command
from raftkv.errors import LeaderChanged, LeaseNotFound

CHECKPOINT_SECONDS: Final = thresholds.Thresholds().checkpoint_seconds
SLACK: Final = 1_024
"""The heap entries of revoked leases are dropped when they outnumber the others by this many."""


class Lease:
    """A granted lease, with TTLs in whole seconds.

    `remaining` is the TTL at the last checkpoint, or 0 if there was none. `keys` are in the order
    of their attachment, and `attachments` counts how many this object has ever got.
    """

    __slots__ = ("__weakref__", "attachments", "id", "keys", "remaining", "ttl")

    def __init__(self, lease_id: int, ttl: int, remaining: int = 0) -> None:
        self.id = lease_id
        self.ttl = ttl
        self.remaining = remaining
        self.keys: dict[bytes, None] = {}
        self.attachments = 0


class LeaseTable:
    """All leases by id, in the order in which they were granted."""

    __slots__ = ("_leases",)

    def __init__(self) -> None:
        self._leases: dict[int, Lease] = {}

    def __contains__(self, lease_id: int) -> bool:
        return lease_id in self._leases

    def __iter__(self) -> Iterator[Lease]:
        return iter(self._leases.values())

    def __len__(self) -> int:
        return len(self._leases)

    def get(self, lease_id: int) -> Lease:
        """The lease with this id. Raises LeaseNotFound."""
        lease = self._leases.get(lease_id)
        if lease is None:
            raise LeaseNotFound
        return lease

    def add(self, lease: Lease) -> None:
        assert lease.id not in self._leases
        self._leases[lease.id] = lease

    def remove(self, lease_id: int) -> None:
        assert not self._leases[lease_id].keys, "a lease goes after its keys"
        del self._leases[lease_id]

    def attach(self, key: bytes, lease_id: int) -> None:
        lease = self._leases[lease_id]
        lease.keys[key] = None
        lease.attachments += 1

    def detach(self, key: bytes, lease_id: int) -> None:
        del self._leases[lease_id].keys[key]


class Lessor:
    """Deadlines of the leases in a table. All times are in seconds of one monotonic clock.

    Each heap has one entry per lease, whose time may be too early: a renewal changes only the
    deadline. Such an entry is put back when it is popped.
    """

    def __init__(self, table: LeaseTable) -> None:
        self._table = table
        self._leading = False
        self._deadlines: dict[int, float] = {}
        self._renewed: dict[int, float] = {}
        self._expiries: list[tuple[float, int]] = []
        self._checkpoints: list[tuple[float, int]] = []
        self._revoking: dict[int, None] = {}
        self._expired_until = -math.inf  # Leases with earlier deadlines await their revocation.

    def replace_table(self, table: LeaseTable) -> None:
        """Use the table of a snapshot that was installed. This happens only on followers."""
        assert not self._leading
        self._table = table

    # --- roles ----------------------------------------------------------------------------------

    @property
    def is_leading(self) -> bool:
        return self._leading

    def promote(self, now: float, extension: float = 0.0) -> None:
        """Become leader: restart every lease at `now`, plus `extension` (an election timeout)."""
        self.demote()
        self._leading = True
        for lease in self._table:
            self._begin(lease.id, now, (lease.remaining or lease.ttl) + extension, lease.ttl)

    def demote(self) -> None:
        """Stop being leader: forget all deadlines."""
        self._leading = False
        self._deadlines = {}
        self._renewed = {}
        self._expiries = []
        self._checkpoints = []
        self._revoking = {}
        self._expired_until = -math.inf

    def _begin(self, lease_id: int, now: float, seconds: float, ttl: int) -> None:
        self._renewed[lease_id] = now
        self._deadlines[lease_id] = now + seconds
        heapq.heappush(self._expiries, (now + seconds, lease_id))
        interval = thresholds.current.checkpoint_seconds
        # An inherited lease may have little time left, but a renewal restores its whole TTL.
        if max(seconds, ttl) > interval:
            heapq.heappush(self._checkpoints, (now + interval, lease_id))

    # --- commands from the log ------------------------------------------------------------------

    def applied(self, command: Command, now: float) -> None:
        """Update the deadlines. Call this on every member after each successful lease command."""
        if not self._leading:
            return
        if command[0] == "lease_grant":
            _, lease_id, ttl = command
            self._begin(lease_id, now, ttl, ttl)
        elif command[0] == "lease_revoke":
            _, lease_id = command
            self._deadlines.pop(lease_id, None)
            self._renewed.pop(lease_id, None)
            self._revoking.pop(lease_id, None)
            if max(len(self._expiries), len(self._checkpoints)) > 2 * len(self._deadlines) + SLACK:
                self._expiries = self._without_revoked(self._expiries)
                self._checkpoints = self._without_revoked(self._checkpoints)

    def _without_revoked(self, heap: list[tuple[float, int]]) -> list[tuple[float, int]]:
        """Rebuild a heap with the earliest entry of each lease that still exists."""
        earliest: dict[int, float] = {}
        for time, lease_id in heap:
            if lease_id in self._deadlines and time < earliest.get(lease_id, math.inf):
                earliest[lease_id] = time
        kept = [(time, lease_id) for lease_id, time in earliest.items()]
        heapq.heapify(kept)
        return kept

    # --- requests of clients --------------------------------------------------------------------

    def renew(self, lease_id: int, now: float) -> int:
        """Renew a lease and return its TTL.

        Raises LeaseNotFound if it does not exist or is being revoked, as a renewal must only
        succeed if the lease survives. Raises LeaderChanged if this member has lost leadership; only
        the new leader can answer then. If `must_clear` is true, or a checkpoint is proposed but not
        yet applied, the caller must commit `["lease_checkpoint", id, 0]` before it answers.
        Otherwise a new leader would use the old checkpoint and end the lease too early.
        """
        if not self._leading:
            raise LeaderChanged
        lease = self._table.get(lease_id)
        if lease_id not in self._deadlines or lease_id in self._revoking:
            raise LeaseNotFound
        if self._deadlines[lease_id] < self._expired_until:
            raise LeaseNotFound
        # Never shorten it (it may contain an extension): the heap entry would come too late.
        self._deadlines[lease_id] = max(self._deadlines[lease_id], now + lease.ttl)
        self._renewed[lease_id] = now
        return lease.ttl

    def must_clear(self, lease_id: int) -> bool:
        return self._table.get(lease_id).remaining != 0

    def remaining(self, lease_id: int, now: float) -> int:
        """Seconds left, rounded up, at least 0. Raises LeaseNotFound."""
        lease = self._table.get(lease_id)
        deadline = self._deadlines.get(lease_id)
        if deadline is None:
            return lease.remaining or lease.ttl
        return max(0, math.ceil(deadline - now))

    # --- proposals ------------------------------------------------------------------------------

    @property
    def is_revoking(self) -> bool:
        """Whether some leases that `due` has returned are not revoked yet."""
        return bool(self._revoking)

    @property
    def revoking(self) -> int:
        """The number of those leases."""
        return len(self._revoking)

    def due(self, now: float, budget: float = math.inf) -> list[int]:
        """Return the expired leases, sorted. Each is returned once, unless its revocation fails.

        It stops when the leases and their keys together reach `budget`. The other expired leases
        are left for the next call, and can no longer be renewed.
        """
        found = []
        self._expired_until = now
        while budget > 0 and self._expiries and self._expiries[0][0] <= now:
            _, lease_id = heapq.heappop(self._expiries)
            deadline = self._deadlines.get(lease_id)
            if deadline is None or lease_id in self._revoking:
                continue
            if deadline > now:
                heapq.heappush(self._expiries, (deadline, lease_id))
                continue
            self._revoking[lease_id] = None
            found.append(lease_id)
            budget -= 1 + len(self._table.get(lease_id).keys)
        return sorted(found)

    def revoke_failed(self, lease_id: int, now: float) -> None:
        """The proposal to revoke failed: `due` will return the lease again."""
        if lease_id in self._revoking:
            del self._revoking[lease_id]
            self._deadlines[lease_id] = now
            heapq.heappush(self._expiries, (now, lease_id))

    def checkpoints(self, now: float) -> list[tuple[int, int]]:
        """Return a batch of (id, remaining seconds) to propose as `lease_checkpoint`.

        Checkpoints keep long leases from restarting with their full TTL at every leader change.
        """
        found: list[tuple[int, int]] = []
        batch = thresholds.current.entry_commands
        interval = thresholds.current.checkpoint_seconds
        while len(found) < batch and self._checkpoints and self._checkpoints[0][0] <= now:
            _, lease_id = heapq.heappop(self._checkpoints)
            deadline = self._deadlines.get(lease_id)
            if deadline is None:
                continue
            since = self._renewed[lease_id]
            if now < since + interval:
                heapq.heappush(self._checkpoints, (since + interval, lease_id))
                continue
            left = math.ceil(deadline - now)
            if left > 0 and lease_id not in self._revoking:
                found.append((lease_id, left))
                heapq.heappush(self._checkpoints, (now + interval, lease_id))
        return sorted(found)
