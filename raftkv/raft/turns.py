"""Keeps the followers of a lost leader from splitting the vote (`RaftConfig.campaign_in_turn`).

The followers agree on an order without any message. They do not wait for those before them, which
may be dead: all ask for pre-votes almost at once, and give way when they hear a rival. A rival's
request arrives in half the time that their own pre-vote takes, whatever the round trip is.

If that elects nobody, each tries again in its turn, and later at random times. Without pre-votes,
a campaign cannot be withdrawn, so each waits for its turn. All this affects only when members
campaign, and so cannot affect safety.

The turns are a fifth of the election timeout apart.
"""

from __future__ import annotations

from raftkv.raft.core import Core
from raftkv.raft.effects import Role
from raftkv.raft.messages import RequestPreVote

TURN_TICKS_MIN = 2  # Members tick up to one tick apart, so this leaves one for each campaign.
TURNS = 5
"""Turns in one election timeout. If that is ten round trips, each campaign gets two."""


def _order(core: Core) -> list[int]:
    """List the followers by their turn. It rotates, so that no faulty member is always first."""
    if not (core.config.campaign_in_turn and core.last_leader):
        return []
    followers = sorted(set(core.configuration.voters) - {core.last_leader})
    return [followers[(turn - core.term) % len(followers)] for turn in range(len(followers))]


def _ticks_until(core: Core, turn: int) -> int:
    return 1 + turn * max(TURN_TICKS_MIN, core.config.election_ticks // TURNS)


def first_delay(core: Core, *, ticks_max: int) -> int:
    """Return the ticks from the loss of the leader to the first campaign, or 0 without a turn.

    `ticks_max` applies if that campaign begins with a pre-vote.
    """
    order = _order(core)
    if not core.leader or core.id not in order:
        return 0
    delay = _ticks_until(core, order.index(core.id))
    if core.config.pre_vote:
        return min(delay, ticks_max)
    return delay if delay < core.config.election_ticks else 0


def retry_in_turn(core: Core) -> None:
    """Schedule the second campaign. The first follower has had its turn, and now comes last."""
    order = _order(core)
    if core.id in order:
        delay = _ticks_until(core, order.index(core.id) or len(order))
        core.election_elapsed = max(0, core.election_timeout - delay)


def give_way(core: Core, rival: RequestPreVote) -> None:
    """Postpone our campaign for a rival that got our pre-vote, unless the rival gives way to us.

    A member does so only once, so a rival that keeps asking but cannot win blocks no election.
    """
    order = _order(core)
    if core.id not in order or rival.sender not in order or rival.term <= core.term:
        return
    has_our_log = (rival.last_index, rival.last_term) == (core.log.last_index, core.log.last_term)
    is_after_us = order.index(rival.sender) > order.index(core.id)
    if core.role is Role.PRE_CANDIDATE and has_our_log and is_after_us:
        return
    core.enter(Role.FOLLOWER)
    retry_in_turn(core)
    core.leader = core.last_leader = 0
