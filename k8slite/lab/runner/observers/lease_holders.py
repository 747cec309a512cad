"""Keeps the latest records of a Lease, so that the runner can ask who holds it now."""

from __future__ import annotations

from collections import deque
from collections.abc import Collection
from typing import Final

from k8slite.lab.journal import Journal, Record
from k8slite.lab.journal.leadership.lease_updates import updates_of
from k8slite.lab.journal.leadership.leases import Lease
from k8slite.lab.journal.work_records import LeaseUpdated, PodWrite

RECORDS_MAX: Final = 90


class LeaseHolders:
    """Feeds the state machine with the same records that the checks read afterwards."""

    def __init__(self, key: str) -> None:
        self.key = key
        self.duration = 0.0
        """The duration that its last holder gave it, or 0 if it never expires."""
        self.records: deque[PodWrite | LeaseUpdated] = deque(maxlen=RECORDS_MAX)

    def saw_record(self, record: Record) -> None:
        if isinstance(record, PodWrite) and record.renews(self.key):
            self.records.append(record)
        elif isinstance(record, LeaseUpdated) and record.lease == self.key:
            self.records.append(record)
            if record.holder:
                self.duration = record.duration

    def history(self, pods: Collection[str]) -> Lease:
        return Lease(updates_of(Journal(self.records), self.key, self.duration), pods)
