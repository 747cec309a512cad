"""Timers that reduce wake-ups: a movable deadline, and periods aligned across processes.

A process that has slept finds the CPU's caches cold. So a wake-up costs several times as much
as the work that it is for, and an idle cluster costs what its wake-ups cost.
"""

from __future__ import annotations

from math import inf

import trio

EARLY_SHARE = 0.02
"""A task that wakes up to this share of a period early counts as being at its end."""


def until_beat(now: float, period: float) -> float:
    """The seconds until the next multiple of `period`, and at most that period.

    `now`: the time of day, which the processes of a machine share. Their periodic work then falls
    together, and is done in one wake-up, one log entry or one round of messages.
    """
    left = period - now % period
    return left if left > EARLY_SHARE * period else period


class Alarm:
    """A deadline for timeouts that are usually postponed, such as an idle-connection timeout.

    Moving it does not wake the one task that waits for it.
    """

    __slots__ = ("_scope", "at")

    def __init__(self, at: float = inf) -> None:
        self.at = at
        """The deadline, by `trio.current_time`. Change it with `set`."""
        self._scope: trio.CancelScope | None = None

    def set(self, at: float) -> None:
        if at != self.at:
            self.at = at
            if self._scope is not None:
                self._scope.deadline = at

    async def wait(self) -> None:
        """Wait until the deadline. Once it has passed, moving it does not keep the task asleep."""
        try:
            with trio.CancelScope(deadline=self.at) as self._scope:
                await trio.sleep_forever()
        finally:
            self._scope = None
