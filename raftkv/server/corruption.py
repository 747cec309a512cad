"""Compares the members' states at run time, to detect a member whose state differs.

Periodically, the leader writes the checksum of its state at the last comparison into the log. All
members computed theirs at the same index. A member with another checksum has diverged, for whatever
reason (in 2022, etcd had such an inconsistency that stayed undetected for months). It raises
Corrupt and stops; after a restart it rebuilds its state from snapshot and log.

Entries that were in the log at start are not checked again. So if it was the leader that diverged,
the others stop once, rebuild their state from the log, and continue.
`raftkv hash` shows which member differs.
Owns: the time of the next comparison.
"""

from __future__ import annotations

from typing import Any, Final

from raftkv.base.kv.commands import Check
from raftkv.base.kv.results import CheckResult
from raftkv.errors import Corrupt
from raftkv.mvcc.machine import Machine
from raftkv.server.inbox import Inbox, Proposal, ReplyTo

CHECK: Final = "check"


class CorruptionChecker(ReplyTo):
    def __init__(self, inbox: Inbox, seconds: float, restored_to: int) -> None:
        """Set up a comparison every `seconds`.

        `restored_to`: the last index of the log that this member started with.
        """
        self._inbox = inbox
        self._seconds = seconds
        self._restored_to = restored_to
        self._next: float | None = None

    def tick(self, machine: Machine, now: float) -> None:
        """Propose a comparison if one is due and the state has changed. Leader only."""
        if self._next is None:
            self._next = now + self._seconds
        elif now >= self._next:
            self._next = now + self._seconds
            if machine.revision != machine.mark[0]:
                self._inbox.propose([Proposal(self, 0, (CHECK, *machine.mark))])

    def applied(self, index: int, command: Check, result: CheckResult) -> None:
        """Raise Corrupt if this member's state differs from the leader's."""
        _, revision, _ = command
        _, is_equal = result
        if index > self._restored_to and not is_equal:
            raise Corrupt(
                f"{Corrupt.text}: at revision {revision} this member holds something else than "
                "its leader. It stops; when started again, it rebuilds its state from its snapshot "
                "and log. If this happens again: remove it with `raftkv member remove`, delete its "
                "data directory, and add it under a new name"
            )

    def reply(self, request_id: int, result: Any) -> None:
        """Ignore the result, since the next comparison replaces a lost one."""
