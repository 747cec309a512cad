"""Limits how many tests run at once, while the cluster of the next one is already being set up."""

from __future__ import annotations

import contextlib
import fcntl
import tempfile
import time
from collections.abc import Iterator
from typing import Final

import attrs

from k8slite.lab.experiments.progress import say

POLL_SECONDS: Final = 0.1


@attrs.frozen
class Turns:
    """A semaphore for forked workers. Each turn is a lock on one byte of a file.

    Unlike with `multiprocessing.Semaphore`, a worker that is killed gives its turn back.
    """

    _descriptor: int
    _count: int

    @contextlib.contextmanager
    def take(self) -> Iterator[bool]:
        """Wait for a turn, and hold it during the block. Yields whether it had to wait."""
        turn = self._lock_any()
        has_waited = turn is None
        if has_waited:
            say("ready, and waiting for another test to end")
        while turn is None:
            time.sleep(POLL_SECONDS)
            turn = self._lock_any()
        try:
            yield has_waited
        finally:
            fcntl.lockf(self._descriptor, fcntl.LOCK_UN, 1, turn)

    def _lock_any(self) -> int | None:
        for turn in range(self._count):
            with contextlib.suppress(BlockingIOError, PermissionError):
                fcntl.lockf(self._descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, turn)
                return turn
        return None


@contextlib.contextmanager
def open_turns(count: int) -> Iterator[Turns]:
    with tempfile.TemporaryFile() as file:
        yield Turns(file.fileno(), count)
