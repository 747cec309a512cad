"""The state that all roles share, and the transitions between roles.

Owns: term, vote, leader, role, log, membership history and outgoing messages. The role modules are
functions over a Core. Only RaftNode (node.py) is public. Time is counted in ticks.
"""

from __future__ import annotations

import random
from collections.abc import Sequence

from raftkv.raft.config import RaftConfig, Restored
from raftkv.raft.effects import Role
from raftkv.raft.log import RaftLog
from raftkv.raft.membership import Configuration, History, encode
from raftkv.raft.messages import MEMBERSHIP, Entry, HardState, Message
from raftkv.raft.progress import Progress
from raftkv.raft.reads import Reads

# Paper figure 4, with the pre-candidate of thesis 9.6.
TRANSITIONS: dict[Role, tuple[Role, ...]] = {
    Role.FOLLOWER: (Role.FOLLOWER, Role.PRE_CANDIDATE, Role.CANDIDATE),
    Role.PRE_CANDIDATE: (Role.FOLLOWER, Role.PRE_CANDIDATE, Role.CANDIDATE),
    Role.CANDIDATE: (Role.FOLLOWER, Role.PRE_CANDIDATE, Role.CANDIDATE, Role.LEADER),
    Role.LEADER: (Role.FOLLOWER,),
}


class Core:
    __slots__ = (
        "after_sync",
        "before_sync",
        "config",
        "configuration",
        "durable",
        "eager",
        "election_elapsed",
        "election_reason",
        "election_timeout",
        "flush_due",
        "handed_state",
        "heartbeat_elapsed",
        "history",
        "id",
        "idle_ticks",
        "known_commit",
        "last_leader",
        "leader",
        "log",
        "news_held",
        "outstanding_ticks",
        "progress",
        "quiet_elapsed",
        "quorum_elapsed",
        "reads",
        "rng",
        "role",
        "snapshot_unsaved",
        "term",
        "term_start_index",
        "transfer_elapsed",
        "transferee",
        "uncommitted_bytes",
        "vote",
        "votes",
    )

    def __init__(
        self, config: RaftConfig, restored: Restored, voters: Sequence[int], rng: random.Random
    ) -> None:
        self.config = config
        self.id = config.id
        self.rng = rng
        self.log = RaftLog(restored)
        self.history = _history(restored)
        self.configuration = self.history.current
        self.term = restored.hard_state.term
        self.vote = restored.hard_state.vote
        self.handed_state = self.durable = restored.hard_state  # given to the caller; on disk
        self.role = Role.FOLLOWER
        self.leader = 0
        self.last_leader = 0  # also after its loss, while this member has a turn to succeed it
        self.known_commit = 0  # highest commit index in a leader's message; may exceed the log
        self.election_elapsed = 0  # ticks since the leader's last message, a vote, or a campaign
        self.election_reason = "this member has started and knows no leader"
        self.election_timeout = 0
        self.eager = config.campaign_at_start
        self.votes: dict[int, bool] = {}
        self.progress: dict[int, Progress] = {}
        self.heartbeat_elapsed = 0
        self.idle_ticks = 0  # see RaftNode.set_idle_ticks
        self.quiet_elapsed = 0  # ticks since the leader last had something for every member
        self.quorum_elapsed = 0
        self.transferee = 0
        self.transfer_elapsed = 0
        self.term_start_index = 0
        self.uncommitted_bytes = 0
        self.reads = Reads()
        self.flush_due = False  # the leader may have something to send
        self.news_held = False  # followers lack the newest commit index, and its sending may wait
        self.before_sync: list[Message] = []
        self.after_sync: list[Message] = []
        self.snapshot_unsaved = False
        self.outstanding_ticks = 0
        if self.log.last_term > self.term:
            # The crash came after the entries were written and before the hard state. No vote of
            # that term can have been sent: votes are sent only when they are durable.
            self.term, self.vote = self.log.last_term, 0
        if restored.empty and voters:
            self._bootstrap(Configuration(tuple(sorted(set(voters)))))
        self.draw_election_timeout()
        if not restored.empty and config.pre_vote and config.check_quorum:
            self._hurry()

    def _hurry(self) -> None:
        """Shorten the first election timeout after a restart, as no leader is known.

        If there is a leader, the others refuse the pre-vote and nothing is disturbed. If all
        members restarted, this saves an election timeout. The time is random to avoid split votes.
        """
        self.eager = True
        soon = self.rng.randint(1, self.config.election_ticks)
        self.election_elapsed = self.election_timeout - soon

    def _bootstrap(self, configuration: Configuration) -> None:
        """Write the initial membership as entry 1 of term 1, identical on every first voter.

        So it is replicated to members that join later. After a restart, the membership comes from
        the log and not from the command line.
        """
        if self.id not in configuration.voters:
            raise ValueError(f"member {self.id} is not among the voters {configuration.voters}")
        self.term = max(self.term, 1)
        self.append_to_log([Entry(1, 1, MEMBERSHIP, encode(configuration))])
        self.log.commit_to(1)

    # -- transitions --------------------------------------------------------------------------

    def enter(self, role: Role) -> None:
        assert role in TRANSITIONS[self.role], f"{self.role} may not become {role}"
        self.role = role

    def reset(self, term: int) -> None:
        """Enter `term`, and reset the state that belongs to a term or role."""
        assert term >= self.term
        if term > self.term:
            self.term = term
            self.vote = 0
        if self.role is Role.LEADER:
            self.reads.fail_all()
        self.leader = self.last_leader = 0
        self.votes.clear()
        self.progress.clear()
        self.transferee = 0
        self.flush_due = self.news_held = False
        self.election_elapsed = self.heartbeat_elapsed = self.quorum_elapsed = 0
        self.draw_election_timeout()

    def draw_election_timeout(self) -> None:
        ticks = self.config.election_ticks
        self.election_timeout = self.rng.randint(ticks, 2 * ticks - 1)

    def commit_news(self) -> None:
        """Record that a follower has not yet been sent the latest commit index."""
        if self.config.hold_commit_news:
            self.news_held = True
        else:
            self.flush_due = True

    # -- log and membership -------------------------------------------------------------------

    def append_to_log(self, entries: Sequence[Entry]) -> None:
        self.log.append(entries)
        if self.history.append(entries):
            self.configuration = self.history.current

    def truncate_log_from(self, index: int) -> None:
        self.log.truncate_from(index)
        if self.history.truncate_from(index):
            self.configuration = self.history.current

    def replace_configuration(self, index: int, configuration: Configuration) -> None:
        """Adopt the configuration of a snapshot at `index` that has replaced the log."""
        self.history = History(index, configuration)
        self.configuration = configuration

    @property
    def promotable(self) -> bool:
        """Whether this member may campaign: a voter without an unsaved snapshot.

        A voter whose removal is not committed yet may campaign (thesis 4.2.2). It may be the only
        one with a complete log, and the others may need its vote. It then leads without counting
        itself, until its removal is committed.
        """
        if self.snapshot_unsaved:
            return False
        if self.id in self.configuration.voters:
            return True
        return self.id in self.history.at(self.log.commit).voters

    @property
    def alone(self) -> bool:
        """Whether this node is the only voter."""
        return self.configuration.voters == (self.id,)

    # -- hard state ---------------------------------------------------------------------------

    @property
    def vote_changed(self) -> bool:
        handed = self.handed_state
        return self.term != handed.term or self.vote != handed.vote

    def take_hard_state(self) -> HardState | None:
        """The hard state to write, or None if it has not changed.

        Its commit index never exceeds the durable log. So a commit index beyond the log, found at
        start, always means that entries were lost.
        """
        commit = min(self.log.commit, self.log.stable)
        handed = self.handed_state
        commit = max(commit, handed.commit)
        if self.term == handed.term and self.vote == handed.vote and commit == handed.commit:
            return None
        assert self.term >= handed.term
        self.handed_state = HardState(self.term, self.vote, commit)
        return self.handed_state


def _history(restored: Restored) -> History:
    meta = restored.snapshot_meta
    if meta is None:
        history = History(0, Configuration(()))
        history.append(restored.entries)
    else:
        history = History(meta.index, Configuration(meta.voters, meta.learners))
        history.append([entry for entry in restored.entries if entry.index > meta.index])
    return history
