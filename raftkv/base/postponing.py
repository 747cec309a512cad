"""Postpones the verdict that a silent peer has failed, while a lack of CPU explains its silence.

Unlike in `starvation.py`, every timeout keeps its length. When one expires, its owner asks whether
the silence is excused, and asks again a moment later. So a failure is noticed as soon as the excuse
ends, and each failure that was postponed can be reported. No safety depends on that.

Nothing is excused outside of `excusing`, so a simulation never depends on the real machine.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Callable, Iterator
from contextvars import ContextVar
from typing import Final

import trio

from raftkv.base.nursery import open_background
from raftkv.base.reports import report

SILENCE_SECONDS_MAX: Final = 120.0
"""No longer silence is excused, so a process that hangs is noticed on a busy machine too."""
ASK_AGAIN_SECONDS: Final = 0.25

Excuse = Callable[[float], bool]
"""Says whether starvation explains a silence that has lasted this many seconds."""

_excuse: Final[ContextVar[Excuse | None]] = ContextVar("excuse", default=None)


@contextlib.contextmanager
def excusing(excuse: Excuse) -> Iterator[None]:
    """Use this excuse within the block, and in the tasks that are started from it."""
    token = _excuse.set(excuse)
    try:
        yield
    finally:
        _excuse.reset(token)


def is_excused(silence: float) -> bool:
    """Whether starvation explains a silence that has lasted this many seconds."""
    excuse = _excuse.get()
    return excuse is not None and silence < SILENCE_SECONDS_MAX and excuse(silence)


def postpones(failure: str, silence: float) -> bool:
    """Like `is_excused`, but reports the postponed `failure`, such as "an election"."""
    if not is_excused(silence):
        return False
    report("failurePostponed", failure=failure)
    return True


@contextlib.asynccontextmanager
async def move_on_unless(deadline: float, may_wait: Callable[[], bool]) -> AsyncIterator[None]:
    """Like `trio.move_on_at`, but the block continues past the deadline while `may_wait` holds."""

    async def expire() -> None:
        await trio.sleep_until(deadline)
        while may_wait():
            await trio.sleep(ASK_AGAIN_SECONDS)
        scope.cancel()

    if _excuse.get() is None:
        with trio.move_on_at(deadline):
            yield
        return
    with trio.CancelScope() as scope:
        async with open_background() as nursery:
            nursery.start_soon(expire)
            yield
