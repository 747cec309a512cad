"""Forwards the data of a connection in order, and lets each direction hold it back.

This is the core of all relays that delay real connections. A direction goes on reading while
earlier chunks are on their way, so that their delays do not add up.
"""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable

import trio

_FAILURES = (trio.BrokenResourceError, trio.ClosedResourceError, OSError)

Chunk = tuple[bytes, Callable[[], Awaitable[None]]]
"""Data, which is empty at the end of a stream, and a function that waits until it arrives."""
Direction = Callable[[trio.abc.Stream], Awaitable[Chunk]]
"""Reads the next chunk from a stream, and waits until it has left."""


async def forward(
    near: trio.abc.Stream, far: trio.abc.Stream, out: Direction, back: Direction, chunks_max: int
) -> None:
    """Forward until both directions have ended or one fails. The caller closes the streams.

    A direction with `chunks_max` chunks on their way is not read, which slows down the sender.
    """

    async def read(
        source: trio.abc.Stream, direction: Direction, chunks: trio.MemorySendChannel[Chunk]
    ) -> None:
        with contextlib.suppress(*_FAILURES):
            while True:
                await chunks.send(chunk := await direction(source))
                if not chunk[0]:
                    return
        nursery.cancel_scope.cancel()

    async def write(target: trio.abc.Stream, chunks: trio.MemoryReceiveChannel[Chunk]) -> None:
        with contextlib.suppress(*_FAILURES):
            async for data, arrive in chunks:
                await arrive()
                if not data:
                    if isinstance(target, trio.abc.HalfCloseableStream):
                        await target.send_eof()
                    return
                await target.send_all(data)
        nursery.cancel_scope.cancel()

    async with trio.open_nursery() as nursery:
        for source, target, direction in ((near, far, out), (far, near, back)):
            sender, receiver = trio.open_memory_channel[Chunk](chunks_max)
            nursery.start_soon(read, source, direction, sender)
            nursery.start_soon(write, target, receiver)
