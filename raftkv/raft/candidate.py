"""Running for election as pre-candidate and candidate (paper 5.2; thesis 9.6).

Owns: campaigns, their votes, and their triggers: the election timeout and TimeoutNow. A
pre-candidate keeps its term and vote and only asks whether it could win. So a member that was
partitioned does not return with a higher term and depose a working leader.
"""

from __future__ import annotations

from raftkv.raft import follower, leader, turns
from raftkv.raft.core import Core
from raftkv.raft.effects import Role
from raftkv.raft.messages import (
    AppendEntries,
    Heartbeat,
    InstallSnapshot,
    PreVoteResponse,
    RequestPreVote,
    RequestVote,
    TimeoutNow,
    VoteResponse,
)
from raftkv.raft.quorum import Ballot, count_votes

EAGER_TICKS = 2
"""Between the pre-votes of a member that has just started. Late answers count for the next one, so
this may be shorter than a round trip."""


def tick_election(core: Core) -> None:
    """Handle a tick of a follower, pre-candidate or candidate."""
    core.election_elapsed += 1
    if core.election_elapsed >= _timeout(core) and core.promotable:
        core.election_elapsed = 0
        if core.leader:
            core.election_reason = f"leader {core.leader} was silent for an election timeout"
        elif core.role is Role.CANDIDATE:
            core.election_reason = f"the election of term {core.term} had no winner"
        is_first_attempt = core.role is Role.FOLLOWER
        campaign(core)
        if is_first_attempt:
            turns.retry_in_turn(core)


def is_about_to_campaign(core: Core) -> bool:
    """Whether the next tick makes a follower campaign against its leader."""
    return bool(core.leader) and core.election_elapsed + 1 >= _timeout(core) and core.promotable


def _timeout(core: Core) -> int:
    """Return after how many ticks of silence this member campaigns.

    Random timeouts only serve to keep candidates apart. Followers of the same leader can do that
    without the extra wait, by taking turns. The first turn comes one tick after the leader's lease
    has ended, because the other voters ignore candidates until it has ended for them too. The
    other followers ask one tick later, so they usually give way before they have started.
    """
    if core.eager and core.role is Role.PRE_CANDIDATE:
        return EAGER_TICKS
    if delay := turns.first_delay(core, ticks_max=2):
        return core.config.election_ticks + delay
    return core.election_timeout


def campaign(core: Core, *, transfer: bool = False) -> None:
    """Start an election if eligible. `transfer` means that the leader sent TimeoutNow."""
    if not core.promotable or core.role is Role.LEADER:
        return
    if core.config.pre_vote and not transfer:
        _become_pre_candidate(core)
    else:
        _become_candidate(core, transfer)


def _become_pre_candidate(core: Core) -> None:
    core.enter(Role.PRE_CANDIDATE)
    core.leader = 0
    core.votes = {core.id: True}
    core.election_elapsed = 0
    log = core.log
    for voter in core.configuration.voters:
        if voter != core.id:
            core.after_sync.append(
                RequestPreVote(voter, core.id, core.term + 1, log.last_index, log.last_term)
            )
    _count(core)


def _become_candidate(core: Core, transfer: bool) -> None:
    """Start a campaign. Its own vote counts only when it is durable; see count_own_vote."""
    core.reset(core.term + 1)
    core.enter(Role.CANDIDATE)
    core.vote = core.id
    log = core.log
    for voter in core.configuration.voters:
        if voter != core.id:
            core.after_sync.append(
                RequestVote(voter, core.id, core.term, log.last_index, log.last_term, transfer)
            )


def count_own_vote(core: Core) -> None:
    """Count our own vote if this campaign's term and vote are now durable."""
    if core.role is not Role.CANDIDATE or core.id in core.votes:
        return
    if core.durable.term == core.term and core.durable.vote == core.id:
        core.votes[core.id] = True
        _count(core)


def _count(core: Core) -> None:
    assert core.role in (Role.PRE_CANDIDATE, Role.CANDIDATE)
    ballot = count_votes(core.configuration.voters, core.votes)
    if ballot is Ballot.WON:
        if core.role is Role.PRE_CANDIDATE:
            _become_candidate(core, transfer=False)
        else:
            leader.become_leader(core)
    elif ballot is Ballot.LOST:
        follower.become_follower(core, core.term, 0)


def handle_pre_vote_response(core: Core, message: PreVoteResponse) -> None:
    """Count a pre-vote. A granted one counts only for the requested term, which is ours + 1."""
    assert core.role is Role.PRE_CANDIDATE
    if message.granted and message.term != core.term + 1:
        return
    core.votes.setdefault(message.sender, message.granted)
    _count(core)


def handle_vote_response(core: Core, message: VoteResponse) -> None:
    assert message.term == core.term
    core.votes.setdefault(message.sender, message.granted)
    _count(core)


def handle_timeout_now(core: Core, message: TimeoutNow) -> None:
    """Campaign at once, without a pre-vote, because the leader is handing over to this member."""
    assert message.term == core.term
    core.election_reason = f"leader {message.sender} handed over its leadership"
    campaign(core, transfer=True)


def handle_append_entries(core: Core, message: AppendEntries) -> None:
    """Follow the candidate that has won the election of this term, and take its entries."""
    follower.become_follower(core, core.term, message.sender)
    follower.handle_append_entries(core, message)


def handle_heartbeat(core: Core, message: Heartbeat) -> None:
    follower.become_follower(core, core.term, message.sender)
    follower.handle_heartbeat(core, message)


def handle_install_snapshot(core: Core, message: InstallSnapshot) -> None:
    follower.become_follower(core, core.term, message.sender)
    follower.handle_install_snapshot(core, message)
