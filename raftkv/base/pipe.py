"""A connection within one process, which needs neither a socket nor a task to carry data."""

from __future__ import annotations

from collections.abc import Callable

import trio

from raftkv.base.streams import Wakeup


class PipeEnd(trio.abc.Stream):
    """One end of a pipe. At most one task sends and one receives at a time.

    While the receiver waits in `feed`, the sender's own task passes the data to it. Otherwise one
    message waits for the receiver, and the sender waits until that has been taken.
    """

    other: PipeEnd

    def __init__(self) -> None:
        self._is_closed = False
        self._unread = b""
        self._take: Callable[[bytes], bool] | None = None
        self._failure: Exception | None = None
        self._readable = Wakeup()
        self._writable = Wakeup()

    def send_nowait(self, data: bytes) -> bytes | None:
        """Send without waiting. Return the data if the other end cannot accept it yet."""
        other = self.other
        if self._is_closed or other._is_closed or other._unread:
            return data
        if other._take is None:
            other._unread = data
            other._readable.set()
        else:
            other._deliver(data)
        return None

    def _deliver(self, data: bytes) -> None:
        assert self._take is not None
        try:
            if self._take(data):
                return
        except Exception as error:  # It belongs to the receiver's task.
            self._failure = error
        self._take = None
        self._readable.set()

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        await self.wait_send_all_might_not_block()
        if data:
            self.send_nowait(bytes(data))

    async def wait_send_all_might_not_block(self) -> None:
        await trio.lowlevel.checkpoint()
        while self.other._unread and not (self._is_closed or self.other._is_closed):
            await self._writable.wait()
        if self._is_closed:
            raise trio.ClosedResourceError
        if self.other._is_closed:
            raise trio.BrokenResourceError("the other end is closed")

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        await trio.lowlevel.checkpoint()
        while not (self._unread or self._is_closed or self.other._is_closed):
            await self._readable.wait()
        if self._is_closed:
            raise trio.ClosedResourceError
        return self._read(max_bytes)

    def _read(self, max_bytes: int | None) -> bytes:
        data = self._unread[:max_bytes]
        self._unread = self._unread[len(data) :]
        self.other._writable.set()
        return data

    async def feed(self, take: Callable[[bytes], bool]) -> bool:
        """Pass received data to `take`. Return True if it pauses, and False at the end."""
        await trio.lowlevel.checkpoint()
        if self._unread and not take(self._read(None)):
            return True
        self._take = take
        try:
            while self._take is not None and not (self._is_closed or self.other._is_closed):
                await self._readable.wait()
        finally:
            has_paused, self._take = self._take is None, None
        failure, self._failure = self._failure, None
        if failure is not None:
            raise failure
        return has_paused

    async def aclose(self) -> None:
        self._is_closed = True
        for end in (self, self.other):
            end._readable.set()
            end._writable.set()
        await trio.lowlevel.checkpoint()


def open_pipe() -> tuple[PipeEnd, PipeEnd]:
    one = PipeEnd()
    other = PipeEnd()
    one.other, other.other = other, one
    return one, other
