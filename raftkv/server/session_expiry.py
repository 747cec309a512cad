"""Expires client sessions by having the leader propose a periodic sweep.

Only the sweeps in the log age a session (`raftkv.mvcc.sessions`), so no clock decides what a
replica applies. A lost sweep, or a change of leader, only lets sessions live longer.
"""

from __future__ import annotations

from raftkv.mvcc.machine import Machine
from raftkv.server.inbox import Inbox, Proposal
from raftkv.server.leases import IGNORED


class SessionExpiry:
    def __init__(self, inbox: Inbox, sweep_seconds: float) -> None:
        self._inbox = inbox
        self._seconds = sweep_seconds
        self._due: float | None = None

    def tick(self, machine: Machine, now: float) -> None:
        """Propose a sweep if one is due. Called at each tick of the leader."""
        if self._due is None or not machine.sessions:
            self._due = now + self._seconds
        elif now >= self._due:  # the ticks of an idle leader come late, which must not add up
            self._due = max(self._due + self._seconds, now + self._seconds / 2)
            self._inbox.propose([Proposal(IGNORED, 0, ("session_sweep",))])
