"""Sends the operation `setup`, with which a client creates its table, topic or stream."""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Callable
from typing import Final

import trio

from k8slite.lab.journal.verdict import Cause
from k8slite.lab.workloads.application.pool import Client, Pool
from k8slite.lab.workloads.application.program import Silence
from k8slite.lab.workloads.application.protocol import NO_VALUE, SETUP, Operation
from k8slite.lab.workloads.workload import NotReady, NotSent
from raftkv.base.starvation import stretched

ANSWER_SECONDS: Final = 30.0
RETRY_SECONDS: Final = 1.0
MISTAKES_MAX: Final = 3
HINT: Final = 'create the data if it is missing, and answer {"type": "ok"}'


class Setup:
    """Each attempt runs in a program of its own, beside the next pod.

    A client need not know the operation, so that program's input ends after it. One that ignores
    the line then exits, and one that crashes disturbs no other operation. One that takes it for a
    write stores `NO_VALUE`, which the loads never write and do not read.
    """

    def __init__(self, pool: Pool, new_pool: Callable[[], Pool], *, is_required: bool) -> None:
        self._is_required = is_required
        self._pool = pool
        self._new_pool = new_pool
        self._attempts = itertools.count()
        self._turn = trio.Lock()
        self._mistakes = 0
        """How many attempts in a row have ended in a crash or in nonsense."""
        self._was_silent = False
        self.is_done = False
        self.error = ""
        """The error with which the client answered the last attempt."""
        self._complaint = ""

    @property
    def was_tried(self) -> bool:
        return self.is_done or bool(self._complaint)

    async def attempt(self, seconds: float = ANSWER_SECONDS) -> None:
        """Send the operation, unless it has succeeded or is in flight."""
        pods = self._pool.pods
        if self.is_done or self._turn.locked() or not pods:
            return
        operation = Operation(SETUP, len(pods) if self._is_required else NO_VALUE)
        client = Client(pods[next(self._attempts) % len(pods)])
        async with self._turn, contextlib.aclosing(self._new_pool()) as own:
            own.place(self._pool.listed)
            try:
                answer = await own.ask_only(client, operation, seconds)
            except NotSent as error:
                self._complaint = str(error)
                return
        trouble = client.trouble
        self.is_done = answer.outcome == "ok"
        self._was_silent = isinstance(trouble, Silence)
        self.error = "" if trouble else answer.error
        self._mistakes = self._mistakes + 1 if trouble and not self._was_silent else 0
        what = trouble or f"answers {operation.line} with {answer.outcome}: {answer.reason}"
        self._complaint = client.complaint(self._pool.load, what, HINT)

    async def retry(self) -> None:
        """Make one more attempt, unless the client seems not to know the operation."""
        if self._mistakes < MISTAKES_MAX and not self._was_silent:
            await self.attempt()

    async def repeat(self) -> None:
        """Repeat the operation until it succeeds, or the client has shown that it cannot."""
        while not self.is_done and self._mistakes < MISTAKES_MAX:
            await trio.sleep(RETRY_SECONDS)
            await self.attempt()

    async def require(self, seconds: float) -> None:
        """Raise NotReady unless the operation succeeds within `seconds`."""
        await self.attempt()
        with trio.move_on_after(stretched(seconds)):
            await self.repeat()
        if self._mistakes:
            raise NotReady(self._complaint, cause=Cause.BAD_CLIENT)
        if not self.is_done:
            raise NotReady(self._complaint or "no pod is running, so the client cannot set up")
