"""Runs one step for many items, with a limit on how many run at once."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import TypeVar

import trio

T = TypeVar("T")


async def for_each(items: Sequence[T], step: Callable[[T], Awaitable[None]], limit: int) -> None:
    """Run `step` for each item, starting them in order, and at most `limit` at a time."""
    if not items:
        return
    left = iter(items)

    async def work() -> None:
        for item in left:
            await step(item)
            await trio.lowlevel.checkpoint()  # a step may have had nothing to wait for

    async with trio.open_nursery() as nursery:
        for _ in range(min(limit, len(items))):
            nursery.start_soon(work)
