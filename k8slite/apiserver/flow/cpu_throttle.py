"""Throttles users whose requests block the server's only thread for a long time.

Seats limit how many requests wait for the store, but not how much CPU they use. A request that is
rejected after a second of validation never waits, so any number of them can take the same seat in
turn. A leader needs a dozen event loop iterations to renew its Lease, and each would then take a
second.

This module tracks the throttled users and their queued requests. Queued requests hold seats, which
bounds their number.
"""

from __future__ import annotations

import types
from collections.abc import Callable, Coroutine, Generator
from typing import Any, TypeVar

import trio
from attrs import define, field

T = TypeVar("T")

LONG_SECONDS = 0.005
"""The CPU time that a request may use between two awaits without being throttled."""
REST_SHARE = 0.25
"""Of the time that a long step took."""
REST_SECONDS_MAX = 1.0


@define(eq=False)
class _Rest:
    until: float
    line: trio.StrictFIFOLock = field(factory=trio.StrictFIFOLock)


class CpuThrottle:
    """Measures the CPU time of requests, and delays users who consume too much."""

    def __init__(self, processor_seconds: Callable[[], float]) -> None:
        self._processor_seconds = processor_seconds
        self._throttle: dict[str, _Rest] = {}

    @types.coroutine
    def run(self, user: str, request: Coroutine[Any, Any, T]) -> Generator[Any, Any, T]:
        """Wait until the user is no longer throttled, then run the request and time its steps.

        That is done by passing on what it exchanges with trio: an instrument would slow down every
        task of the server.
        """
        try:
            if (rest := self._throttle.get(user)) and trio.current_time() < rest.until:
                yield from _wait(rest).__await__()
            resumed_with = None
            while True:
                begun = self._processor_seconds()
                try:
                    waits_for = request.send(resumed_with)
                except StopIteration as end:
                    result: T = end.value
                    return result
                finally:
                    if (seconds := self._processor_seconds() - begun) > LONG_SECONDS:
                        self._charge(user, seconds)
                resumed_with = yield waits_for
        finally:
            request.close()  # it has not begun if the wait was cancelled

    def _charge(self, user: str, seconds: float) -> None:
        now = trio.current_time()
        self._throttle = {
            u: r for u, r in self._throttle.items() if r.until > now or r.line.locked()
        }
        rest = self._throttle.setdefault(user, _Rest(now))
        rest.until = min(max(rest.until, now) + seconds * REST_SHARE, now + REST_SECONDS_MAX)


async def _wait(rest: _Rest) -> None:
    """Wait out a user's delay, one request at a time, since each may cause another delay."""
    async with rest.line:
        while trio.current_time() < rest.until:
            await trio.sleep_until(rest.until)
