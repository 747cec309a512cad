"""The replica: the one task that changes the Raft core and the state machine.

Owns `RaftNode`, `Machine`, the log file, and the requests that wait for results. Other tasks send
work to its inbox, or read its state while it waits (serializable ranges, status). Assumes that the
disk reports syncs truthfully. Never continues after a disk error, and never answers a write before
a majority has stored it.

Each turn handles everything that has gathered in the inbox: it passes messages of peers to the
core, turns all proposals into *one* log entry (several if that would be too large), and confirms
all reads by one ReadIndex round. Then `_carry_out` carries out the effects. While the disk syncs,
the work for the next turn gathers (group commit). Only `tick` and, on a leader, `receive` run
during the sync. They do not wait, so no other task sees an intermediate state. A long command is
applied over many turns (`applying`), so heartbeats go on.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from math import inf

import trio

from raftkv.base.direct_polling import may_skip_checkpoint
from raftkv.base.prometheus import Series, exponential_buckets
from raftkv.base.starvation import contention
from raftkv.base.streams import Flusher
from raftkv.errors import (
    KvError,
    LeaderChanged,
    NoLeader,
    NotLeader,
    SnapshotDamaged,
)
from raftkv.mvcc.machine import Machine
from raftkv.raft import errors as raft_errors
from raftkv.raft.effects import Effects, Role
from raftkv.raft.messages import (
    Entry,
    InstallSnapshot,
    Message,
    SnapshotMeta,
)
from raftkv.raft.node import RaftNode
from raftkv.server.access import Access
from raftkv.server.announcements import Announcements
from raftkv.server.applying import Applier
from raftkv.server.arrivals import Arrival
from raftkv.server.batching import Batching, CommitNotifier
from raftkv.server.catch_up import CatchUp
from raftkv.server.clock import Clock
from raftkv.server.cold_log import ColdLog
from raftkv.server.corruption import CorruptionChecker
from raftkv.server.handovers import Handovers
from raftkv.server.inbox import Inbox, Proposal, Read
from raftkv.server.leases import LeaseManager
from raftkv.server.member_changes import MemberChanges
from raftkv.server.pending import Pending, fail, refuse_waiting
from raftkv.server.proposing import Proposer
from raftkv.server.reading import answer_reads
from raftkv.server.reporting import Reporter
from raftkv.server.roster import Roster
from raftkv.server.session_expiry import SessionExpiry
from raftkv.server.snapshots import Snapshots
from raftkv.server.steps import LongReads
from raftkv.server.tokens import Tokens
from raftkv.server.watch_streams import WatchStreams
from raftkv.storage.wal import Wal

log = logging.getLogger(__name__)

SYNC_BOUNDS = exponential_buckets(0.001, 14)


class Replica:
    """One member's state. `run` is its task; the member's clock calls `tick`."""

    def __init__(
        self,
        *,
        node: RaftNode,
        machine: Machine,
        wal: Wal,
        snapshots: Snapshots,
        roster: Roster,
        flusher: Flusher,
        send: Callable[[list[Message]], None],
        leader_address: Callable[[int], str],
        election_seconds: float,
        check_seconds: float,
        sweep_seconds: float,
        quota_bytes: int,
        step_back: Callable[[bool], None],
        yield_processor: Callable[[], None],
        clock: Clock,
        ticked: Callable[[], None],
        access: Access | None = None,
    ) -> None:
        self.node = node
        self.machine = machine
        self.inbox = Inbox()
        self.pending = Pending()
        self.announcements = Announcements(election_seconds)
        self.handovers = Handovers(node, self.announcements, election_seconds)
        self._batching = Batching()
        self.watches = WatchStreams(machine)
        self.leasing: LeaseManager = LeaseManager(
            machine, self.inbox, election_seconds, unapplied=lambda: self.applier.unapplied()
        )
        self._comparing = CorruptionChecker(self.inbox, check_seconds, node.status().last_index)
        self._session_expiry = SessionExpiry(self.inbox, sweep_seconds)
        self._reporter = Reporter(node)
        self.applier: Applier = Applier(
            machine,
            node.status().applied,
            pending=self.pending,
            watches=self.watches,
            leasing=self.leasing,
            comparing=self._comparing,
            reporter=self._reporter,
        )
        self.long_reads = LongReads("long reads")
        self._wal = wal
        self._cold_log = ColdLog(node, wal)
        self._snapshots = snapshots
        self._roster = roster
        self._flusher = flusher
        self._catch_up = CatchUp(node, step_back)
        self._yield_processor = yield_processor
        self._clock, self._on_ticked = clock, ticked
        self._news = CommitNotifier()
        self._send = send
        self._leader_address = leader_address
        self._election_seconds = election_seconds
        self._access = access or Access(lambda: self.machine, Tokens(trio.current_time))
        self._proposer = Proposer(
            node, self.inbox, self.pending, self._access, quota_bytes, self.applier.unapplied
        )
        self._changes = MemberChanges(node, roster, self.pending, self._access, election_seconds)
        self._arrivals: list[tuple[SnapshotMeta, Arrival]] = []
        self._read_numbers = 0
        self._role, self._leader = Role.FOLLOWER, 0
        self._leaderless_since: float | None = trio.current_time()
        self._sync_since: float | None = None
        self.syncs = self.leader_changes = 0
        self.sync_seconds = Series(SYNC_BOUNDS)
        self.commit_seconds = Series(SYNC_BOUNDS)

    @property
    def applied(self) -> int:
        return self.applier.index

    @property
    def committed_entries(self) -> int:
        return self.applier.entries

    @property
    def committed_commands(self) -> int:
        return self.applier.commands

    # --- the actor ------------------------------------------------------------------------------

    async def run(self) -> None:
        """Run until cancelled. After any exception, the process must end."""
        node = self.node
        while True:
            if self.machine.members.version > self._wal.store_version:
                await self._wal.raise_store_version(self.machine.members.version)
            if self.applier.is_busy:
                self._advance([])
                await trio.lowlevel.checkpoint()
            self._gather()
            if node.has_effects():
                begun = trio.current_time()
                syncs = self.syncs
                await self._carry_out(node.take_effects())
                if self.syncs != syncs:
                    self.commit_seconds.observe(trio.current_time() - begun)
                if self._catch_up.behind:
                    await trio.sleep(self._catch_up.rest(trio.current_time() - begun))
                if node.has_effects() and not may_skip_checkpoint():
                    await trio.lowlevel.checkpoint()  # much to apply: let other tasks run
                continue
            if self.applier.is_busy:
                continue
            while self._arrivals and not self.inbox.messages:  # The core did not need them.
                if file := self._arrivals.pop()[1].file:
                    self._snapshots.discard(file)
            if self._snapshots.stored is not None:
                await self._snapshots.finish(node)
                continue
            if self._snapshots.due(self.applied):
                # A half-applied command would be in the snapshot, and be replayed after it too.
                assert not self.applier.is_busy
                self._snapshots.begin(node, self.applied, self.machine)
            await self._wait()

    async def _wait(self) -> None:
        """Wait for work; if proposals are gathering, only until their deadline."""
        inbox = self.inbox
        deadline = self._news.deadline
        if inbox.proposals:
            deadline = min(deadline, self._batching.deadline)
            inbox.wanted = self._batching.wanted(self.pending.in_flight)
        has_chores = self.watches.behind > 0 or not self.machine.store.swept
        self._clock.plan(busy=has_chores or deadline != inf)
        await inbox.wait(deadline)
        inbox.wanted = 0

    def _gather(self) -> None:
        """Pass everything in the inbox to the core."""
        inbox, node = self.inbox, self.node
        has_ticked = self._clock.catch_up() or inbox.ticks
        if inbox.calls:
            inbox.run_calls()
        if inbox.messages:
            for message in inbox.take_messages(behind=self._catch_up.behind):
                node.step(message)
            self._catch_up.check()
        if has_ticked:
            ticks, inbox.ticks = inbox.ticks, 0
            for _ in range(ticks):
                self._clock.tick()
            self._ticked()
        self._look_at_leadership()
        self._changes.advance(self.machine, self.applied)
        self.handovers.advance()
        if inbox.proposals and self._enough(len(inbox.proposals)):
            proposals, inbox.proposals = inbox.proposals, []
            self._propose(proposals)
            self._batching.proposed(len(proposals))
            self._news.proposed(trio.current_time())
        elif inbox.proposals or not node.commit_news_held:
            self._news.deadline = inf
        elif self._is_commit_due():
            node.send_commit()
        if inbox.reads:
            reads, inbox.reads = inbox.reads, []
            self._begin_reads(reads)
        inbox.emptied()

    def _is_commit_due(self) -> bool:
        now = trio.current_time()
        return self._news.due(now, is_light=self._batching.traffic.is_light(0, now))

    def _enough(self, waiting: int) -> bool:
        """Whether to propose now. A follower does so at once, so that requests are refused."""
        in_flight = self.pending.in_flight
        now = trio.current_time()
        return not self.is_leader or self._batching.enough(waiting, in_flight, now, contention())

    async def _carry_out(self, effects: Effects) -> None:
        """Carry out one batch of effects. The safety of Raft depends on this order.

        A majority has stored committed entries, whatever this disk does. So a leader applies them
        and answers clients while its disk syncs. So does a follower with watches. Any other
        follower first acknowledges the new entries to the leader. Messages that promise
        durability, and the leader's own vote for its entries, wait for the sync.
        """
        node, wal = self.node, self._wal
        assert self._sync_since is None  # Only `run` calls this, so batches never overlap.
        # A stored entry may be overwritten only while it is uncommitted, and so not yet applied.
        assert not effects.entries or effects.entries[0].index > self.applied
        if effects.snapshot is not None:
            await self._install(effects)
        else:
            wal.append(effects.hard_state, effects.entries)
            self._snapshots.grown(effects.entries)
        self._roster.appended(effects.entries)
        self._roster.refresh(node.configuration, self.machine.members, node.leader)
        self._send(self._cold_log.completed(effects.messages_before_sync))
        is_awaited = self.is_leader or bool(effects.committed and self.watches)
        at_once = is_awaited or not effects.must_sync
        if at_once:
            if effects.must_sync:
                wal.begin_sync()
            self._settle(effects)
        if effects.must_sync:
            await self._sync()
        self._send(effects.messages_after_sync)
        if not at_once:
            self._yield_processor()  # if members share processors, the leader may wait for ours
            self._settle(effects)
        assert effects.must_sync or not effects.entries  # They count as durable from here on.
        node.persisted(effects)

    def _settle(self, effects: Effects) -> None:
        """Answer reads that this batch confirms or fails, and apply committed entries."""
        for read_id, index in effects.reads:
            self.pending.confirmed(read_id, index)
        for read_id in effects.failed_reads:
            self.pending.fail_reads(read_id, LeaderChanged())
        self._advance(effects.committed)

    def _advance(self, committed: list[Entry]) -> None:
        """Apply entries, and answer the requests that waited for them."""
        applier = self.applier
        if committed:
            self._batching.traffic.committed(committed[-1].index, trio.current_time())
        self._flusher.hold()
        applier.advance(committed)
        if not self.leasing.lessor.is_leading and self._knows_all_leases():
            self.leasing.promote(trio.current_time())
        if reads := applier.ready_reads(self.node.term):
            if self.machine.auth.enabled:
                reads = self._access.permitted_reads(reads)
            answer_reads(reads, self.machine, self.leasing, self.long_reads)
        self._flusher.release()
        self.node.applied_to(applier.index)

    def _knows_all_leases(self) -> bool:
        """Whether this member leads, and has applied all that its predecessors acknowledged."""
        return self.is_leader and self.applier.term == self.node.term

    async def _sync(self) -> None:
        self._sync_since = trio.current_time()
        await self._wal.sync()
        self.sync_seconds.observe(self.sync_stall)
        self._sync_since = None
        self.syncs += 1

    def receive(self, messages: list[Message]) -> None:
        """Handle messages from other members.

        While the leader's own disk syncs, acknowledgements count at once: the others may be a
        majority without it.
        """
        if self._sync_since is None or not self.is_leader:
            self.inbox.messages += messages
            self.inbox.wake()
            return
        for message in messages:
            self.node.step(message)
        self._look_at_leadership()
        if self.is_leader:
            self._advance(self.node.take_committed())

    # --- writes ---------------------------------------------------------------------------------

    def _propose(self, proposals: list[Proposal]) -> None:
        """Turn proposals into log entries, or refuse them."""
        refusal = self.refusal()
        if refusal is not None:
            fail(proposals, refusal)
        else:
            self._proposer.propose(proposals, self.machine, self.applier.term)
            now = trio.current_time()
            self._batching.traffic.proposed(len(proposals), self.node.last_index, now)

    @property
    def is_out_of_space(self) -> bool:
        return self._proposer.is_out_of_space(self.machine)

    def disarm_alarm(self) -> None:
        self._proposer.alarm.disarm()

    # --- membership -----------------------------------------------------------------------------

    def change_membership(self, proposal: Proposal, listening: bool) -> None:
        """Propose a membership change; the answer is sent when it is committed. Raises KvError."""
        refusal = self.refusal()
        if refusal is not None:
            raise refusal
        self._changes.ask(proposal, listening)

    # --- reads ----------------------------------------------------------------------------------

    def _begin_reads(self, reads: list[Read]) -> None:
        """Confirm all reads of this turn by one ReadIndex round."""
        self._read_numbers += 1
        try:
            self.node.read_index(self._read_numbers)
        except raft_errors.RaftError:
            fail(reads, self.refusal() or NoLeader())
        else:
            self.pending.add_reads(self._read_numbers, reads)

    # --- leadership -----------------------------------------------------------------------------

    @property
    def is_leader(self) -> bool:
        return self.node.role is Role.LEADER

    def refusal(self) -> KvError | None:
        """Why this member accepts no proposals and linearizable reads now, or None."""
        if self.node.role is Role.LEADER:
            return None
        leader = self.node.leader
        return NotLeader(leader, self._leader_address(leader)) if leader else NoLeader()

    def _look_at_leadership(self) -> None:
        node = self.node
        self._reporter.check()
        if node.role is self._role and node.leader == self._leader:
            return
        now = trio.current_time()
        if (node.role is Role.LEADER) != (self._role is Role.LEADER):
            if node.role is Role.LEADER:
                self.pending.leading_again()
            else:
                log.info("stepping down term=%d reason=%s", node.term, node.election_reason)
                self.leasing.demote()
                self.pending.lost_leadership(now + 2 * self._election_seconds)
                self.pending.fail_all_reads(LeaderChanged())
        if node.leader != self._leader:
            log.info("leader=%d term=%d", node.leader, node.term)
            self.leader_changes += node.leader != 0
            self._leaderless_since = None if node.leader else now
            address = self._leader_address(node.leader) if node.leader else ""
            self.announcements.leader_changed(node.term, node.leader, address)
        self._role, self._leader = node.role, node.leader

    # --- time -----------------------------------------------------------------------------------

    def tick(self) -> None:
        """Handle a tick that the member's clock has not slept through.

        While the disk syncs, `run` cannot take ticks from the inbox. The core gets them anyway, so
        that a leader whose disk hangs steps down.
        """
        if self._sync_since is None:
            self.inbox.tick()
            return
        self._clock.catch_up()
        self._clock.tick()
        self._look_at_leadership()
        self._ticked()
        if not self.is_leader:
            if self.sync_stall > self._election_seconds:  # Refuse the operator's requests too.
                self.inbox.run_calls()
                self._changes.advance(self.machine, self.applied)
                self.handovers.advance()
            refuse_waiting(self.inbox, self.refusal() or NoLeader())

    def _ticked(self) -> None:
        now = trio.current_time()
        self.pending.expire(now)
        self._cold_log.evict()
        self.watches.tick()
        self.applier.tick(now)
        since = self._leaderless_since
        if since is not None and now - since > 3 * self._election_seconds:
            self.watches.no_leader()
        if self.is_leader:
            if not self.applier.is_busy:  # A renewal may be waiting, so no lease may end.
                self.leasing.tick(now)
            self._comparing.tick(self.machine, now)
            self._session_expiry.tick(self.machine, now)
            self._roster.tick(self.node, self.machine.members, self.inbox)
            self._changes.tick(self.machine)
        self._on_ticked()

    @property
    def sync_stall(self) -> float:
        """Return how many seconds the current sync has been running, or 0 if there is none."""
        return 0.0 if self._sync_since is None else trio.current_time() - self._sync_since

    # --- snapshots ------------------------------------------------------------------------------

    def prepare(self, message: InstallSnapshot) -> bool:
        """Check a snapshot with its data before the core gets it. False: it is damaged."""
        try:
            self.expect(message, Arrival(Machine.restore(message.snapshot.data)))
        except SnapshotDamaged as error:
            log.error("a snapshot from member=%d is damaged: %s", message.sender, error)
            return False
        return True

    def expect(self, message: InstallSnapshot, arrival: Arrival) -> None:
        """Keep a loaded snapshot for its message, which must be received next."""
        self._arrivals.append((message.snapshot.meta, arrival))

    async def _install(self, effects: Effects) -> None:
        """Make the leader's snapshot durable, then replace the state machine by it."""
        snapshot = effects.snapshot
        assert snapshot is not None  # `_carry_out` has checked that.
        while self.applier.is_within_command:
            self.applier.advance([])
            await trio.lowlevel.checkpoint()
        metas = [meta for meta, _ in self._arrivals]
        if snapshot.meta in metas:
            _, arrival = self._arrivals.pop(metas.index(snapshot.meta))
        else:
            arrival = Arrival(Machine.restore(snapshot.data))
        self._wal.append(effects.hard_state, ())
        if arrival.file:
            await self._snapshots.adopt(arrival.file, snapshot.meta, arrival.size)
        else:
            await self._snapshots.save(snapshot)
        self._wal.append(None, effects.entries)
        self.machine = arrival.machine
        self.applier.replace_machine(self.machine, snapshot.meta.index)
        log.info("installed a snapshot index=%d revision=%d", self.applied, self.machine.revision)
