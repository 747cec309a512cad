"""Runs long work of the state machine in small steps, so that other requests are not delayed."""

from __future__ import annotations

import contextlib
from collections import deque
from collections.abc import Generator, Sequence
from typing import Any, TypeVar

import trio

from raftkv.base.streams import Wakeup
from raftkv.errors import KvError, TooManyRequests
from raftkv.server.inbox import ReplyTo
from raftkv.wire.protocol import error_result

QUEUE_MAX = 64
T = TypeVar("T")


async def finish_steps(steps: Generator[None, None, T]) -> T:
    """The result of a generator. Other tasks run between its steps."""
    with contextlib.closing(steps):
        while True:
            try:
                next(steps)
            except StopIteration as end:
                result: T = end.value
                return result
            await trio.lowlevel.checkpoint()


class LongReads:
    """A queue of reads, and the task that runs one step of each in turn.

    `what` names the reads in the error for a full queue.
    """

    def __init__(self, what: str) -> None:
        self._what = what
        self._queue: deque[tuple[ReplyTo, int, Generator[None, None, Sequence[Any]]]] = deque()
        self._wakeup = Wakeup()

    def ask(
        self, session: ReplyTo, request_id: int, steps: Generator[None, None, Sequence[Any]]
    ) -> None:
        """Queue a request. Raises TooManyRequests."""
        if len(self._queue) >= QUEUE_MAX:
            raise TooManyRequests(f"{QUEUE_MAX} {self._what} are waiting already")
        self._queue.append((session, request_id, steps))
        self._wakeup.set()

    async def run(self) -> None:
        while True:
            while self._queue:
                session, request_id, steps = read = self._queue.popleft()
                try:
                    next(steps)
                except StopIteration as end:
                    session.reply_packed(request_id, list(end.value))
                except KvError as error:
                    session.reply(request_id, error_result(error))
                else:
                    self._queue.append(read)
                await trio.lowlevel.checkpoint()
            await self._wakeup.wait()
