"""Turns the leader's waiting proposals into log entries, or refuses them."""

from __future__ import annotations

from collections.abc import Callable, Iterable

import attrs

from raftkv.base.kv.commands import Command
from raftkv.errors import ProposalDropped
from raftkv.mvcc.commands import AUTHORIZED
from raftkv.mvcc.machine import Machine
from raftkv.raft import errors as raft_errors
from raftkv.raft.effects import Role
from raftkv.raft.node import RaftNode
from raftkv.server.access import Access
from raftkv.server.entries import entries_of
from raftkv.server.inbox import Inbox, Proposal
from raftkv.server.leases import IGNORED
from raftkv.server.pending import Batch, Pending, fail, refuse_growth
from raftkv.server.quota import SpaceAlarm


@attrs.frozen
class Proposer:
    node: RaftNode
    inbox: Inbox
    pending: Pending
    access: Access
    quota_bytes: int
    unapplied: Callable[[], Iterable[Command]] = tuple
    alarm: SpaceAlarm = attrs.field(factory=SpaceAlarm)

    def propose(self, proposals: list[Proposal], machine: Machine, applied_term: int) -> None:
        assert self.node.role is Role.LEADER  # Otherwise the replica has refused the proposals.
        head = []
        if machine.auth.enabled:
            if applied_term != self.node.term:  # It may not know all keys of a lease yet.
                fail(proposals, ProposalDropped())
                return
            proposals = self.access.permitted_writes(proposals, self.inbox, self.unapplied())
            head = [Proposal(IGNORED, 0, (AUTHORIZED, machine.auth.revision))]
        for data, part in entries_of(self._within_quota(proposals, machine), head):
            try:
                index, term = self.node.propose(data)
            except raft_errors.ProposalDropped:
                fail(part, ProposalDropped())
            else:
                self.pending.add(index, Batch(term, part))

    def is_out_of_space(self, machine: Machine) -> bool:
        """Whether this member would refuse every write that grows the store."""
        is_raised = self.alarm.is_active(machine, self.node.term, self.unapplied())
        return is_raised or machine.size > self.quota_bytes

    def _within_quota(self, proposals: list[Proposal], machine: Machine) -> list[Proposal]:
        """Refuse the proposals for which there is no room, and return the others."""
        quota = self.quota_bytes
        if self.alarm.has_ample_room(machine, quota):
            return proposals
        commands = (proposal.command for proposal in proposals)
        full_at = self.alarm.admit(commands, machine, self.node.term, self.unapplied(), quota)
        if full_at is None:
            return proposals
        return proposals[:full_at] + refuse_growth(proposals[full_at:], machine.sessions, quota)
