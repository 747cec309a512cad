"""Work queues: which key a controller handles next, and when.

`DirtyQueue`, `DelayedKeys` and `RateLimiter` are pure; `WorkQueue` makes them usable from tasks. As
in client-go, a key that is added several times before a worker takes it is handled once, keys are
handled in order, and no two workers handle the same key at once. A key that is added while it is
being handled is handled again. Keys are any hashable values; the queue holds no events, so the
number of distinct keys limits it.
"""

from __future__ import annotations

import heapq
from collections import OrderedDict, deque
from collections.abc import Hashable
from typing import Generic, Protocol, TypeVar

import trio

K = TypeVar("K", bound=Hashable)
BACKOFF_SECONDS_MIN = 0.005
BACKOFF_SECONDS_MAX = 30.0
DELAY_SECONDS_MIN = 0.001
"""Smaller delays could be lost in floating-point rounding, so that the clock does not advance."""


class DirtyQueue(Generic[K]):
    """Keys in order, with two sets: `dirty` (to be handled) and `processing` (being handled)."""

    def __init__(self) -> None:
        self._order: deque[K] = deque()
        self._dirty: set[K] = set()
        self._processing: set[K] = set()

    def __len__(self) -> int:
        return len(self._order)

    @property
    def idle(self) -> bool:
        return not self._dirty and not self._processing

    def is_dirty(self, key: K) -> bool:
        return key in self._dirty

    def in_hand(self, key: K) -> bool:
        return key in self._processing

    def add(self, key: K) -> bool:
        """Add a key; True if a worker can take it now."""
        if key in self._dirty:
            return False
        self._dirty.add(key)
        if key in self._processing:
            return False
        self._order.append(key)
        return True

    def get(self) -> K:
        """Return the next key. Raises IndexError when there is none."""
        key = self._order.popleft()
        assert key not in self._processing
        self._dirty.remove(key)
        self._processing.add(key)
        return key

    def done(self, key: K) -> bool:
        """Mark a key as processed, and return whether it must be processed again."""
        self._processing.remove(key)
        if key not in self._dirty:
            return False
        self._order.append(key)
        return True


class DelayedKeys(Generic[K]):
    """Keys to be added later. If a key has several times, the earliest counts."""

    def __init__(self) -> None:
        self._heap: list[tuple[float, int, K]] = []
        self._due: dict[K, float] = {}
        self._sequence = 0

    def add(self, key: K, due: float) -> None:
        if due >= self._due.get(key, float("inf")):
            return
        self._due[key] = due
        self._sequence += 1
        heapq.heappush(self._heap, (due, self._sequence, key))

    def next_due(self) -> float:
        """Return when the next key is due, or infinity if there is none."""
        while self._heap and self._due.get(self._heap[0][2]) != self._heap[0][0]:
            heapq.heappop(self._heap)  # superseded by an earlier time, or already handed out
        return self._heap[0][0] if self._heap else float("inf")

    def take_due(self, now: float) -> list[K]:
        keys = []
        while self.next_due() <= now:
            _, _, key = heapq.heappop(self._heap)
            del self._due[key]
            keys.append(key)
        return keys


class RateLimiter(Generic[K]):
    """Per-key exponential backoff: the delay in seconds doubles with each failure."""

    def __init__(
        self,
        seconds_min: float = BACKOFF_SECONDS_MIN,
        seconds_max: float = BACKOFF_SECONDS_MAX,
    ) -> None:
        self._seconds_min = seconds_min
        self._seconds_max = seconds_max
        self._failures: dict[K, int] = {}

    def when(self, key: K) -> float:
        """Count a failure, and return the seconds to wait before the next attempt."""
        failures = self._failures.get(key, 0)
        self._failures[key] = failures + 1
        return min(self._seconds_min * 2.0 ** min(failures, 40), self._seconds_max)

    def failures(self, key: K) -> int:
        return self._failures.get(key, 0)

    def forget(self, key: K) -> None:
        self._failures.pop(key, None)


class Observer(Protocol):
    """Receives the events of a queue, for metrics. Times are in seconds."""

    def added(self) -> None: ...

    def taken(self, waited: float) -> None: ...

    def done(self, worked: float) -> None: ...

    def retried(self) -> None: ...


class WorkQueue(Generic[K]):
    """The queue of a controller: event handlers add keys, workers take them.

    `spacing_seconds` is the least time between two passes for one key, so that a burst of events
    causes few passes. The first event is never delayed.
    """

    def __init__(
        self, limiter: RateLimiter[K] | None = None, *, spacing_seconds: float = 0.0
    ) -> None:
        self._spacing = spacing_seconds
        self._free_at: OrderedDict[K, float] = OrderedDict()
        """When each key may be handled again, earliest first."""
        self._queue: DirtyQueue[K] = DirtyQueue()
        self._delayed: DelayedKeys[K] = DelayedKeys()
        self._limiter = limiter or RateLimiter()
        self._waiting = trio.lowlevel.ParkingLot()
        self._observer: Observer | None = None
        self._since: dict[K, float] = {}
        """When keys were added, and when workers took them; only used with an observer."""

    def observe(self, observer: Observer) -> None:
        """Report all further activity to the observer."""
        self._observer = observer

    def longest_in_hand(self) -> tuple[float, float]:
        """Return the total and the longest processing time of in-flight keys, in seconds."""
        now = trio.current_time()
        ages = [now - at for key, at in self._since.items() if self._queue.in_hand(key)]
        return sum(ages), max(ages, default=0.0)

    def __len__(self) -> int:
        return len(self._queue)

    @property
    def idle(self) -> bool:
        """Whether nothing is waiting or being handled. Delayed keys do not count."""
        return self._queue.idle

    def add(self, key: K) -> None:
        """Add a key, unless it is already waiting."""
        free_at = self._free_at.get(key, 0.0)
        if free_at > trio.current_time():
            self._add_at(key, free_at)
        elif self._add_now(key):
            self._waiting.unpark()

    def _add_now(self, key: K) -> bool:
        if self._observer is not None and not self._queue.is_dirty(key):
            self._observer.added()
        ready = self._queue.add(key)
        if ready and self._observer is not None:
            self._since[key] = trio.current_time()
        return ready

    def add_after(self, key: K, seconds: float) -> None:
        """Add a key after a delay in seconds, or immediately if the delay is not positive."""
        if seconds <= 0:
            self.add(key)
        else:
            self._add_at(key, trio.current_time() + max(seconds, DELAY_SECONDS_MIN))

    def _add_at(self, key: K, due: float) -> None:
        earlier = due < self._delayed.next_due()
        self._delayed.add(key, due)
        if earlier:
            self._waiting.unpark()  # one waiting task wakes up and waits for the new time

    def add_rate_limited(self, key: K) -> None:
        """Add a key after its back-off, because handling it failed."""
        if self._observer is not None:
            self._observer.retried()
        self.add_after(key, self._limiter.when(key))

    def failures(self, key: K) -> int:
        """Return how often handling the key has failed since the last `forget`."""
        return self._limiter.failures(key)

    def forget(self, key: K) -> None:
        """Reset a key's backoff after it has been processed successfully."""
        self._limiter.forget(key)

    async def get(self) -> K:
        """Wait for the next key. No other worker gets it until `done` is called."""
        await trio.lowlevel.checkpoint()
        while True:
            for key in self._delayed.take_due(trio.current_time()):
                self._add_now(key)
            if len(self._queue):
                if len(self._queue) > 1 or self._delayed.next_due() < float("inf"):
                    self._waiting.unpark()  # another task must wait for the remaining keys
                key = self._queue.get()
                self._note_handed_out(key)
                if self._observer is not None:
                    now = trio.current_time()
                    self._observer.taken(now - self._since.get(key, now))
                    self._since[key] = now
                return key
            with trio.CancelScope(deadline=self._delayed.next_due()):
                await self._waiting.park()

    def _note_handed_out(self, key: K) -> None:
        if not self._spacing:
            return
        now = trio.current_time()
        while self._free_at and next(iter(self._free_at.values())) <= now:
            self._free_at.popitem(last=False)
        self._free_at[key] = now + self._spacing
        self._free_at.move_to_end(key)

    def done(self, key: K) -> None:
        """Mark a key as processed. If it was added again in the meantime, it is requeued."""
        if self._observer is not None:
            now = trio.current_time()
            self._observer.done(now - self._since.pop(key, now))
        if self._queue.done(key):
            if self._observer is not None:
                self._since[key] = trio.current_time()
            self._waiting.unpark()
