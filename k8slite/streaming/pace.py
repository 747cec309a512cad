"""Bounded queues between a client's connection and its consumer."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import trio

__all__ = ["Latest", "Queue"]

PIECES_MAX = 16  # each is at most as large as one read from the connection
STALL_SECONDS = 5.0


class Queue:
    """A queue of byte chunks. If it is full, `put` waits, and calls `stalled` periodically."""

    def __init__(self) -> None:
        self._send, self._receive = trio.open_memory_channel[bytes](PIECES_MAX)
        self.is_closed = False  # no more chunks follow

    async def put(self, data: bytes, stalled: Callable[[], Awaitable[None]]) -> None:
        """Add a chunk; discarded after `refuse`."""
        while True:
            with trio.move_on_after(STALL_SECONDS):
                try:
                    await self._send.send(data)
                except (trio.BrokenResourceError, trio.ClosedResourceError):
                    return
                return
            await stalled()

    def close(self) -> None:
        """Close the queue after its last chunk."""
        self.is_closed = True
        self._send.close()

    async def get(self) -> bytes:
        """Return the next chunk, or b"" after the last."""
        try:
            return await self._receive.receive()
        except (trio.EndOfChannel, trio.ClosedResourceError):
            return b""

    def refuse(self) -> None:
        """Discard all waiting and future chunks."""
        self._receive.close()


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
