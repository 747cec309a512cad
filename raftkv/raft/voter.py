"""Voting, the same in every role (paper 5.2, 5.4.1; thesis 9.6).

Responses are sent after the sync, so a vote is durable before the candidate learns of it.
"""

from __future__ import annotations

from raftkv.raft import turns
from raftkv.raft.core import Core
from raftkv.raft.messages import (
    PreVoteResponse,
    RequestPreVote,
    RequestVote,
    VoteResponse,
)


def in_lease(core: Core) -> bool:
    """Whether this member has a live leader, so that votes are refused (thesis 4.2.3).

    This keeps removed or partitioned members from disrupting a working cluster. A leader that loses
    its majority steps down, which ends its own lease.
    """
    if not core.config.check_quorum or core.leader == 0:
        return False
    return core.leader == core.id or core.election_elapsed < core.config.election_ticks


def handle_request_pre_vote(core: Core, message: RequestPreVote) -> None:
    """Answer without changing term or vote. Learners answer too, as they may be voters by now."""
    free = message.term > core.term or core.vote == message.sender
    free = free or (core.vote == 0 and core.leader == 0)
    granted = free and core.log.is_up_to_date(message.last_index, message.last_term)
    term = message.term if granted else core.term
    core.after_sync.append(PreVoteResponse(message.sender, core.id, term, granted))
    if granted:
        turns.give_way(core, message)


def handle_request_vote(core: Core, message: RequestVote) -> None:
    """Grant at most one vote per term. A repeated request gets it again, in case it was lost."""
    assert message.term == core.term
    free = core.vote == message.sender or (core.vote == 0 and core.leader == 0)
    granted = free and core.log.is_up_to_date(message.last_index, message.last_term)
    if granted:
        core.vote = message.sender
        core.election_elapsed = 0
    assert not granted or core.vote == message.sender
    core.after_sync.append(VoteResponse(message.sender, core.id, core.term, granted))
