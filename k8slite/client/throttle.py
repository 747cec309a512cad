"""Limits the rate of requests, as client-go's QPS and burst do."""

from __future__ import annotations

from math import inf

import trio


class Throttle:
    """Lets `burst` callers pass at once, and further ones at `per_second`, in their order."""

    def __init__(self, per_second: float, burst: int) -> None:
        self._interval = 1 / per_second
        self._burst = burst
        self._due = -inf

    async def wait(self) -> None:
        """Wait for the caller's turn."""
        now = trio.current_time()
        self._due = max(self._due + self._interval, now - (self._burst - 1) * self._interval)
        if self._due > now:
            await trio.sleep_until(self._due)
