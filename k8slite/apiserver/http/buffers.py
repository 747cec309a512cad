"""Limits the memory that large requests or responses take while they wait for their clients."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

import trio

BYTES_MAX = 256 * 1024 * 1024
SMALL_BYTES_MAX = 32 * 1024
"""Up to this size, the limit for connections is enough."""
LOOK_SECONDS = 0.02

GiveUp = Callable[[], bool]
"""Asks the holder of a buffer to drop it. Returns whether it does."""


class Buffers:
    """Accounts for buffers in one direction. Over the limit, the stalest are reclaimed first."""

    def __init__(self) -> None:
        self._sizes: dict[GiveUp, int] = {}
        self._total = 0

    def hold(self, give_up: GiveUp, size: int) -> None:
        """Set the size of a holder's buffer; 0 releases it."""
        self._total += size - self._sizes.pop(give_up, 0)
        if size:
            self._sizes[give_up] = size
            self._make_room()

    @contextmanager
    def holding(self, size: int, give_up: GiveUp | None = None) -> Iterator[None]:
        give_up = give_up or (lambda: False)
        self.hold(give_up, size)
        try:
            yield
        finally:
            self.hold(give_up, 0)

    async def wait_room(self) -> None:
        """Wait until another buffer may be made. Not a checkpoint if there is room."""
        while not self._make_room():  # holders give up as time passes
            await trio.sleep(LOOK_SECONDS)

    def _make_room(self) -> bool:
        while self._total > BYTES_MAX:
            dropped = next((give_up for give_up in self._sizes if give_up()), None)
            if dropped is None:
                return False
            self._total -= self._sizes.pop(dropped)
        return True
