"""The leader: replicates entries, commits them, and confirms that it still leads.

Owns: progress of the other members, the commit index, read confirmation and the quorum check.
Handlers only set `flush_due`. One flush per batch then sends each member what it lacks, so a burst
of proposals or responses costs one message per member.
Invariant: all entries from term_start_index on have the leader's own term.
"""

from __future__ import annotations

from raftkv.raft.core import Core
from raftkv.raft.effects import Role
from raftkv.raft.errors import (
    ChangeTooEarly,
    LearnerBehind,
    NotLeader,
    ProposalDropped,
    QuorumAtRisk,
    TransferRefused,
)
from raftkv.raft.follower import become_follower
from raftkv.raft.membership import Change, ChangeKind, Configuration, changed, encode
from raftkv.raft.messages import (
    MEMBERSHIP,
    NORMAL,
    AppendResponse,
    Entry,
    Heartbeat,
    HeartbeatResponse,
    TimeoutNow,
)
from raftkv.raft.progress import Inflights, Progress, State
from raftkv.raft.quorum import has_quorum, majority_index
from raftkv.raft.replication import flush, nudge, send_empty


def become_leader(core: Core) -> None:
    """Append an empty entry: older entries commit only with one of this term (paper 5.4.2)."""
    core.reset(core.term)
    core.enter(Role.LEADER)
    core.leader = core.id
    core.eager = False
    core.uncommitted_bytes = 0
    _follow_configuration(core, active=False)
    core.term_start_index = core.log.last_index + 1
    core.append_to_log((Entry(core.term_start_index, core.term, NORMAL, b""),))
    core.flush_due = True
    assert core.log.last_term == core.term


def _follow_configuration(core: Core, *, active: bool) -> None:
    """Update `progress` to the current members without this one, ordered by id."""
    config = core.config
    known = core.progress
    core.progress = {}
    for member in core.configuration.members:
        if member != core.id:
            core.progress[member] = known.get(member) or Progress(
                core.log.last_index + 1,
                Inflights(config.max_inflight_messages, config.max_inflight_bytes),
                active=active,
            )
    assert core.id not in core.progress


# -- commit ---------------------------------------------------------------------------------------


def _advance_commit(core: Core) -> None:
    """Commit what a majority has stored, if it is of the current term (paper 5.4.2, figure 8).

    A leader that is being removed does not count itself.
    """
    log, progress, own = core.log, core.progress, core.id
    matches = [
        log.stable if voter == own else progress[voter].match for voter in core.configuration.voters
    ]
    index = majority_index(matches)
    if index <= log.commit or index < core.term_start_index:
        return
    first = log.commit < core.term_start_index
    log.commit_to(index)
    core.commit_news()
    assert log.term_at(index) == core.term
    if first:
        for read_id in core.reads.take_waiting():
            read_index(core, read_id)
    if own not in core.configuration.voters and core.history.current_index <= index:
        _retire(core)


def _retire(core: Core) -> None:
    """Step down after our removal is committed, and let the most up-to-date follower campaign."""
    flush(core)
    voters = core.configuration.voters
    best = max(voters, key=lambda voter: core.progress[voter].match)
    core.before_sync.append(TimeoutNow(best, core.id, core.term))
    core.election_reason = f"leader {core.id} was removed from the cluster"
    become_follower(core, core.term, 0)


def own_log_persisted(core: Core) -> None:
    """Count the leader's own disk, which has stored the log up to log.stable."""
    if core.log.stable > core.log.commit:
        _advance_commit(core)


# -- answers --------------------------------------------------------------------------------------


def handle_append_response(core: Core, message: AppendResponse) -> None:
    peer = core.progress.get(message.sender)
    if peer is None:
        return
    peer.active = True
    if message.rejected:
        _handle_rejection(core, peer, message)
        return
    index = message.index
    assert index <= core.log.last_index, f"{message.sender} acknowledged entries never sent to it"
    news = peer.accepted(index)
    state = peer.state
    if state is State.REPLICATE:
        peer.inflights.free_to(index)
    elif state is State.PROBE:
        # A response to a probe shows that the logs match up to `index`.
        peer.become_replicate()
    elif index + 1 >= core.log.first_index:
        peer.become_replicate()  # caught up, by this snapshot or by another
    log = core.log
    if peer.next <= log.last_index:
        core.flush_due = True
    elif peer.commit_sent < log.commit:
        core.commit_news()
    if not news:
        return
    if index > log.commit:
        _advance_commit(core)
    if core.transferee == message.sender:
        _hand_over_if_complete(core)


def _handle_rejection(core: Core, peer: Progress, message: AppendResponse) -> None:
    """Move `next` back, by whole terms if the hint allows it."""
    may_match = message.hint_index
    if message.hint_term > 0:
        may_match, _ = core.log.last_index_with_term_at_most(may_match, message.hint_term)
    if peer.rejected(message.index, may_match):
        core.flush_due = True
    assert peer.match < peer.next


def handle_heartbeat_response(core: Core, message: HeartbeatResponse) -> None:
    peer = core.progress.get(message.sender)
    if peer is None:
        return
    peer.active = True
    if peer.nudge_due:
        peer.nudge_due = False
        nudge(core, message.sender, peer)
    if message.sequence > peer.read_sequence:
        peer.read_sequence = message.sequence
        if core.reads.unconfirmed:
            _confirm_reads(core)


def _confirm_reads(core: Core) -> None:
    reads, own = core.reads, core.id
    answered = {
        voter: reads.sequence if voter == own else core.progress[voter].read_sequence
        for voter in core.configuration.voters
    }
    reads.confirm(majority_index(list(answered.values())))
    if not reads.unconfirmed:
        reads.quickest = [voter for voter, round_ in answered.items() if round_ == reads.sequence]


def handle_rival(core: Core, message: object) -> None:
    raise AssertionError(f"a second leader in term {core.term}: {message!r}")


# -- requests -------------------------------------------------------------------------------------


def require_leader(core: Core) -> None:
    if core.role is not Role.LEADER:
        raise NotLeader(core.leader)


def propose(core: Core, kind: int, data: bytes) -> tuple[int, int]:
    """Append an entry. Raises NotLeader, ProposalDropped."""
    if core.role is not Role.LEADER:
        raise NotLeader(core.leader)
    if core.transferee:
        raise ProposalDropped(f"leadership is being transferred to {core.transferee}")
    if core.id not in core.configuration.voters:
        raise ProposalDropped("this leader is being removed")
    size = core.uncommitted_bytes + len(data)
    if core.uncommitted_bytes and size > core.config.max_uncommitted_bytes:
        raise ProposalDropped(f"{core.uncommitted_bytes} bytes of proposals are uncommitted")
    core.uncommitted_bytes = size
    index = core.log.last_index + 1
    core.append_to_log((Entry(index, core.term, kind, data),))
    core.flush_due = True
    core.quiet_elapsed = 0
    return index, core.term


def probe(core: Core) -> int:
    """Append an empty entry, and return its index. Raises NotLeader, ProposalDropped."""
    return propose(core, NORMAL, b"")[0]


def propose_membership(core: Core, change: Change, probed: int = 0) -> tuple[int, int]:
    """Append a change; return (index, term). Raises NotLeader, ChangeRefused, ProposalDropped."""
    require_leader(core)
    log = core.log
    if log.commit < core.term_start_index:
        raise ChangeTooEarly("this leader has not committed an entry of its term yet; try again")
    if core.history.current_index > log.commit:
        raise ChangeTooEarly("another membership change is in progress; try again")
    configuration = changed(core.configuration, change)
    if change.kind is ChangeKind.ADD_VOTER and change.member in core.configuration.learners:
        _check_promotable(core, change.member, probed)
    _check_live_quorum(core, configuration, change, probed)
    place = propose(core, MEMBERSHIP, encode(configuration, change.context))
    assert core.configuration == configuration
    _follow_configuration(core, active=True)
    # With fewer voters, the responses so far may be a majority, and no more need to come.
    if core.alone and core.reads.wants_round:
        core.reads.begin_round()
    if core.reads.unconfirmed:
        _confirm_reads(core)
    _advance_commit(core)
    return place


def _is_alive(peer: Progress, probed: int) -> bool:
    return peer.match >= probed if probed else peer.active


def _check_promotable(core: Core, member: int, probed: int) -> None:
    peer = core.progress[member]
    lag = core.log.last_index - peer.match
    if not _is_alive(peer, probed) or peer.match == 0 or peer.state is not State.REPLICATE:
        raise LearnerBehind(f"learner {member} is not started or not connected")
    if lag > core.config.promotion_lag_max:
        raise LearnerBehind(f"learner {member} is {lag} entries behind")


def _check_live_quorum(
    core: Core, configuration: Configuration, change: Change, probed: int
) -> None:
    """Refuse a change after which the voters that answer would not be a majority."""
    alive = [id_ for id_, peer in core.progress.items() if _is_alive(peer, probed)]
    if core.log.stable >= probed:
        alive.append(core.id)
    if change.kind is ChangeKind.ADD_VOTER and change.member not in alive:
        alive.append(change.member)  # not a member yet, so it cannot have responded
    if not has_quorum(configuration.voters, alive):
        raise QuorumAtRisk(
            f"of the voters {list(configuration.voters)} then only {sorted(alive)} could be reached"
        )


def read_index(core: Core, read_id: int) -> None:
    """Queue a read for confirmation. Raises NotLeader; ProposalDropped if too many wait."""
    require_leader(core)
    reads, commit = core.reads, core.log.commit
    if reads.pending >= core.config.max_pending_reads:
        raise ProposalDropped(f"{reads.pending} reads are waiting for confirmation")
    if commit < core.term_start_index:
        reads.wait(read_id)
    elif core.alone:
        reads.add_confirmed(read_id, commit)
    else:
        reads.add(read_id, commit)
        core.flush_due = True


def transfer_leadership(core: Core, to: int) -> None:
    """Begin a transfer, for at most an election timeout. Raises NotLeader, TransferRefused."""
    require_leader(core)
    if to == core.id:
        raise TransferRefused(f"{to} leads already")
    if to not in core.configuration.voters:
        raise TransferRefused(f"{to} is not a voter")
    if to == core.transferee:
        return
    core.transferee = to
    core.transfer_elapsed = 0
    _hand_over_if_complete(core)


def _hand_over_if_complete(core: Core) -> None:
    """Send TimeoutNow once the transferee has the whole log; with less it could not win."""
    assert core.transferee in core.progress
    if core.progress[core.transferee].match == core.log.last_index:
        core.before_sync.append(TimeoutNow(core.transferee, core.id, core.term))


def report_unreachable(core: Core, member: int) -> None:
    peer = core.progress.get(member)
    if peer is not None and peer.state is State.REPLICATE:
        peer.become_probe()
        peer.probe_sent = True  # resume after the next heartbeat response


def report_snapshot(core: Core, member: int, ok: bool) -> None:
    peer = core.progress.get(member)
    if peer is None or peer.state is not State.SNAPSHOT:
        return
    if not ok:
        peer.pending_snapshot = 0
    peer.become_probe()
    peer.probe_sent = True  # resume after the follower's response, or the next heartbeat response


# -- time -----------------------------------------------------------------------------------------


def _is_idle(core: Core) -> bool:
    """Whether every follower has the whole log, and no commit, read or transfer is pending.

    Heartbeats then repair no lost messages. They only prevent elections, as entries and reads do.
    """
    last = core.log.last_index
    if not core.idle_ticks or core.log.commit < last or core.reads.pending or core.transferee:
        return False
    return all(p.match == last and p.state is State.REPLICATE for p in core.progress.values())


def spare_ticks(core: Core) -> int:
    """How many of the next ticks need no heartbeat.

    To save CPU time, an idle leader's heartbeats are up to 40% of an election timeout apart.
    A check of the quorum needs one: until they have answered again, the others count as inactive.
    """
    if not _is_idle(core) or not all(peer.active for peer in core.progress.values()):
        return 0
    until_check = core.config.election_ticks - core.quorum_elapsed
    return max(0, min(core.idle_ticks - core.quiet_elapsed, until_check) - 1)


def tick_leader(core: Core) -> None:
    config = core.config
    is_spare = spare_ticks(core) > 0
    core.quiet_elapsed += 1
    core.heartbeat_elapsed += 1
    core.quorum_elapsed += 1
    if core.quorum_elapsed >= config.election_ticks:
        core.quorum_elapsed = 0
        if config.check_quorum and not _check_quorum(core):
            core.election_reason = f"leader {core.id} lost contact with the majority"
            become_follower(core, core.term, 0)
            return
    if core.outstanding_ticks >= config.election_ticks and not core.alone:
        core.election_reason = f"the disk of leader {core.id} hung for an election timeout"
        become_follower(core, core.term, 0)
        return
    if core.transferee:
        core.transfer_elapsed += 1
        if core.transfer_elapsed >= config.election_ticks:
            core.transferee = 0
    if core.heartbeat_elapsed >= config.heartbeat_ticks and not is_spare:
        core.heartbeat_elapsed = core.quiet_elapsed = 0
        _send_heartbeats(core)


def _check_quorum(core: Core) -> bool:
    """Whether a majority has responded since the last check (thesis 6.2)."""
    has_responded = _has_majority_responded(core)
    for peer in core.progress.values():
        peer.active = False
    return has_responded


def _has_majority_responded(core: Core) -> bool:
    alive = [core.id, *(id_ for id_, peer in core.progress.items() if peer.active)]
    return has_quorum(core.configuration.voters, alive)


def is_about_to_lose_quorum(core: Core) -> bool:
    """Whether the next tick makes the leader step down, because the majority is silent."""
    config = core.config
    is_due = config.check_quorum and core.quorum_elapsed + 1 >= config.election_ticks
    return is_due and not _has_majority_responded(core)


def _send_heartbeats(core: Core) -> None:
    commit, sequence = core.log.commit, core.reads.sequence
    core.reads.quickest = []
    is_idle = _is_idle(core)
    for member, peer in core.progress.items():
        if is_idle and peer.active:  # one answer for each check of the quorum is enough
            send_empty(core, member, peer, reply=False)
            continue
        peer.nudge_due = True
        known = min(peer.match, commit)  # never beyond what it acknowledged
        core.before_sync.append(Heartbeat(member, core.id, core.term, known, sequence))
        if peer.state is State.SNAPSHOT:
            peer.snapshot_ticks += core.config.heartbeat_ticks
            if peer.snapshot_ticks >= core.config.snapshot_ticks:
                report_snapshot(core, member, False)
