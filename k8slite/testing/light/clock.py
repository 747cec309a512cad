"""A clock that runs in real time, and that a test can move forward."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final

import trio
from trio.testing import wait_all_tasks_blocked

__all__ = ["MovableClock"]

BUSY_SECONDS: Final = 0.001
"""How long time runs at its normal speed before `advance` asks again whether it may jump."""


class MovableClock(trio.abc.Clock):
    """The clock of trio and the wall clock of a process, both ahead by the same `offset`."""

    def __init__(self) -> None:
        self.offset = 0.0
        self._advancing = trio.Lock()

    def start_clock(self) -> None:
        return

    def current_time(self) -> float:
        return time.monotonic() + self.offset

    def deadline_to_sleep_time(self, deadline: float) -> float:
        return deadline - self.current_time()

    def now(self) -> float:
        """The wall clock, in seconds since 1970."""
        return time.time() + self.offset

    async def advance(self, seconds: float, waits_for_others: Callable[[], bool]) -> None:
        """Move time forward from timer to timer, and let all tasks finish their work at each.

        No timer is skipped or late, so heartbeats keep their order with the timeouts that watch
        them. Time does not jump while a thread works or `waits_for_others` (a webhook, say): those
        run in real time, and would seem to time out.
        """
        threads = trio.to_thread.current_default_thread_limiter()
        async with self._advancing:
            end = self.current_time() + seconds
            while True:
                await wait_all_tasks_blocked()
                left = end - self.current_time()
                if threads.borrowed_tokens or waits_for_others():
                    if left <= 0:
                        return
                    await trio.sleep(BUSY_SECONDS)
                    continue
                to_timer = trio.lowlevel.current_statistics().seconds_to_next_deadline
                self.offset += max(0.0, min(to_timer, left))
                if to_timer > left:
                    return
