"""Prevents a new request from stalling the member by scanning too many keys."""

from __future__ import annotations

from collections.abc import Callable

import attrs

from raftkv.mvcc.machine import Machine
from raftkv.server.inbox import Read
from raftkv.server.reading import queue_if_long
from raftkv.server.steps import LongReads


@attrs.frozen
class Effort:
    """Moves long local reads to the background.

    `readable` returns the state machine for a local read, or raises KvError.
    """

    machine: Callable[[], Machine]
    readable: Callable[[], Machine]
    long_reads: LongReads

    def queue_if_long(self, read: Read) -> bool:
        """Answer a serializable range in steps, if it is long. Raises KvError."""
        return queue_if_long(read, self.readable(), self.long_reads)
