"""Starts requests on a schedule, whether or not the earlier ones were answered.

A client that waits for each answer stops measuring during a stall. Here a request is timed from
when it was due, so a stall shows in every request that it held up.
"""

from __future__ import annotations

import itertools
import math
from collections.abc import Awaitable, Callable, Iterator
from typing import Final

import trio

__all__ = ["NOT_SENT", "TIMEOUT", "due_times", "send_on_schedule", "take_turn"]

WAKEUPS_MAX: Final = 100
"""Per second. At higher rates several requests are due at once, which saves processor time."""
TIMEOUT: Final = "no answer in time"
NOT_SENT: Final = "not sent in time, as earlier requests were still waiting"


def due_times(rate: float) -> Iterator[float]:
    """When each request is due, in seconds from the start."""
    together = math.ceil(rate / WAKEUPS_MAX)
    return (number // together * together / rate for number in itertools.count())


async def take_turn(slots: trio.Semaphore, deadline: float) -> bool:
    """Take a slot, unless none gets free before the deadline.

    A request then gets its whole timeout. With only the rest of it, every request after a stall
    would be cut short and cost a new connection, and the load would prolong the stall.
    """
    if slots.value:
        slots.acquire_nowait()
        return True
    with trio.CancelScope(deadline=deadline):
        await slots.acquire()
        return True
    return False


async def send_on_schedule(
    rate: float, send: Callable[[float], Awaitable[None]], until: trio.CancelScope
) -> None:
    """Call `send` with each due time in a task of its own, until the scope is cancelled.

    Returns when the calls under way have ended. They must limit their own time, which also limits
    their number.
    """
    start, last = trio.current_time(), -1.0
    async with trio.open_nursery() as nursery:
        with until:
            for offset in due_times(rate):
                if offset != last:
                    await trio.sleep_until(start + offset)
                    last = offset
                nursery.start_soon(send, start + offset)
