"""Prevents a new request from stalling the member by scanning too many keys."""

from __future__ import annotations

from collections.abc import Callable

import attrs

from raftkv.base.kv.commands import Command
from raftkv.mvcc.commands import unwrapped
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.scans import check_effort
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

    def check_txn(self, command: Command) -> None:
        """Run `check_effort` on a txn, unless the command only asks for its earlier result."""
        machine = self.machine()
        txn = unwrapped(command)
        if txn[0] == "txn" and machine.is_new(command):
            check_effort(machine.store, txn)

    def queue_if_long(self, read: Read) -> bool:
        """Answer a serializable range in steps, if it is long. Raises KvError."""
        return queue_if_long(read, self.readable(), self.long_reads)
