"""Changes of the membership, from the request to the committed entry. Runs in the replica's task.

A configuration holds as soon as it is in the log. If it needs a member that has just died, nothing
commits any more, not even its reversal. So a change waits until a majority of the new configuration
has stored an empty entry that was made after the request arrived. A heartbeat would not do: a
member whose disk hangs still answers those.
"""

from __future__ import annotations

import contextlib
import logging
from typing import Final, NamedTuple, cast

import trio

from raftkv.base.kv.commands import MemberChange
from raftkv.base.kv.results import Result
from raftkv.base.reports import report
from raftkv.errors import KvError, ProposalDropped, TooManyRequests
from raftkv.mvcc.machine import Machine
from raftkv.raft.effects import Role
from raftkv.raft.errors import LearnerBehind, QuorumAtRisk, RaftError
from raftkv.raft.messages import MEMBERSHIP, Entry
from raftkv.raft.node import RaftNode
from raftkv.server.access import Access
from raftkv.server.inbox import Proposal
from raftkv.server.pending import Batch, Pending, fail
from raftkv.server.roster import Roster, change_of, context_of, refusal_of

log = logging.getLogger(__name__)

WAITING_MAX: Final = 16
WAIT_SECONDS_MIN: Final = 2.0
"""A change waits for an election timeout, but at least this long, which allows for a slow sync."""
PROMOTION_PATIENCE: Final = 3
"""How much longer than a request an automatic promotion waits, before it probes again."""


class _Request(NamedTuple):
    proposal: Proposal
    listening: bool
    probed: int
    deadline: float


class MemberChanges:
    def __init__(
        self, node: RaftNode, roster: Roster, pending: Pending, access: Access, seconds: float
    ) -> None:
        """Create a queue in which a change waits up to `seconds` for the members' answers."""
        self._node = node
        self._roster = roster
        self._pending = pending
        self._access = access
        self._seconds = max(seconds, WAIT_SECONDS_MIN)
        self._waiting: list[_Request] = []
        self._promotion_probe = 0
        self._promotion_deadline = 0.0

    def ask(self, proposal: Proposal, listening: bool) -> None:
        """Queue a membership change request on the leader. Raises KvError."""
        assert self._node.role is Role.LEADER  # Otherwise the replica has refused the request.
        self._access.check(proposal.session, proposal.command)
        if len(self._waiting) >= WAITING_MAX:
            raise TooManyRequests
        deadline = trio.current_time() + self._seconds
        try:
            self._waiting.append(_Request(proposal, listening, self._node.probe(), deadline))
        except RaftError as error:
            raise refusal_of(error) from error

    def tick(self, machine: Machine) -> None:
        """Probe the members while a learner waits to become a voter."""
        now = trio.current_time()
        if not self._roster.future_voters(self._node, machine.members):
            self._promotion_probe = 0
        elif not self._promotion_probe or now >= self._promotion_deadline:
            with contextlib.suppress(RaftError):
                self._promotion_probe = self._node.probe()
                self._promotion_deadline = now + PROMOTION_PATIENCE * self._seconds

    def advance(self, machine: Machine, applied: int) -> None:
        """Propose or refuse the changes for which that can be decided now."""
        if not (self._waiting or self._promotion_probe):
            return
        waiting, self._waiting = self._waiting, []
        if self._node.role is not Role.LEADER:
            self._promotion_probe = 0
            fail([request.proposal for request in waiting], ProposalDropped())
            return
        for request in waiting:
            try:
                if not self._propose(request, machine, applied):
                    self._waiting.append(request)
            except KvError as error:
                fail([request.proposal], error)
        if self._promotion_probe:
            self._roster.promote(self._node, machine.members, self._promotion_probe)

    def _propose(self, request: _Request, machine: Machine, applied: int) -> bool:
        """Propose a change, or return False if it has to wait. Raises KvError."""
        node, proposal = self._node, request.proposal
        may_wait = trio.current_time() < request.deadline
        if applied < node.status().commit:
            if may_wait:
                return False
            raise ProposalDropped("etcdserver: this member is behind; try again")
        self._access.check(proposal.session, proposal.command)
        command = cast("MemberChange", proposal.command)
        self._roster.check(command, node.configuration, machine.members, request.listening)
        try:
            index, term = node.propose_membership(change_of(command), request.probed)
        except RaftError as error:
            if may_wait and isinstance(error, QuorumAtRisk | LearnerBehind):
                return False
            raise refusal_of(error) from error
        self._pending.add(index, Batch(term, [proposal]))
        report("membershipProposed", change=command[0].removeprefix("member_"), id=command[1])
        return True


def apply_special(machine: Machine, entry: Entry, batch: Batch | None) -> None:
    """Apply a new leader's empty entry, or a membership change."""
    result: Result = (machine.revision,)
    command = context_of(entry) if entry.kind == MEMBERSHIP else None
    if command is not None:
        result, _ = machine.execute(command)
        log.info("membership changed %s", command)
    if batch is not None:
        # Empty entries have no proposer, and `_propose` gives each change an entry of its own.
        assert entry.kind == MEMBERSHIP
        assert len(batch.proposals) == 1
        for session, request_id, _ in batch.proposals:
            session.reply(request_id, result)
