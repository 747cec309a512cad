"""Errors that a caller of RaftNode is expected to handle.

A broken invariant is an AssertionError, which must not be caught.
"""

from __future__ import annotations


class RaftError(Exception):
    """Base class. The request changed nothing."""


class NotLeader(RaftError):
    """Raised when this node is not the leader. `leader` is the leader's ID, or 0 if unknown."""

    def __init__(self, leader: int) -> None:
        super().__init__(f"not the leader; known leader: {leader or 'none'}")
        self.leader = leader


class ProposalDropped(RaftError):
    """The leader did not append the proposal. It may be retried later."""


class ChangeRefused(RaftError):
    """Raised when a membership change is not allowed, or not yet. The message explains why."""


class ChangeTooEarly(ChangeRefused):
    """Raised while another change is in progress, or just after an election. Retry later."""


class LearnerBehind(ChangeRefused):
    """A learner cannot be promoted because it is not connected or lags behind."""


class QuorumAtRisk(ChangeRefused):
    """Raised when a membership change would leave the reachable voters without a majority."""


class TransferRefused(RaftError):
    """Raised when leadership cannot be transferred to this member. The message explains why."""


class MessageError(RaftError, ValueError):
    """Data from a peer that is not a valid message."""
