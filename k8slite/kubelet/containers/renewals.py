"""Runs the updates of one pod's volumes in the background, one at a time.

Over a slow link an update takes long. The pod's worker must go on meanwhile, but ending the update
would mean that none ever finishes.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Hashable
from contextlib import asynccontextmanager
from typing import Final

import attrs
import trio

from k8slite.recovery import recover

WAIT_SECONDS: Final = 3.0
"""How long the worker, and so a container that restarts, waits for changed volumes."""


@attrs.define
class _Queued:
    update: Callable[[], Awaitable[None]]
    done: trio.Event = attrs.field(factory=trio.Event)


class Renewals:
    def __init__(self) -> None:
        self.turn = trio.Lock()
        """Held during each update, and by whoever else writes the volumes."""
        self._nursery: trio.Nursery | None = None
        self._queued: dict[Hashable, _Queued] = {}

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Accept requests in this block. After it, no update writes to the pod's directory."""
        async with trio.open_nursery() as self._nursery:
            yield
            self._nursery.cancel_scope.cancel()

    async def request(self, kind: Hashable, update: Callable[[], Awaitable[None]]) -> None:
        """Queue an update in place of a waiting one of its kind, and wait briefly for it."""
        assert self._nursery is not None, "the worker has entered `running`"
        if kind not in self._queued:
            self._nursery.start_soon(self._run, kind)
        queued = self._queued.setdefault(kind, _Queued(update))
        queued.update = update
        with trio.move_on_after(WAIT_SECONDS):
            await queued.done.wait()

    async def _run(self, kind: Hashable) -> None:
        async with self.turn:
            queued = self._queued.pop(kind)
            with recover("the update of a pod's volumes"):
                await queued.update()
        queued.done.set()
