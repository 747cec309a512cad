"""Schedules sending events to watchers: at once when there is little to do, in batches under load.

Owns the queue of subscriptions with new events. One task runs it.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol

import trio

__all__ = ["Told", "Waker"]

TOLD_PER_LOOK = 4
"""How many watchers are served between checks of the elapsed time."""
TURN_SECONDS_MIN = 0.3e-3
TURN_SECONDS_MAX = 0.05
REQUEST_SECONDS = 1e-3
"""The time of a single request does not lengthen the next turn, which would delay its response."""
TASKS_PER_REQUEST = 4
IDLE_SECONDS = 50e-6
"""If other tasks return sooner, they had nothing to do."""


class Told(Protocol):
    """An item of the Waker's queue."""

    def tell(self) -> Iterable[None]:
        """Send the new events. Yields after each watcher."""
        ...


class Waker:
    """Sends new events to watchers, in rounds.

    Serving five hundred watchers takes longer than the next write. So a round is interrupted
    regularly for other tasks, and gets as much time as they do. Events that arrive before a
    watcher's turn are sent together: a write costs nearly the same for ten events as for one.
    """

    def __init__(self) -> None:
        self._line: list[Told] = []
        self._news = trio.Event()

    def add(self, told: Told) -> None:
        """Queue an item for the next round. It must not be queued already."""
        self._line.append(told)
        self._news.set()

    async def run(self) -> None:
        """Run forever."""
        while True:
            await self._news.wait()
            self._news = trio.Event()
            line, self._line = self._line, []
            await self._round(line)

    async def _round(self, line: list[Told]) -> None:
        now = trio.current_time
        count, turn, begun = 0, TURN_SECONDS_MIN, now()
        for told in line:
            for _ in told.tell():
                count += 1
                if count % TOLD_PER_LOOK:
                    continue
                ended = now()
                if ended - begun >= turn:
                    await _give_way()
                    begun = now()
                    owed = begun - ended - REQUEST_SECONDS
                    turn = min(max(TURN_SECONDS_MIN, owed), TURN_SECONDS_MAX)


async def _give_way() -> None:
    """Let a request that has arrived pass through all its tasks, up to its wait for the store."""
    begun = now = trio.current_time()
    for _ in range(TASKS_PER_REQUEST):
        before = now
        await trio.lowlevel.checkpoint()
        now = trio.current_time()
        if now - before < IDLE_SECONDS or now - begun > REQUEST_SECONDS:
            return
