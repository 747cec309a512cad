"""Reports a member's part in elections, its first commit, its checksums, and changes of users."""

from __future__ import annotations

import logging
from typing import Final

from raftkv.base.kv.commands import Command
from raftkv.base.reports import report
from raftkv.mvcc.machine import Machine
from raftkv.raft.effects import Role
from raftkv.raft.messages import Entry
from raftkv.raft.node import RaftNode

log = logging.getLogger("raftkv.server.replica")

CHECKSUM_ENTRIES: Final = 64
"""All members report at the multiples of this index, so that their checksums can be compared."""
SHOWN_ARGUMENTS: Final = {"auth_enable": 0, "user_add": 1, "user_change_password": 1}
"""For the commands whose further arguments are secret."""


class Reporter:
    """Reports each change of a member's role once."""

    def __init__(self, node: RaftNode) -> None:
        self._node = node
        self._reported: tuple[Role, int, int] | None = None
        self._election_logged = (0, "")
        self._first_commit_due = 0
        """The term that this member leads without having committed in it, or 0."""

    def check(self) -> None:
        """Report the role, term and leader, if one of them has changed."""
        node = self._node
        role, term = node.role, node.term
        campaigns = role is Role.PRE_CANDIDATE or role is Role.CANDIDATE
        if campaigns:
            self._log_election()
        if (role, term, node.leader) != self._reported:
            self._reported = (role, term, node.leader)
            self._first_commit_due = term if role is Role.LEADER else 0
            reason = node.election_reason if campaigns else ""
            report("role", role=role.value, term=term, leader=node.leader, reason=reason)

    def applied(self, entry: Entry, machine: Machine) -> None:
        """Report a leader's first commit and any due checksum, after an entry is applied."""
        if entry.term == self._first_commit_due:
            self._first_commit_due = 0
            report("firstCommit", term=entry.term, entry=entry.index)
        if not entry.index % CHECKSUM_ENTRIES:
            report(
                "checksum", applied=entry.index, revision=machine.revision, digest=machine.digest
            )

    def changed_users(self, command: Command) -> None:
        """Log a change of users or roles, without its hash of a password or its secret."""
        if command[0] == "auth_disable":
            log.warning("users are switched off: every client may do everything")
            return
        name, *arguments = command
        shown = arguments[: SHOWN_ARGUMENTS.get(name)]
        log.info("users changed: %s", " ".join([name, *(f"{each!r:.100}" for each in shown)]))

    def _log_election(self) -> None:
        """Log why an election began: once, however often the member asks for votes."""
        node = self._node
        election = (node.term + (node.role is Role.PRE_CANDIDATE), node.election_reason)
        if election != self._election_logged:
            self._election_logged = election
            log.info("election term=%d reason=%s", *election)
