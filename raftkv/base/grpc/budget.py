"""Limits the memory held by a connection's responses until the client reads them."""

from __future__ import annotations

import trio

from raftkv.base.streams import Wakeup


class Budget:
    """Counts bytes. Work that would add some waits, in turn, while the limit is reached."""

    __slots__ = ("_freed", "_limit", "_turn", "_used", "_waiting")

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._used = 0
        self._waiting = 0  # tasks in `wait_room`
        self._turn = trio.Lock()
        self._freed = Wakeup()

    @property
    def has_room(self) -> bool:
        """Whether `wait_room` would return at once."""
        return self._used < self._limit and not self._waiting

    def add(self, size: int) -> None:
        """Count these bytes as used. A negative size frees bytes."""
        self._used += size
        if size < 0 and self._waiting:
            self._freed.set()

    async def wait_room(self) -> None:
        """Wait until there is room. The caller must `add` its bytes before it waits again."""
        if not self.has_room:
            self._waiting += 1
            try:
                async with self._turn:
                    while self._used >= self._limit:
                        await self._freed.wait()
            finally:
                self._waiting -= 1
