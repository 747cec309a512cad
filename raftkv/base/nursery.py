"""A nursery for background tasks that raises a single error without an ExceptionGroup."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import trio


@asynccontextmanager
async def open_background() -> AsyncIterator[trio.Nursery]:
    """Open a nursery whose tasks are cancelled when the block exits.

    A single exception, of the body or of a task, comes out as itself, so that the caller's
    `except ApiError` works; several at once come out as a group.
    """
    try:
        async with trio.open_nursery() as nursery:
            yield nursery
            nursery.cancel_scope.cancel()
    except BaseExceptionGroup as group:
        error = only_error(group)
        if error is group:
            raise
        raise error from error.__cause__


def first_leaf(error: BaseException) -> BaseException:
    """The first exception in a group, however deeply it is nested."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error


def only_error(group: BaseExceptionGroup[BaseException]) -> BaseException:
    """The error in a group with a single one, otherwise the group."""
    error: BaseException = group
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    return error
