"""Linearizable reads without a log entry (thesis 6.4, ReadIndex).

Owns: reads that are not confirmed yet. A read records the commit index at its arrival. It is
confirmed when a majority has answered a round of heartbeats that *began after* its arrival. Rounds
are numbered by `sequence`, and responses carry the number, so a late response never confirms a
later read. Assumes: the leader calls `begin_round` before it sends the heartbeats of the round.
"""

from __future__ import annotations

from collections import deque


class Reads:
    __slots__ = (
        "_fresh",
        "_rounds",
        "_waiting",
        "failed",
        "last_id",
        "pending",
        "quickest",
        "ready",
        "sequence",
    )

    def __init__(self) -> None:
        self.sequence = 0
        self.last_id = 0
        self.pending = 0  # reads that are neither in `ready` nor in `failed`
        self._waiting: list[int] = []  # until the leader commits an entry of its own term
        self._fresh: list[tuple[int, int]] = []  # (read_id, index) without a round yet
        self._rounds: deque[tuple[int, list[tuple[int, int]]]] = deque()
        self.ready: list[tuple[int, int]] = []
        self.failed: list[int] = []
        self.quickest: list[int] = []
        """The voters whose answers confirmed the last round. Only they get the next one. A regular
        heartbeat goes to all and clears this, so one that is gone delays reads only until then."""

    def wait(self, read_id: int) -> None:
        """Queue a read until this leader's first commit: its commit index may still be too old."""
        self._waiting.append(read_id)
        self.pending += 1

    def add(self, read_id: int, commit: int) -> None:
        self._fresh.append((read_id, commit))
        self.pending += 1

    def add_confirmed(self, read_id: int, commit: int) -> None:
        """Add a read of a single-voter cluster, which needs no confirmation."""
        self.ready.append((read_id, commit))

    def take_waiting(self) -> list[int]:
        """The reads queued by `wait`, after the first commit of this term."""
        waiting, self._waiting = self._waiting, []
        self.pending -= len(waiting)
        return waiting

    @property
    def wants_round(self) -> bool:
        return bool(self._fresh)

    def begin_round(self) -> int:
        """Assign all new reads to a new round, and return its number."""
        assert self._fresh
        self.sequence += 1
        self._rounds.append((self.sequence, self._fresh))
        self._fresh = []
        return self.sequence

    def confirm(self, sequence: int) -> None:
        """Confirm the reads up to round `sequence`, which a majority has answered."""
        assert sequence <= self.sequence, "an answer to a round that was never begun"
        rounds = self._rounds
        while rounds and rounds[0][0] <= sequence:
            reads = rounds.popleft()[1]
            self.pending -= len(reads)
            self.ready.extend(reads)
        assert self.pending >= 0

    @property
    def unconfirmed(self) -> bool:
        return bool(self._rounds)

    def fail_all(self) -> None:
        """Fail all unconfirmed reads after losing leadership. Confirmed reads remain valid."""
        self.failed.extend(self._waiting)
        for _, reads in self._rounds:
            self.failed.extend(read_id for read_id, _ in reads)
        self.failed.extend(read_id for read_id, _ in self._fresh)
        self._waiting.clear()
        self._rounds.clear()
        self._fresh.clear()
        self.quickest = []
        self.pending = 0
