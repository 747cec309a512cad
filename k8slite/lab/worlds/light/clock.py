"""A clock that runs in real time, and that a test can move forward."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final

import trio
from trio.testing import wait_all_tasks_blocked

BUSY_SECONDS: Final = 0.001
"""How long time runs at its normal speed before `advance` asks again whether it may jump."""
EXACT_SECONDS_MAX: Final = 3600.0
STEPS: Final = 100
SETTLE_SECONDS: Final = 2.0
"""After each step no timer is late for this long, so that what became due can finish."""
EXACT_END_SECONDS: Final = 60.0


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

    async def advance(
        self, seconds: float, waits_for_others: Callable[[], bool], step: float | None = None
    ) -> None:
        """Move time forward from timer to timer, and let all tasks finish their work at each.

        Timers may be late by `step`, which saves most heartbeats of a long advance; see `jump_of`.
        Time does not jump while a thread works or `waits_for_others` (a webhook, say): those run in
        real time, and would seem to time out.
        """
        threads = trio.to_thread.current_default_thread_limiter()
        step = default_step(seconds) if step is None else step
        async with self._advancing:
            exact_until = self.current_time() + SETTLE_SECONDS
            end = self.current_time() + seconds
            while True:
                await wait_all_tasks_blocked()
                now = self.current_time()
                if threads.borrowed_tokens or waits_for_others():
                    if now >= end:
                        return
                    await trio.sleep(BUSY_SECONDS)
                    continue
                to_timer = trio.lowlevel.current_statistics().seconds_to_next_deadline
                jump = jump_of(to_timer, end - now, step if now >= exact_until else 0.0)
                self.offset += jump
                if jump > max(to_timer, 0.0):
                    exact_until = now + jump + SETTLE_SECONDS
                elif to_timer > end - now:
                    return


def default_step(seconds: float) -> float:
    """Choose how late timers may fire: 0 for an advance of up to an hour, else 1% of it."""
    return 0.0 if seconds <= EXACT_SECONDS_MAX else seconds / STEPS


def jump_of(to_timer: float, left: float, step: float) -> float:
    """Choose the next clock jump: to the next timer, or a whole step unless near the end."""
    return max(0.0, min(max(to_timer, min(step, left - EXACT_END_SECONDS)), left))
