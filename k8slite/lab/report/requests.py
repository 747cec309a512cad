"""Packs the requests of a load into columns, at about four bytes each, for `assets/requests.js`.

A page holds every request, so that zooming in always ends at single ones.
"""

from __future__ import annotations

import base64
import sys
import zlib
from array import array
from collections.abc import Iterable
from itertools import compress
from typing import Any, Final

from k8slite.lab.journal import Op

TICKS_PER_SECOND: Final = 100_000
TICKS_MAX: Final = 2**31 - 1
KINDS_MAX: Final = 4000
"""The most kinds of requests, since errors with a port or name all differ. More lose their text."""
ERROR_LENGTH_MAX: Final = 300


class Requests:
    """The time, latency and kind of each request of one load, in the order of their arrival."""

    def __init__(self, name: str, ops: Iterable[Op] = ()) -> None:
        self._name = name
        self._due = array("q")
        self._latency = array("i")
        self._kind = array("i")
        self._kinds: dict[tuple[str, str, str], int] = {}
        for op in ops:
            self.add(op)

    def __len__(self) -> int:
        return len(self._due)

    def add(self, op: Op) -> None:
        self.append(op.t, op.end, (op.kind, op.outcome, op.error[:ERROR_LENGTH_MAX]))

    def append(self, due: float, end: float, kind: tuple[str, str, str]) -> None:
        """Add a request. `kind` is its operation, its outcome and its error."""
        if kind not in self._kinds and len(self._kinds) >= KINDS_MAX:
            kind = (*kind[:2], kind[2] and "see the journal for the error")
        self._kind.append(self._kinds.setdefault(kind, len(self._kinds)))
        self._due.append(round(due * TICKS_PER_SECOND))
        self._latency.append(min(max(round((end - due) * TICKS_PER_SECOND), 0), TICKS_MAX))

    def forget(self, before: float) -> None:
        """Drop the requests that were due before a time."""
        kept = [due >= before * TICKS_PER_SECOND for due in self._due]
        for column in (self._due, self._latency, self._kind):
            column[:] = array(column.typecode, compress(column, kept))

    def to_json(self, first: int = 0) -> dict[str, Any]:
        """Encode the requests from position `first` on.

        `columns` holds three columns of 32-bit integers, compressed: the time since the previous
        request (the first: since `origin`), the latency, and a position in `kinds`.
        """
        origin = previous = self._due[first] if first < len(self) else 0
        columns = array("i")
        for due in self._due[first:]:
            step = min(max(due - previous, -TICKS_MAX), TICKS_MAX)
            columns.append(step)
            previous += step
        columns += self._latency[first:] + self._kind[first:]
        if sys.byteorder == "big":
            columns.byteswap()
        return {
            "name": self._name,
            "origin": origin,
            "kinds": list(self._kinds),
            "columns": base64.b64encode(zlib.compress(columns, 4)).decode(),
        }
