"""Lets the loads run while many log lines are recorded.

Programs log most around a fault, and each line must be searched for passwords. If that blocked the
event loop, loads would see their responses late, and an outage would seem longer than it was.
"""

from __future__ import annotations

from typing import Final

import trio

TURN_SECONDS: Final = 0.01


class Turn:
    """The time for which a task may go on working. In a simulation, work takes no time."""

    def __init__(self) -> None:
        self._start = trio.current_time()

    @property
    def is_over(self) -> bool:
        return trio.current_time() - self._start > TURN_SECONDS

    async def share(self) -> None:
        """If the turn is over, let the other tasks run and begin a new one. Not cancellable."""
        if self.is_over:
            await trio.lowlevel.cancel_shielded_checkpoint()
            self._start = trio.current_time()
