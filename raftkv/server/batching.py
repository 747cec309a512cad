"""Decides when to propose the waiting requests as one log entry, and to announce commits. Pure.

An entry costs about the same with one command as with a hundred: a turn of every member, two or
three syncs, a message in each direction. Proposing at once would produce small entries under load,
because the clients answered first also send their next requests first. Therefore:

- while an entry is uncommitted, requests gather for at most `FLIGHT_SECONDS` (on a slow network
  several entries are then in flight);
- otherwise, if more clients were active recently, wait for most of them, at most `IDLE_SECONDS`.

A single client never waits, as only one request is expected. These times weigh CPU cost against
latency. Nothing fails when they pass, so they need not grow with the round trip.

Between sites an entry is nearly always in flight, so every request would pay that delay, even with
no other to wait for. Therefore nothing gathers while commits are slow and the load is light.

While the leader has to wait for a CPU, both limits are longer. The clients are then late as
well, and the time in which it gathers is not lost: they get the CPU instead.
"""

from __future__ import annotations

from collections import deque
from math import exp, inf

FLIGHT_SECONDS = 0.005
IDLE_SECONDS = 0.002
CONTENTION_WEIGHT = 6
"""How much longer a starved leader gathers: four times as long if it waits half of the time."""
SHARE = 0.8
"""Share of the recently active clients to wait for."""
ENOUGH = 1024
LIGHT_PER_SECOND = 600.0
"""Below this rate of requests, the members can afford an entry for each."""
LIGHT_CONTENTION = 0.25
RATE_SECONDS = 0.1
"""The time over which the rate of requests is averaged."""
SLOW_SECONDS = 0.002
"""Commits count as slow if the fastest of the last `COMMIT_SAMPLES` has taken longer."""
COMMIT_SAMPLES = 16
NEWS_SECONDS = 0.001
STEADY_SECONDS = 0.002


class Traffic:
    """Measures the rate of a leader's requests, and how long their commits take."""

    __slots__ = ("_commit_seconds", "_rate", "_rate_at", "_timed")

    def __init__(self) -> None:
        self._rate = 0.0
        self._rate_at = -inf
        self._timed: tuple[int, float] | None = None  # an entry's index, and when it was proposed
        self._commit_seconds: deque[float] = deque(maxlen=COMMIT_SAMPLES)

    def proposed(self, count: int, index: int, now: float) -> None:
        """Record `count` requests, which end at this index of the log."""
        self._rate = self._rate_with(count, now)
        self._rate_at = now
        self._timed = self._timed or (index, now)

    def committed(self, index: int, now: float) -> None:
        if self._timed is not None and index >= self._timed[0]:
            self._commit_seconds.append(now - self._timed[1])
            self._timed = None

    def is_light(self, waiting: int, now: float, contention: float = 0.0) -> bool:
        """Whether the members have the CPU time to handle each request on its own."""
        return contention < LIGHT_CONTENTION and self._rate_with(waiting, now) < LIGHT_PER_SECOND

    def is_light_and_slow(self, waiting: int, now: float, contention: float = 0.0) -> bool:
        """Whether gathering would add latency, and save no CPU time that anybody needs."""
        if not self.is_light(waiting, now, contention):
            return False
        return min(self._commit_seconds, default=0.0) > SLOW_SECONDS

    def _rate_with(self, count: int, now: float) -> float:
        return self._rate * exp((self._rate_at - now) / RATE_SECONDS) + count / RATE_SECONDS


class Batching:
    __slots__ = ("_expected", "_since", "deadline", "traffic")

    def __init__(self) -> None:
        self.traffic = Traffic()
        self._expected = 1.0
        self._since: float | None = None  # arrival of the oldest waiting request
        self.deadline = 0.0
        """When to propose at the latest. Valid after `enough` has returned False."""

    def enough(self, waiting: int, in_flight: bool, now: float, contention: float = 0.0) -> bool:
        """Whether to propose now. `contention` is the fraction of time spent waiting for a CPU."""
        if waiting >= ENOUGH or (not in_flight and waiting >= SHARE * self._expected):
            return True
        if self.traffic.is_light_and_slow(waiting, now, contention):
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
        """Update the expected batch size, which rises at once and falls slowly.

        If nobody joined a request, the others have gone, and must not delay the next ones too.
        """
        self._since = None
        self._expected = 1.0 if count == 1 else max(float(count), (self._expected + count) / 2)


class CommitNotifier:
    """Decides when to send followers a commit index that no new entry has carried.

    A message for each commit would cost them a third of their time. After a single write it is sent
    within `NEWS_SECONDS`. While writes follow each other, the next one is awaited for longer. Under
    a light load it is sent at once, because the followers' watches wait for it.
    """

    __slots__ = ("_patience", "_since", "deadline")

    def __init__(self) -> None:
        self._patience = NEWS_SECONDS
        self._since = -inf
        self.deadline = inf

    def due(self, now: float, *, is_light: bool = False) -> bool:
        """Whether to send the commit index now. Call it only while followers lack it."""
        if self.deadline == inf and not is_light:
            self._since, self.deadline = now, now + self._patience
        elif is_light or now >= self.deadline:
            self.deadline = inf
            return True
        return False

    def proposed(self, now: float) -> None:
        self._patience = STEADY_SECONDS if now - self._since < STEADY_SECONDS else NEWS_SECONDS
        self.deadline = inf
