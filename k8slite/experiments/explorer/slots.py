"""Limits how many plans work at a time. One that only waits for its operator does not count."""

from __future__ import annotations

import threading

__all__ = ["Slot"]


class Slot:
    """The claim of one plan on a share of the processors."""

    def __init__(self, free: threading.Semaphore, *, exclusive: bool) -> None:
        """`exclusive`: two processes of the operator cannot run side by side."""
        self.exclusive = exclusive
        self._free = free
        self._is_held = False

    def take(self) -> None:
        if not self._is_held:
            self._free.acquire()
            self._is_held = True

    def give_up(self) -> None:
        """Let another plan begin. This one has little left to do, and does it without a slot."""
        if not self.exclusive:
            self.release()

    def release(self) -> None:
        if self._is_held:
            self._is_held = False
            self._free.release()
