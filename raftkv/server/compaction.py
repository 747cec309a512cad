"""Automatic compaction, which retains history for a set time or number of revisions."""

from __future__ import annotations

from collections import deque
from typing import Any, Final

import attrs

from raftkv.mvcc.machine import Machine
from raftkv.server.inbox import Inbox, Proposal, ReplyTo

PERIOD_SECONDS: Final = 5.0
"""Between two compactions by the number of revisions. Nothing waits for it."""
SAMPLES: Final = 10
"""Compaction by time happens this often within the retention, so up to a tenth more is kept."""


@attrs.frozen
class Retention:
    """A history retention policy, by time or by revisions. One of the two is positive."""

    seconds: float = 0.0
    revisions: int = 0


class Compactor(ReplyTo):
    """Proposes compactions. Every member notes its revisions, so a new leader can continue."""

    def __init__(self, retention: Retention, inbox: Inbox) -> None:
        self.period_seconds = retention.seconds / SAMPLES or PERIOD_SECONDS
        self._retention = retention
        self._inbox = inbox
        self._samples: deque[int] = deque(maxlen=SAMPLES + 1)

    def step(self, machine: Machine, *, leads: bool) -> None:
        """Sample the revision and, on the leader, propose a compaction. Called once per period."""
        self._samples.append(machine.revision)
        if self._retention.revisions:
            oldest = machine.revision - self._retention.revisions
        else:
            oldest = self._samples[0] if len(self._samples) > SAMPLES else 0
        if leads and oldest > max(machine.compact_revision, 1):
            self._inbox.propose([Proposal(self, 0, ("compact", oldest))])

    def reply(self, request_id: int, result: Any) -> None:
        """Ignore the result: a compaction that failed is made up for in the next period."""
