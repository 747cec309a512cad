"""Schedules sending events to watchers: at once when there is little to do, in batches under load.

Owns the queue of groups with new events. One task runs it.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol

import trio

from raftkv.base.streams import Wakeup

TOLD_PER_LOOK = 4
"""How many watchers are served between checks of the elapsed time."""
TURN_SECONDS_MIN = 0.3e-3
TURN_SECONDS_MAX = 0.05
REQUEST_SECONDS = 1e-3
"""The time of a single request does not lengthen the next turn, which would delay its response."""
TASKS_PER_REQUEST = 4
IDLE_SECONDS = 50e-6
"""If other tasks return sooner, they had nothing to do."""
REST_SECONDS_PER_WATCHER = 75e-6
"""The least time from one round of a group to its next: 7.5 ms for a hundred watchers."""
REST_SECONDS_MIN = 1e-3
REST_SECONDS_MAX = 0.025


class Dispatchable(Protocol):
    """An item in the Dispatcher's queue."""

    rests_until: float
    """Set by the Dispatcher, which serves the item no sooner."""

    def tell(self) -> Iterable[None]:
        """Send the new events. Yields after each watcher."""
        ...


class Dispatcher:
    """Sends new events to watchers, in rounds.

    Serving five hundred watchers takes longer than the next write. So a round is interrupted
    regularly for other tasks, and gets as much time as they do. Events that arrive before a
    watcher's turn are sent together: a write costs nearly the same for ten events as for one.
    For the same reason a large group rests between rounds, which leaves the processors to
    writers and clients. That delays neither other groups nor an event after a quiet time.
    """

    def __init__(self) -> None:
        self._line: dict[Dispatchable, None] = {}
        self._news = Wakeup()

    def add(self, told: Dispatchable) -> None:
        """Queue an item for the next round, unless it is queued."""
        if told not in self._line:
            self._line[told] = None
            self._news.set()

    async def run(self) -> None:
        """Deliver queued events in rounds until cancelled."""
        while True:
            if self._line:
                with trio.move_on_at(min(told.rests_until for told in self._line)):
                    await self._news.wait()
            else:
                await self._news.wait()
            now = trio.current_time()
            await self._round([told for told in self._line if told.rests_until <= now])

    async def _round(self, line: list[Dispatchable]) -> None:
        now = trio.current_time
        count = 0
        turn = TURN_SECONDS_MIN
        begun = now()
        for told in line:
            del self._line[told]
            before = count
            since = now()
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
            rest = min((count - before) * REST_SECONDS_PER_WATCHER, REST_SECONDS_MAX)
            if rest > REST_SECONDS_MIN:
                told.rests_until = since + rest


async def _give_way() -> None:
    """Yield to the event loop long enough for a new request to reach the store."""
    begun = now = trio.current_time()
    for _ in range(TASKS_PER_REQUEST):
        before = now
        await trio.lowlevel.checkpoint()
        now = trio.current_time()
        if now - before < IDLE_SECONDS or now - begun > REQUEST_SECONDS:
            return
