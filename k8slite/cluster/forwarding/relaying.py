"""Copies the data of one TCP connection to another."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

import trio

from raftkv.base.streams import GONE

CHUNK_BYTES: Final = 64 * 1024


async def _at_once() -> None:
    """The gate of a relay that holds nothing back."""


async def copy_both_ways(
    one: trio.abc.Stream, other: trio.abc.Stream, gate: Callable[[], Awaitable[None]] = _at_once
) -> None:
    """Copy until both directions have ended or one fails. The caller closes the streams.

    Data and the end of a stream are passed on only when `gate` returns.
    """

    async def copy(source: trio.abc.Stream, target: trio.abc.Stream) -> None:
        with suppress(OSError, *GONE):
            while data := await source.receive_some(CHUNK_BYTES):
                await gate()
                await target.send_all(data)
            if isinstance(target, trio.abc.HalfCloseableStream):
                await gate()
                await target.send_eof()
                return
        await gate()
        nursery.cancel_scope.cancel()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(copy, one, other)
        nursery.start_soon(copy, other, one)
