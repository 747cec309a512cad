"""One priority level: its seats, and fair queuing of its flows.

Owns the number of running requests, and a bounded queue for each flow. Free seats go to the flows
in turn. So a flow with a single request waits for one request of each other flow, and not for all
requests of a busy one.
"""

from __future__ import annotations

from collections import deque

import trio

from k8slite.api.status import ApiError, too_many_requests

WAIT_SECONDS = 15.0
FLOWS_MAX = 1_024
TOO_MANY = "Too many requests, please try again later."


class Level:
    """A priority level, which shares its seats fairly between flows.

    `seats` is None if unlimited. `waiting_max` is each flow's queue length, and 0 rejects requests
    instead of queuing them.
    """

    def __init__(self, name: str, seats: int | None, waiting_max: int) -> None:
        self.name = name
        self.seats = seats
        self.waiting_max = waiting_max
        self.at_work = 0
        self.waiting = 0
        self.dispatched = 0
        self.refused = 0
        self._lines: dict[tuple[str, str], deque[tuple[trio.Event, int]]] = {}

    @property
    def flows(self) -> int:
        """The number of flows that have requests waiting."""
        return len(self._lines)

    def try_enter(self, width: int) -> bool:
        """Take `width` seats if they are free and no request is waiting."""
        if self.seats is None or (not self.waiting and self._has_room(width)):
            self.at_work += width
            self.dispatched += 1
            return True
        return False

    def _has_room(self, width: int) -> bool:
        """Return whether `width` more seats are free.

        A request always fits if no other is running.
        """
        assert self.seats is not None
        return not self.at_work or self.at_work + width <= self.seats

    def is_full(self, flow: tuple[str, str]) -> bool:
        """Return whether a request of this flow cannot wait for seats."""
        line = self._lines.get(flow, ())
        return len(line) >= self.waiting_max or (not line and len(self._lines) >= FLOWS_MAX)

    async def enter(self, flow: tuple[str, str], width: int) -> None:
        """Wait for seats. Raises ApiError 429 if the queue is full or the wait takes too long."""
        if self.is_full(flow):
            raise self._refusal()
        line = self._lines.setdefault(flow, deque())
        place = (trio.Event(), width)
        line.append(place)
        self.waiting += 1
        turn = place[0]
        try:
            with trio.move_on_after(WAIT_SECONDS):
                await turn.wait()
        except BaseException:
            if turn.is_set():
                self.leave(width)
            else:
                self._give_up(flow, place)
            raise
        if not turn.is_set():
            self._give_up(flow, place)
            raise self._refusal()
        self.dispatched += 1

    def leave(self, width: int) -> None:
        """Release seats and admit waiting requests."""
        self.at_work -= width
        while self._lines:
            flow = next(iter(self._lines))
            line = self._lines[flow]
            turn, next_width = line[0]
            if not (self.seats is None or self._has_room(next_width)):
                return
            line.popleft()
            del self._lines[flow]
            if line:
                self._lines[flow] = line  # move the flow to the end
            self.waiting -= 1
            self.at_work += next_width
            turn.set()

    def _give_up(self, flow: tuple[str, str], place: tuple[trio.Event, int]) -> None:
        line = self._lines[flow]
        line.remove(place)
        self.waiting -= 1
        if not line:
            del self._lines[flow]

    def _refusal(self) -> ApiError:
        self.refused += 1
        return too_many_requests(TOO_MANY, 1)
