"""The follower: appends the leader's entries and acknowledges what is durable.

Owns: becoming a follower, and handling AppendEntries, Heartbeat and InstallSnapshot. Elections
start in candidate.py.
"""

from __future__ import annotations

from raftkv.raft import turns
from raftkv.raft.core import Core
from raftkv.raft.effects import Role
from raftkv.raft.membership import Configuration
from raftkv.raft.messages import (
    AppendEntries,
    AppendResponse,
    Heartbeat,
    HeartbeatResponse,
    InstallSnapshot,
)

FORGET_TICKS_MAX = 3


def become_follower(core: Core, term: int, leader: int) -> None:
    """Enter `term` as a follower of `leader`, which is 0 if unknown."""
    assert leader != core.id
    core.reset(term)
    core.enter(Role.FOLLOWER)
    core.leader = leader
    if leader:
        core.eager = False


def forget_leader(core: Core) -> None:
    """Start an election soon, because the leader's connection has closed.

    Otherwise the voters ignore candidates for an election timeout, as the leader's lease is still
    valid for them. This is safe. If the leader is alive, a majority refuses the pre-vote, or its
    next message arrives before the campaign. Turns, or a random time, avoid split votes.
    """
    if core.role is Role.FOLLOWER and core.leader:
        core.election_reason = f"the connection from leader {core.leader} was closed"
        if core.config.campaign_in_turn:
            delay = turns.first_delay(core, ticks_max=1) or core.election_timeout
        else:
            delay = core.rng.randint(1, FORGET_TICKS_MAX)
        core.leader = 0
        core.election_elapsed = max(core.election_elapsed, core.election_timeout - delay)


def _heard(core: Core, leader: int) -> None:
    assert core.leader in (0, leader), f"two leaders in term {core.term}: {core.leader}, {leader}"
    core.leader = core.last_leader = leader
    core.election_elapsed = 0
    core.eager = False


def handle_append_entries(core: Core, message: AppendEntries) -> None:
    """Append the entries, or reject them if the logs differ (paper figure 2, rules 2 to 5)."""
    _heard(core, message.sender)
    core.known_commit = max(core.known_commit, message.commit)
    log = core.log
    prev_index = message.prev_index
    if prev_index < log.commit:
        _accept(core, message, log.commit)  # an old message; committed entries always match
        return
    if log.term_at(prev_index) != message.prev_term:
        _reject(core, message)
        return
    entries = message.entries
    last = prev_index
    if entries:
        last = entries[-1].index
        position = log.find_conflict(entries)
        if position is not None:
            first_new = entries[position].index
            if first_new <= log.last_index:
                core.truncate_log_from(first_new)
            core.append_to_log(entries[position:] if position else entries)
    log.commit_to(min(message.commit, last))
    _accept(core, message, last)


def _accept(core: Core, message: AppendEntries, index: int) -> None:
    if message.reply:
        _acknowledge(core, message.sender, index)


def _acknowledge(core: Core, leader: int, index: int) -> None:
    """Promise that the log is durable up to `index`.

    One acknowledgement per batch is enough: within a term the leader's log only grows, so the
    highest index covers the others.
    """
    outbox = core.after_sync
    if outbox:
        last = outbox[-1]
        if type(last) is AppendResponse and not last.rejected and last.term == core.term:
            assert last.to == leader
            index = max(index, last.index)
            outbox.pop()
    outbox.append(AppendResponse(leader, core.id, core.term, index, False, 0, 0))


def _reject(core: Core, message: AppendEntries) -> None:
    """Send a hint where the logs may match.

    It skips whole terms: entries whose term is higher than the leader's at this index cannot match
    (paper 5.3, last paragraphs).
    """
    hint, term = core.log.last_index_with_term_at_most(message.prev_index, message.prev_term)
    assert hint <= message.prev_index
    core.after_sync.append(
        AppendResponse(message.sender, core.id, core.term, message.prev_index, True, hint, term)
    )


def handle_heartbeat(core: Core, message: Heartbeat) -> None:
    _heard(core, message.sender)
    core.log.commit_to(message.commit)
    core.before_sync.append(HeartbeatResponse(message.sender, core.id, core.term, message.sequence))


def handle_install_snapshot(core: Core, message: InstallSnapshot) -> None:
    """Install the snapshot, unless the log contains all its entries.

    Its configuration may lack this member: it may be older than the entry that adds us.
    """
    _heard(core, message.sender)
    log, meta = core.log, message.snapshot.meta
    if meta.index > log.commit:
        if log.term_at(meta.index) == meta.term:
            log.commit_to(meta.index)  # the entries are here; only the commit index is new
        else:
            log.install(message.snapshot)
            core.replace_configuration(meta.index, Configuration(meta.voters, meta.learners))
            core.snapshot_unsaved = True
    assert log.commit >= meta.index
    _acknowledge(core, message.sender, log.commit)
