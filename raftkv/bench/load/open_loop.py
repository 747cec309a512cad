"""An open-loop load: requests are due on a schedule, whether earlier ones were answered or not.

Latency counts from the time at which a request was due. So a stall of the store shows in all the
requests that it delays, where a closed loop would just stop asking.
"""

from __future__ import annotations

import selectors
import time
from collections import deque
from collections.abc import Sequence
from typing import Final

from raftkv.bench.load.protocols import Refused
from raftkv.bench.load.sockets import LoadSocket
from raftkv.bench.load.sources import Source

IN_FLIGHT_MAX: Final = 512
"""The most requests in flight on one connection. Further ones wait, which counts as latency."""
DRAIN_SECONDS: Final = 2.0


class _Lane:
    """One connection: when the requests in flight were due, and which requests wait."""

    def __init__(self, socket: LoadSocket, source: Source) -> None:
        self.socket, self.source = socket, source
        self.free = list(range(IN_FLIGHT_MAX))
        self.in_flight: dict[int, float] = {}
        self.waiting: deque[float] = deque()

    def send(self) -> int:
        clients = [self.free.pop() for _ in range(min(len(self.free), len(self.waiting)))]
        for client in clients:
            self.in_flight[client] = self.waiting.popleft()
        if clients:
            self.socket.ask(self.source.ask(clients))
        return len(clients)


class Schedule:
    """Sends requests at a fixed rate, and measures those that are due from `begin` to `end`."""

    def __init__(self, rate: float, begin: float, end: float) -> None:
        self.latencies: list[float] = []
        self.asked = self.answered_in_time = 0
        self._rate, self._begin, self._end = rate, begin, end

    def run(
        self, connections: Sequence[tuple[LoadSocket, Source]], watchers: Sequence[LoadSocket]
    ) -> None:
        """Send the requests over these connections until the end. Raises Refused, OSError."""
        lanes = [_Lane(*each) for each in connections]
        # The timeout of epoll is in milliseconds, which would count as latency.
        with selectors.SelectSelector() as selector:
            for lane in lanes:
                selector.register(lane.socket, selectors.EVENT_READ, lane)
            for watcher in watchers:
                selector.register(watcher, selectors.EVENT_READ, _Lane(watcher, lanes[0].source))
            first = time.monotonic()
            number = 0
            while (now := time.monotonic()) < self._end + DRAIN_SECONDS:
                while (due := first + number / self._rate) <= now and due < self._end:
                    lanes[number % len(lanes)].waiting.append(due)
                    number += 1
                self.asked += sum(lane.send() for lane in lanes if lane.waiting)
                if due >= self._end and not any(lane.in_flight for lane in lanes):
                    return
                until = due if due < self._end else self._end + DRAIN_SECONDS
                for key, _ in selector.select(until - time.monotonic()):
                    self._receive(key.data)
        # What is still unanswered has taken at least until now.
        left = [due for lane in lanes for due in (*lane.in_flight.values(), *lane.waiting)]
        self.latencies += [now - due for due in left if due >= self._begin]
        if not self.answered_in_time:
            raise Refused("no request was answered")

    def _receive(self, lane: _Lane) -> None:
        answered = lane.socket.receive()
        now = time.monotonic()
        lane.free += answered
        dues = [lane.in_flight.pop(client) for client in answered]
        self.latencies += [now - due for due in dues if due >= self._begin]
        if self._begin <= now < self._end:
            self.answered_in_time += len(answered)
