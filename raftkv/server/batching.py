"""Decides when to propose the waiting requests as one log entry, and to announce commits. Pure.

An entry costs about the same with one command as with a hundred: a turn of every member, two or
three syncs, a message in each direction. Proposing at once would produce small entries under load,
because the clients answered first also send their next requests first. Therefore:

- while an entry is uncommitted, requests gather for at most `FLIGHT_SECONDS` (on a slow network
  several entries are then in flight);
- otherwise, if more clients were active recently, wait for most of them, at most `IDLE_SECONDS`.

A single client never waits, as only one request is expected. These times weigh CPU cost against
latency. Nothing fails when they pass, so they need not grow with the round trip.

While the leader has to wait for a CPU, both limits are longer. The clients are then late as
well, and the time in which it gathers is not lost: they get the CPU instead.
"""

from __future__ import annotations

from math import inf

__all__ = ["Batching", "CommitNotifier"]

FLIGHT_SECONDS = 0.005
IDLE_SECONDS = 0.002
CONTENTION_WEIGHT = 6
"""How much longer a starved leader gathers: four times as long if it waits half of the time."""
SHARE = 0.8
"""Share of the recently active clients to wait for."""
ENOUGH = 1024
NEWS_SECONDS = 0.001
STEADY_SECONDS = 0.005


class Batching:
    __slots__ = ("_expected", "_since", "deadline")

    def __init__(self) -> None:
        self._expected = 1.0
        self._since: float | None = None  # arrival of the oldest waiting request
        self.deadline = 0.0
        """When to propose at the latest. Valid after `enough` has returned False."""

    def enough(self, waiting: int, in_flight: bool, now: float, contention: float = 0.0) -> bool:
        """Whether to propose now. `contention` is the fraction of time spent waiting for a CPU."""
        if waiting >= ENOUGH or (not in_flight and waiting >= SHARE * self._expected):
            return True
        if self._since is None:
            self._since = now
        seconds = FLIGHT_SECONDS if in_flight else IDLE_SECONDS
        self.deadline = self._since + seconds * (1 + CONTENTION_WEIGHT * contention)
        return now >= self.deadline

    def wanted(self, in_flight: bool) -> int:
        """The number of waiting proposals at which `enough` is worth calling again."""
        return ENOUGH if in_flight else int(SHARE * self._expected) + 1

    def proposed(self, count: int) -> None:
        """Update the expected batch size, which rises at once and falls slowly."""
        self._since = None
        self._expected = max(float(count), (self._expected + count) / 2)


class CommitNotifier:
    """Decides when to send followers a commit index that no new entry has carried.

    A message for each commit would cost them a third of their time. After a single write it is sent
    within `NEWS_SECONDS`. While writes follow each other, the next one is awaited for longer.
    """

    __slots__ = ("_patience", "_since", "deadline")

    def __init__(self) -> None:
        self._patience = NEWS_SECONDS
        self._since = -inf
        self.deadline = inf

    def due(self, now: float) -> bool:
        """Whether to send the commit index now. Call it only while followers lack it."""
        if self.deadline == inf:
            self._since, self.deadline = now, now + self._patience
        elif now >= self.deadline:
            self.deadline = inf
            return True
        return False

    def proposed(self, now: float) -> None:
        self._patience = STEADY_SECONDS if now - self._since < STEADY_SECONDS else NEWS_SECONDS
        self.deadline = inf
