"""Bounded queues between a client's connection and its consumer."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import trio

BYTES_MAX = 1024 * 1024  # the last chunk may exceed it
STALL_SECONDS = 5.0


class Queue:
    """A queue of bytes. If it is full, `put` waits, and calls `stalled` periodically."""

    def __init__(self) -> None:
        self._data = bytearray()
        self._waiting = trio.lowlevel.ParkingLot()
        self._is_refused = False
        self.is_closed = False  # no more chunks follow

    async def put(self, data: bytes, stalled: Callable[[], Awaitable[None]]) -> None:
        """Add a chunk; discarded after `refuse` or `close`.

        This is not a checkpoint while there is room, so all frames of one read become one write.
        """
        while len(self._data) >= BYTES_MAX and not self.is_closed:
            with trio.move_on_after(STALL_SECONDS) as stall:
                await self._waiting.park()
            if stall.cancelled_caught:
                await stalled()
        if not (self.is_closed or self._is_refused):
            self._data += data
            if self._waiting:
                self._waiting.unpark_all()

    def close(self) -> None:
        """Close the queue after its last chunk."""
        self.is_closed = True
        self._waiting.unpark_all()

    async def get(self) -> bytes:
        """Return all waiting data, or b"" after the last."""
        if self._is_readable():
            await trio.lowlevel.checkpoint()
        while not self._is_readable():
            await self._waiting.park()
        data = bytes(self._data)
        self._clear()
        return data

    def refuse(self) -> None:
        """Discard all waiting and future chunks."""
        self._is_refused = True
        self._clear()

    def _is_readable(self) -> bool:
        return bool(self._data) or self.is_closed or self._is_refused

    def _clear(self) -> None:
        self._data.clear()
        self._waiting.unpark_all()


class Latest:
    """Keeps only the latest value."""

    def __init__(self) -> None:
        self._value: tuple[int, int] | None = None
        self._changed = trio.Event()

    def put(self, value: tuple[int, int]) -> None:
        self._value = value
        self._changed.set()

    async def next(self) -> tuple[int, int]:
        """Wait for a value that has not been returned yet."""
        await self._changed.wait()
        self._changed = trio.Event()
        assert self._value is not None, "set before the event"
        return self._value
