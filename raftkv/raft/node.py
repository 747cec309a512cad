"""RaftNode: the Raft protocol without I/O. The only public class of this package.

It takes messages, ticks and proposals, and returns batches of Effects. The caller's loop:

    while node.has_effects():
        effects = node.take_effects()
        ...                             # carry out the fields in their order
        node.persisted(effects)         # after the sync, before or after applying
        node.applied_to(index)          # when the state machine has applied entries up to index

All other methods may be called between `take_effects` and `persisted`. There must be one caller,
and it must report correctly what is durable. An AssertionError is a broken invariant: a bug, or
another member lost acknowledged data. The process must then end.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from typing import Any

from raftkv.raft import candidate, follower, leader, replication, voter
from raftkv.raft.config import RaftConfig, Restored
from raftkv.raft.core import Core
from raftkv.raft.effects import Effects, PeerStatus, RaftStatus, Role
from raftkv.raft.membership import Change, Configuration
from raftkv.raft.messages import (
    NORMAL,
    AppendEntries,
    AppendResponse,
    Entry,
    Heartbeat,
    HeartbeatResponse,
    InstallSnapshot,
    Message,
    PreVoteResponse,
    RequestPreVote,
    RequestVote,
    SnapshotMeta,
    TimeoutNow,
    VoteResponse,
)

# Handlers by role, for messages of the node's own term. Others are stale in that role and ignored.
HANDLERS: dict[Role, dict[type[Any], Callable[[Core, Any], None]]] = {
    Role.FOLLOWER: {
        AppendEntries: follower.handle_append_entries,
        Heartbeat: follower.handle_heartbeat,
        InstallSnapshot: follower.handle_install_snapshot,
        TimeoutNow: candidate.handle_timeout_now,
        RequestVote: voter.handle_request_vote,
        RequestPreVote: voter.handle_request_pre_vote,
    },
    Role.PRE_CANDIDATE: {
        AppendEntries: candidate.handle_append_entries,
        Heartbeat: candidate.handle_heartbeat,
        InstallSnapshot: candidate.handle_install_snapshot,
        TimeoutNow: candidate.handle_timeout_now,
        PreVoteResponse: candidate.handle_pre_vote_response,
        RequestVote: voter.handle_request_vote,
        RequestPreVote: voter.handle_request_pre_vote,
    },
    Role.CANDIDATE: {
        AppendEntries: candidate.handle_append_entries,
        Heartbeat: candidate.handle_heartbeat,
        InstallSnapshot: candidate.handle_install_snapshot,
        VoteResponse: candidate.handle_vote_response,
        RequestVote: voter.handle_request_vote,
        RequestPreVote: voter.handle_request_pre_vote,
    },
    Role.LEADER: {
        AppendResponse: leader.handle_append_response,
        HeartbeatResponse: leader.handle_heartbeat_response,
        AppendEntries: leader.handle_rival,
        Heartbeat: leader.handle_rival,
        InstallSnapshot: leader.handle_rival,
        RequestVote: voter.handle_request_vote,
        RequestPreVote: voter.handle_request_pre_vote,
    },
}

TICKS: dict[Role, Callable[[Core], None]] = {
    Role.FOLLOWER: candidate.tick_election,
    Role.PRE_CANDIDATE: candidate.tick_election,
    Role.CANDIDATE: candidate.tick_election,
    Role.LEADER: leader.tick_leader,
}

_FROM_LEADER = (AppendEntries, Heartbeat, InstallSnapshot)


class RaftNode:
    """One member.

    `voters`: the first members of a new cluster, the same on all of them; empty for a member that
    joins; ignored if `restored` contains a log. `rng` is the only source of randomness.
    """

    __slots__ = ("_core", "_outstanding")

    def __init__(
        self, config: RaftConfig, restored: Restored, voters: Sequence[int], rng: random.Random
    ) -> None:
        self._core = Core(config, restored, voters, rng)
        self._outstanding: Effects | None = None
        if config.campaign_at_start:
            candidate.campaign(self._core)

    # -- in -----------------------------------------------------------------------------------

    def tick(self) -> None:
        """Advance the election and heartbeat timers by one tick."""
        core = self._core
        if self._outstanding is not None:
            core.outstanding_ticks += 1
        TICKS[core.role](core)

    def postpone_election(self, may_postpone: Callable[[], bool]) -> bool:
        """Keep the next tick from ending the leader's rule, and return whether it would have.

        `may_postpone` is asked only then. Raft is safe with any timeout, so with a longer one too.
        """
        core = self._core
        if core.role is not Role.LEADER:
            if not (candidate.is_about_to_campaign(core) and may_postpone()):
                return False
            core.election_elapsed -= 1
            return True
        lacks_quorum = leader.is_about_to_lose_quorum(core)
        is_syncing = self._outstanding is not None and not core.alone
        disk_hangs = is_syncing and core.outstanding_ticks + 1 >= core.config.election_ticks
        if not ((lacks_quorum or disk_hangs) and may_postpone()):
            return False
        core.quorum_elapsed -= lacks_quorum
        core.outstanding_ticks -= disk_hangs
        return True

    def set_idle_ticks(self, ticks: int) -> None:
        """Set the heartbeat interval of an idle leader, in ticks.

        It applies only if it exceeds `heartbeat_ticks`, and must be less than half of
        `election_ticks`.
        """
        self._core.idle_ticks = ticks

    def spare_ticks(self) -> int:
        """Return how many upcoming ticks will send nothing.

        The caller may sleep through these ticks, but must deliver them before any other input. For
        a follower, they last until a heartbeat is overdue.
        """
        core = self._core
        if core.role is Role.LEADER:
            return leader.spare_ticks(core)
        if not (core.leader and core.idle_ticks):
            return 0
        return max(0, core.idle_ticks + 1 - core.election_elapsed)

    def step(self, message: Message) -> None:
        """Handle a message from another member. Messages may be reordered, duplicated or lost."""
        core = self._core
        assert message.to == core.id, f"a message for {message.to} was delivered to {core.id}"
        assert message.sender != core.id
        if message.term != core.term and not _agree_on_term(core, message):
            return
        handler = HANDLERS[core.role].get(type(message))
        if handler is not None:
            handler(core, message)

    def propose(self, data: bytes) -> tuple[int, int]:
        """Append `data` to the log; return its (index, term).

        It is committed when an entry with this index and term comes in `Effects.committed`. If the
        entry with this index has another term, the data is lost for certain. Raises NotLeader and
        ProposalDropped; nothing was appended then. `data` must not be empty.
        """
        assert data
        return leader.propose(self._core, NORMAL, data)

    def probe(self) -> int:
        """Append an empty entry, and return its index. Raises NotLeader, ProposalDropped."""
        return leader.probe(self._core)

    def propose_membership(self, change: Change, probed: int = 0) -> tuple[int, int]:
        """Add, promote or remove one member. Like `propose`, and raises ChangeRefused.

        With the result of a `probe`, only the members that have stored its entry count as alive.
        Without it, so do those that died within the last election timeout.
        """
        return leader.propose_membership(self._core, change, probed)

    def read_index(self, read_id: int) -> None:
        """Request a linearizable read; later, `reads` or `failed_reads` contain the id.

        Ids must increase. Otherwise a read could be confirmed by an answer to an earlier one with
        the same id (etcd#20418). Raises NotLeader, ProposalDropped (too many reads are waiting).
        """
        reads = self._core.reads
        assert read_id > reads.last_id, f"read id {read_id} was used before"
        leader.read_index(self._core, read_id)
        reads.last_id = read_id

    def campaign(self) -> None:
        """Start an election now, if this member may."""
        self._core.election_reason = "an election was requested"
        candidate.campaign(self._core)

    def transfer_leadership(self, to: int) -> None:
        """Transfer leadership to a voter.

        Proposals are dropped until this is done, or given up after an election timeout. Raises
        NotLeader, TransferRefused.
        """
        leader.transfer_leadership(self._core, to)

    @property
    def last_index(self) -> int:
        """The index of the last entry in this member's log."""
        return self._core.log.last_index

    @property
    def known_commit(self) -> int:
        """The highest commit index in any leader's message, even if our log is shorter."""
        return self._core.known_commit

    @property
    def commit_news_held(self) -> bool:
        """Whether followers do not know the commit index yet; see `RaftConfig.hold_commit_news`."""
        return self._core.news_held

    def send_commit(self) -> None:
        """Send the commit index to the followers now."""
        core = self._core
        if core.news_held:
            core.flush_due = True

    def report_gone(self, peer: int) -> None:
        """Report that a peer closed its connection. If it led, an election starts soon."""
        if self._core.leader == peer:
            follower.forget_leader(self._core)

    def report_unreachable(self, peer: int) -> None:
        """Report lost messages, so that the leader probes this member before it sends more."""
        if self._core.role is Role.LEADER:
            leader.report_unreachable(self._core, peer)

    def report_snapshot(self, peer: int, ok: bool) -> None:
        """Report whether a snapshot has reached this member completely."""
        if self._core.role is Role.LEADER:
            leader.report_snapshot(self._core, peer, ok)

    # -- the caller's progress ----------------------------------------------------------------

    def has_effects(self) -> bool:
        core = self._core
        log = core.log
        return bool(
            core.flush_due
            or core.before_sync
            or core.after_sync
            or log.handed < log.last_index
            or log.applying < log.commit
            or core.vote_changed
            or log.pending_snapshot is not None
            or core.reads.ready
            or core.reads.failed
        )

    def take_effects(self) -> Effects:
        """The next batch. The previous one must have been `persisted`."""
        core = self._core
        log, reads = core.log, core.reads
        assert self._outstanding is None, "the last batch is not persisted yet"
        if core.flush_due:
            replication.flush(core)
        new_vote = core.vote_changed
        snapshot, log.pending_snapshot = log.pending_snapshot, None
        hard_state = core.take_hard_state()
        entries = log.take_unhanded()
        effects = Effects(
            hard_state=hard_state,
            snapshot=snapshot,
            entries=entries,
            must_sync=bool(entries) or new_vote or snapshot is not None,
            messages_before_sync=core.before_sync,
            messages_after_sync=core.after_sync,
            committed=[] if snapshot else self.take_committed(),
            reads=reads.ready,
            failed_reads=reads.failed,
        )
        core.before_sync, core.after_sync = [], []
        reads.ready, reads.failed = [], []
        core.outstanding_ticks = 0
        self._outstanding = effects
        return effects

    def take_committed(self) -> list[Entry]:
        """The next entries to apply, as in `Effects.committed`.

        For callers that apply entries stored by a majority while their own disk is still syncing.
        """
        core = self._core
        if core.log.pending_snapshot is not None:
            return []  # the snapshot must be applied first, with the next batch
        committed = core.log.take_committed(core.config.max_committed_bytes)
        if committed and core.uncommitted_bytes:
            size = sum(len(entry.data) for entry in committed)
            core.uncommitted_bytes = max(0, core.uncommitted_bytes - size)
        return committed

    def persisted(self, effects: Effects) -> None:
        """Report that the batch's `hard_state`, `snapshot` and `entries` are durable."""
        assert effects is self._outstanding, "not the outstanding batch"
        core = self._core
        self._outstanding = None
        core.outstanding_ticks = 0
        core.log.persisted()
        if effects.snapshot is not None and core.log.pending_snapshot is None:
            core.snapshot_unsaved = False
        if effects.hard_state is not None:
            core.durable = effects.hard_state
        if core.role is Role.LEADER:
            leader.own_log_persisted(core)
        elif core.role is Role.CANDIDATE:
            candidate.count_own_vote(core)

    def applied_to(self, index: int) -> None:
        """Report that the state machine has applied all entries up to `index`."""
        self._core.log.applied_to(index)

    def snapshot_meta(self, index: int) -> SnapshotMeta | None:
        """The term and configuration that belong to a snapshot of the state machine at `index`.

        None: a snapshot from the leader has replaced the log and will replace the state machine, so
        a snapshot of the current state would be useless.
        """
        core = self._core
        assert index <= core.log.applied
        term = core.log.term_at(index)
        if term is None:
            return None
        configuration = core.history.at(index)
        return SnapshotMeta(index, term, configuration.voters, configuration.learners)

    def compact(self, meta: SnapshotMeta, keep_behind: int) -> None:
        """Delete entries up to `meta.index - keep_behind`. The snapshot must be durable."""
        core = self._core
        core.log.compact(meta, keep_behind)
        core.history.compact(meta.index)

    def evict(self, until: int) -> int:
        """Free the data of applied, durable entries up to `until`. Returns the last such index.

        From now on, entries up to that index may have only the length of their data. The caller
        must replace it by the data from its disk before it sends an AppendEntries.
        """
        self._core.log.evict(until)
        return self._core.log.evicted

    # -- looking in ---------------------------------------------------------------------------

    def log_bytes(self, until: int) -> int:
        """The size of the entries that are not compacted, up to this index."""
        log = self._core.log
        return sum(len(entry.data) for entry in log.entries[: max(0, until - log.offset)])

    @property
    def role(self) -> Role:
        return self._core.role

    @property
    def leader(self) -> int:
        """The id of the leader, 0 if unknown."""
        return self._core.leader

    @property
    def term(self) -> int:
        return self._core.term

    @property
    def election_reason(self) -> str:
        """Why this member last lost its leader or stood for election, for people."""
        return self._core.election_reason

    @property
    def configuration(self) -> Configuration:
        """The newest configuration in the log, committed or not."""
        return self._core.configuration

    def status(self) -> RaftStatus:
        core = self._core
        log = core.log
        learners = core.configuration.learners
        return RaftStatus(
            id=core.id,
            role=core.role,
            term=core.term,
            vote=core.vote,
            leader=core.leader,
            commit=log.commit,
            applied=log.applied,
            first_index=log.first_index,
            last_index=log.last_index,
            stable_index=log.stable,
            snapshot_index=log.snapshot_meta.index if log.snapshot_meta else 0,
            voters=core.configuration.voters,
            learners=learners,
            transferee=core.transferee,
            progress={
                id_: PeerStatus(p.match, p.next, p.state.value, p.active, id_ in learners)
                for id_, p in core.progress.items()
            },
        )


def _agree_on_term(core: Core, message: Message) -> bool:
    """Handle a term other than ours (paper 5.1). Returns whether to process the message."""
    kind = type(message)
    if message.term < core.term:
        _answer_old_term(core, message)
        return False
    if kind is RequestVote or kind is RequestPreVote:
        transfer = kind is RequestVote and message.transfer  # type: ignore[union-attr]  # by kind
        if not transfer and voter.in_lease(core):
            return False
    if kind is RequestPreVote:
        return True  # a pre-vote changes no state
    if kind is PreVoteResponse and message.granted:  # type: ignore[union-attr]  # by kind
        return True  # carries the requested term, not the responder's
    core.election_reason = f"member {message.sender} has moved on to term {message.term}"
    follower.become_follower(core, message.term, message.sender if kind in _FROM_LEADER else 0)
    return True


def _answer_old_term(core: Core, message: Message) -> None:
    """Refuse a request of an older term, and return our term (paper 5.1, figure 2).

    Without an answer, both sides could be stuck. A member whose term is ahead after a failed
    campaign ignores the leader's messages, while the others ignore its votes because of the
    leader's lease; a learner may not even campaign. The answer makes the leader step down, and all
    reach the same term.
    """
    to, own, term = message.sender, core.id, core.term
    kind = type(message)
    if kind in _FROM_LEADER:
        core.after_sync.append(AppendResponse(to, own, term, 0, True, 0, 0))
    elif kind is RequestPreVote:
        core.after_sync.append(PreVoteResponse(to, own, term, False))
    elif kind is RequestVote:
        core.after_sync.append(VoteResponse(to, own, term, False))
