"""The log of a run, and its hash.

Pure. Two runs with the same seed must write the same lines: delivered packets, syncs, crashes,
faults, and lines added by a scenario. The hash covers all lines. Only the last lines are kept for
reading.
"""

from __future__ import annotations

import collections
import hashlib

TAIL_LINES_MAX = 400
EVENTS_MAX = 15
_BATCH = 512


class Trace:
    """Collects lines and computes their hash. With `keep`, all of them stay in `lines`."""

    def __init__(self, *, keep: bool = False) -> None:
        self._hasher = hashlib.blake2b(digest_size=16)
        self._batch: list[str] = []
        self._tail: collections.deque[str] = collections.deque(
            maxlen=None if keep else TAIL_LINES_MAX
        )
        self._count = 0
        self.events: collections.deque[tuple[float, str]] = collections.deque(maxlen=EVENTS_MAX)
        """The last lines that were added as events, with their times."""

    def add_event(self, time: float, line: str) -> None:
        self.events.append((time, line))
        self.add(time, line)

    def add(self, time: float, line: str) -> None:
        self._batch.append(f"{time!r} {line}")
        if len(self._batch) >= _BATCH:
            self._flush()

    def _flush(self) -> None:
        batch = self._batch
        if batch:
            self._hasher.update("\n".join(batch).encode())
            self._hasher.update(b"\n")
            self._tail.extend(batch)
            self._count += len(batch)
            batch.clear()

    @property
    def count(self) -> int:
        """Number of lines written."""
        return self._count + len(self._batch)

    @property
    def lines(self) -> list[str]:
        """The last lines (all of them with `keep`), oldest first."""
        self._flush()
        return list(self._tail)

    def hash(self) -> str:
        self._flush()
        return self._hasher.copy().hexdigest()
