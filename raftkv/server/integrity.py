"""Detects that this member has lost data, and keeps it out of the cluster from then on.

A member that has forgotten votes or entries must not count towards a majority. If its peers reveal
the loss, it keeps running to report it in its status, but exchanges no Raft messages and answers no
reads. If its log is deleted while it runs, it raises DataLost.

Owns: the reason of the loss, and its record on the disk.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence

import trio

from raftkv.base.host import Disk
from raftkv.errors import DataLost, StorageFailed, Unavailable
from raftkv.raft.messages import Heartbeat, Message
from raftkv.storage.loss import record_loss, recorded_loss
from raftkv.storage.records import ADVICE
from raftkv.storage.replay import is_segment

log = logging.getLogger(__name__)

CHECK_SECONDS = 1.0
"""How often a running member checks that its WAL has not been deleted."""


def require_log(disk: Disk) -> None:
    """Raise DataLost if the directory has no log."""
    try:
        found = any(is_segment(name) for name in disk.names())
    except FileNotFoundError:
        found = False
    except OSError:
        return  # for example, no file descriptor is free; that says nothing about the log
    if not found:
        raise DataLost(f"{DataLost.text}: its log is missing; {ADVICE}")


class Integrity:
    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        self._found = trio.Event()
        self._check_at = trio.current_time() + CHECK_SECONDS
        self.data_lost = recorded_loss(disk)
        """Why this member's data is lost; empty if it is not."""
        if self.data_lost:
            log.error("%s: %s", DataLost.text, self.data_lost)

    def require_data(self) -> None:
        """Raise Unavailable if the data is lost, so that the client asks another member."""
        if self.data_lost:
            raise Unavailable(DataLost.text)

    def report_loss(self, reason: str) -> None:
        if not self.data_lost:
            log.error("%s: %s", DataLost.text, reason)
            self.data_lost = reason
            self._found.set()

    def check_heartbeats(self, messages: Sequence[Message], last_index: int) -> None:
        """Detect a truncated log, since a heartbeat commits only entries that we acknowledged."""
        for message in messages:
            if type(message) is Heartbeat and message.commit > last_index:
                self.report_loss(
                    f"it has acknowledged entry {message.commit}, but its log ends at "
                    f"{last_index}; {ADVICE}"
                )

    def tick(self, now: float) -> None:
        """Check from time to time that the log exists. Raises DataLost."""
        if now >= self._check_at and not self._found.is_set():
            self._check_at = now + CHECK_SECONDS
            require_log(self._disk)

    async def run(self) -> None:
        """Record a loss when it is found. Raises DataLost, StorageFailed."""
        await self._found.wait()
        require_log(self._disk)
        try:
            await record_loss(self._disk, self.data_lost)
        except OSError as error:
            raise StorageFailed(f"the loss of data can't be recorded: {error}") from error
