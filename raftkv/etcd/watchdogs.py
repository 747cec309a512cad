"""Ends the calls that would otherwise wait forever. Each class has one task for all its calls."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from typing import Final

import trio

from raftkv.base.grpc.server_call import Call
from raftkv.etcd.outcomes import no_leader, timed_out

LEADERLESS_ELECTIONS: Final = 3
"""How many election timeouts a stream outlasts without a leader; the same as in etcd."""


class SubmittedCalls:
    """Enforces the time limit of calls that have no task, and so no cancel scope."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        # All calls have the same limit, so the order of insertion is the order of the deadlines.
        self._waiting: dict[object, tuple[float, Sequence[Call]]] = {}

    def add(self, key: object, calls: Sequence[Call]) -> None:
        self._waiting[key] = trio.current_time() + self._seconds, calls

    def discard(self, key: object) -> None:
        self._waiting.pop(key, None)

    async def run(self) -> None:
        while True:
            await trio.sleep_until(self._fail_overdue(trio.current_time()))

    def _fail_overdue(self, now: float) -> float:
        """Fail the calls whose time is up, and return when the next call can be overdue."""
        for key, (deadline, calls) in list(self._waiting.items()):
            if deadline > now:
                return deadline
            self.discard(key)
            for call in calls:
                call.fail(timed_out())
        return now + self._seconds


class LeaderStreams:
    """Ends the streams that require a leader when the member has had none for some time."""

    def __init__(self, has_leader: Callable[[], bool], election_seconds: float) -> None:
        self._has_leader = has_leader
        self._election_seconds = election_seconds
        self._scopes: dict[trio.CancelScope, None] = {}

    @contextlib.contextmanager
    def guard(self) -> Iterator[None]:
        """Run a stream's handler in the block. Raises GrpcError if the leader is lost."""
        with trio.CancelScope() as scope:
            self._scopes[scope] = None
            try:
                yield
            finally:
                del self._scopes[scope]
        if scope.cancelled_caught:
            raise no_leader()

    async def run(self) -> None:
        misses = 0
        while True:
            await trio.sleep(self._election_seconds)
            misses = 0 if self._has_leader() else misses + 1
            if misses >= LEADERLESS_ELECTIONS:
                for scope in self._scopes:
                    scope.cancel()
