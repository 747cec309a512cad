"""Unreplicated state that a member keeps between the pages of a list (pure)."""

from __future__ import annotations

from collections import deque
from typing import Final, NamedTuple

import attrs

COUNTS_MAX: Final = 256
PIN_SECONDS: Final = 5.0
"""How long a list's revision stays readable after each page, despite compactions."""


class KnownCount(NamedTuple):
    """The number of keys that [key, end) had at a revision."""

    revision: int
    key: bytes
    end: bytes
    keys: int


class CountCache:
    """Remembers how many keys were left after recent pages.

    Each page reports the number of keys in the rest of its range. Counting them again for every
    page would make a list quadratic. A committed revision never changes, so no entry goes stale.
    """

    def __init__(self) -> None:
        self._known: deque[KnownCount] = deque(maxlen=COUNTS_MAX)

    def add(self, count: KnownCount) -> None:
        self._known.append(count)

    def nearest(self, revision: int, key: bytes, end: bytes) -> KnownCount | None:
        """Return the count whose range starts closest before `key`, or at it."""
        matching = (each for each in self._known if each.revision == revision and each.end == end)
        return max((each for each in matching if each.key <= key), default=None)


@attrs.define
class _Pin:
    readers: int = 0
    deadline: float | None = None


class Pins:
    """Tracks the revisions of ranges that the member has split into pages.

    The caller asked for one result, so a compaction must not interrupt it. A pinned revision stays
    in memory until its last page is read, or until nobody has asked for a page for `PIN_SECONDS`.
    """

    def __init__(self) -> None:
        self._pins: dict[int, _Pin] = {}

    def __contains__(self, revision: int) -> bool:
        return revision in self._pins

    def oldest(self, default: int) -> int:
        return min(self._pins, default=default)

    def page_read(self, revision: int, *, is_first: bool, is_last: bool) -> None:
        """Pin a revision at a range's first page, and release it at the last page."""
        pin = self._pins.pop(revision, None) or _Pin(readers=0 if is_first else 1)
        if readers := pin.readers + is_first - is_last:
            self._pins[revision] = _Pin(readers)

    def renew(self, revision: int) -> None:
        """Keep a revision pinned for a reader that is not ready for its next page yet."""
        if pin := self._pins.get(revision):
            pin.deadline = None

    def expire(self, now: float) -> None:
        """Drop the pins of abandoned ranges. Call this periodically."""
        for revision, pin in list(self._pins.items()):
            if pin.deadline is None:
                pin.deadline = now + PIN_SECONDS
            elif now >= pin.deadline:
                del self._pins[revision]
