"""Tracks whether the store is reachable, and holds or rejects requests while it is not.

The server checks the store periodically. While an answer is overdue, new writes are held back, so
that they can still be refused with the certainty that nothing was changed. Waiting requests end in
one of three ways:

- The store answers again, as after an election. Clients see only a delay.
- A load balancer sees that other servers do reach the store, and takes this one out of rotation.
  Clients are told to repeat their requests elsewhere.
- The silence becomes an outage. Requests that need the store fail at once, with the reason.

Silence is counted in periods of the check, not by the clock, so that a server whose own process was
stalled does not blame the store. The periods of a starved server are longer.

While no request waits, every other check is left out. It counts as answered or silent like the one
after it, so that a server is out of rotation as soon as if it had made both.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from math import inf
from typing import Final, TypeVar

import trio

from k8slite.api.status import ApiError
from k8slite.apiserver.store.base import store_unavailable
from raftkv.base.alarm import Alarm, until_beat
from raftkv.base.starvation import is_starved, stretched

log = logging.getLogger(__name__)

T = TypeVar("T")
RETRY_AFTER_SECONDS: Final = 1
WAIT_SHARE: Final = 0.2
"""A check that was left out is made up for when a request has waited this share of the period."""


class OutOfRotation(ApiError):
    """Raised when the request was not executed.

    The response asks the client to close its connection.
    """

    def __init__(self) -> None:
        error = store_unavailable("this API server is cut off from it, but others are not")
        super().__init__(error.code, error.reason, error.message, None, RETRY_AFTER_SECONDS)


class Availability:
    """Tracks whether the store is reachable, to hold or reject requests during an outage.

    `check` returns when the store has responded, or raises ApiError. It runs every `period`
    seconds. A period of 0 disables the checks, so requests are never held or rejected. `now`
    returns the time of day. `explain` says why the store is silent, if it has no members to blame.
    """

    def __init__(
        self,
        check: Callable[[], Awaitable[object]],
        period: float,
        outage_seconds: float,
        now: Callable[[], float] = trio.current_time,
        explain: Callable[[], str] | None = None,
    ) -> None:
        self.answers = 0
        """The number of successful checks."""
        self.silent_seconds = 0.0
        """How long the current check has been waiting."""
        self.in_rotation = True
        self._check = check
        self._period = period
        self._outage_seconds = outage_seconds
        self._now = now
        self._explain = explain
        self._next = Alarm()
        self._overdue = Alarm()
        self._usual_at = self._idle_at = inf  # of the next check, with and without requests
        self._left_out = False  # the check before the current one
        self._changed = trio.Event()
        self._requests: dict[trio.CancelScope, None] = {}

    @property
    def problem(self) -> str:
        """Why the server cannot serve requests that need the store; empty if it can."""
        if not self.in_rotation:
            return "it is cut off from the store, and takes no connections"
        if self.silent_seconds < self._outage_seconds:
            return ""
        if self._explain is not None:
            return f"{self._explain() or 'no answer'} (for {self.silent_seconds:.0f} s)"
        return f"no majority of the store's members has answered for {self.silent_seconds:.0f} s"

    async def run(self) -> None:
        """Check the store until cancelled."""
        if not self._period:
            return
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._count_silence)
            while True:
                self._overdue.set(trio.current_time() + stretched(self._period))
                await self._wait_answer()
                self._overdue.set(inf)
                self._answered()
                await self._pause()

    def _answered(self) -> None:
        self.answers += 1
        if not self.silent_seconds:
            self.answers += self._left_out
            return
        if self.problem:
            log.warning("the store answers again after=%.1fs", self.silent_seconds)
        self.silent_seconds = 0.0
        self._notify()

    async def _pause(self) -> None:
        """Wait for the next check. Idle servers align their checks to share one quorum read."""
        began = trio.current_time()
        self._usual_at = self._idle_at = began + stretched(self._period)
        if not is_starved():
            self._idle_at = began + until_beat(self._now(), 2 * self._period)
        self._plan()
        await self._next.wait()
        self._left_out = not is_starved() and trio.current_time() - began > 1.5 * self._period

    def _plan(self) -> None:
        """Bring the next check forward while a request waits."""
        at = self._idle_at
        if self._requests:
            at = min(at, max(self._usual_at, trio.current_time() + WAIT_SHARE * self._period))
        self._next.set(at)

    async def _wait_answer(self) -> None:
        while True:
            try:
                await self._check()
                return
            except ApiError as error:
                log.warning("%s", error.message)
                await trio.sleep(self._period)

    async def _count_silence(self) -> None:
        while True:
            await self._overdue.wait()
            if trio.current_time() < self._overdue.at:
                continue  # the answer has come meanwhile
            self._overdue.set(trio.current_time() + stretched(self._period))
            self.silent_seconds += self._period * (1 + self._left_out)
            self._left_out = False
            if self.silent_seconds >= self._outage_seconds:
                self._end_requests()

    def set_rotation(self, in_rotation: bool) -> None:
        """Record whether the load balancer has this server in rotation."""
        self.in_rotation = in_rotation
        if not in_rotation:
            self._end_requests()
        self._notify()

    async def wait_rotation(self, in_rotation: bool) -> None:
        """Wait until the server is in rotation, or out of it."""
        while self.in_rotation != in_rotation:
            await self._changed.wait()

    def _notify(self) -> None:
        changed, self._changed = self._changed, trio.Event()
        changed.set()

    def _end_requests(self) -> None:
        for scope in self._requests:
            scope.cancel()

    def concerns(self, *, writes: bool) -> bool:
        """Return whether a request must go through `guard`. Reads skip it while all is well."""
        return bool(self._period) and (writes or self.silent_seconds > 0 or not self.in_rotation)

    async def guard(self, serve: Callable[[], Awaitable[T]], *, writes: bool) -> T:
        """Serve a request, but fail it if the store is or becomes unavailable.

        Raises ApiError 503 if nothing was changed, and 504 for a write that may be applied.
        """
        if not self.in_rotation or (writes and self.silent_seconds >= self._outage_seconds):
            raise self._refusal()
        begun = False
        with trio.CancelScope() as scope:
            self._requests[scope] = None
            if len(self._requests) == 1:
                self._plan()
            try:
                while writes and self.silent_seconds:
                    await self._changed.wait()
                begun = True
                return await serve()
            finally:
                del self._requests[scope]
                if not self._requests:
                    self._plan()
        if writes and begun:
            text = "Timeout: the store stopped answering; the change may or may not be applied"
            raise ApiError(504, "Timeout", text, {})
        raise self._refusal()

    def _refusal(self) -> ApiError:
        if not self.in_rotation:
            return OutOfRotation()
        # Without Retry-After, since kubectl would hide the error behind ten more attempts.
        error = store_unavailable(self.problem or "no answer in time")
        return ApiError(error.code, error.reason, error.message)
