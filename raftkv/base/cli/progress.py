"""A progress bar with the remaining time. Shown only on a terminal."""

from __future__ import annotations

import contextlib
import shutil
import sys
import time
from collections.abc import AsyncIterator, Iterator
from typing import TextIO

import trio

from raftkv.base.nursery import only_error

WIDTH = 24
REDRAW_SECONDS = 0.25


class Progress:
    """Steps of planned durations. The estimate improves with the actual durations."""

    def __init__(self, planned_seconds: float, stream: TextIO) -> None:
        self._stream = stream
        self._planned = max(planned_seconds, 0.001)
        self._done = 0.0
        self._began = time.monotonic()
        self._step = ("", 0.0, self._began)

    @contextlib.contextmanager
    def step(self, what: str, seconds: float) -> Iterator[None]:
        """Mark a step, which counts as `seconds` of the planned time."""
        self._step = (what, seconds, time.monotonic())
        try:
            yield
        finally:
            self._done += seconds
            self._step = ("", 0.0, time.monotonic())

    def draw(self) -> None:
        what, seconds, since = self._step
        now = time.monotonic()
        share = (self._done + min(now - since, seconds)) / self._planned
        line = f"{bar(share, now - self._began, self._planned)}  {what}"
        self._stream.write(status_line(line))
        self._stream.flush()

    async def run(self) -> None:
        """Redraw periodically, until cancelled."""
        try:
            while True:
                self.draw()
                await trio.sleep(REDRAW_SECONDS)
        finally:
            self._stream.write(status_line(""))
            self._stream.flush()


@contextlib.asynccontextmanager
async def open_progress(
    planned_seconds: float, stream: TextIO | None = None
) -> AsyncIterator[Progress]:
    """Show a progress bar for all steps during the block, on `stream` or standard error."""
    stream = sys.stderr if stream is None else stream
    progress = Progress(planned_seconds, stream)
    try:
        async with trio.open_nursery() as nursery:
            if stream.isatty():
                nursery.start_soon(progress.run)
            yield progress
            nursery.cancel_scope.cancel()
    except BaseExceptionGroup as group:
        raise only_error(group) from None


def bar(share: float, spent: float, planned: float) -> str:
    """A line such as `[######------] 50%, 1:05 left`. At first, it relies on the planned time."""
    share = min(max(share, 0.0), 1.0)
    left = spent / share * (1 - share) if share > 0.05 else max(planned * (1 - share), 0.0)
    minutes, seconds = divmod(round(left), 60)
    return f"{meter(share)} {share:4.0%}, {minutes}:{seconds:02} left"


def meter(share: float) -> str:
    """A bar such as `[######------]`, filled to a share from 0 to 1."""
    full = round(min(max(share, 0.0), 1.0) * WIDTH)
    return f"[{'#' * full:-<{WIDTH}}]"


def status_line(text: str) -> str:
    """Output that replaces a terminal's current line by the text, cut so that it does not wrap."""
    return f"\r\x1b[K{text[: shutil.get_terminal_size().columns - 1]}"
