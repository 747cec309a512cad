"""Configuration of a node, and the state that storage restored at start.

Units are in the names; times are in ticks of the caller's clock.
"""

from __future__ import annotations

import attrs

from raftkv.raft.messages import Entry, HardState, SnapshotMeta


@attrs.frozen(slots=True, kw_only=True)
class RaftConfig:
    id: int
    election_ticks: int = 10
    """T: a follower campaigns after a random time in [T, 2T-1] without hearing from the leader."""
    heartbeat_ticks: int = 1
    pre_vote: bool = True
    check_quorum: bool = True
    campaign_at_start: bool = False
    """Campaign at once, and again every two ticks until a leader is known. For the one member that
    should lead a new cluster without waiting for an election timeout."""
    hold_commit_news: bool = False
    """Do not send a separate message for a new commit index, unless RaftNode.send_commit is called.
    Under load, the next AppendEntries carries it."""
    max_append_bytes: int = 256 << 10
    """Entry bytes in one AppendEntries; at least one entry always fits."""
    max_inflight_messages: int = 256
    max_inflight_bytes: int = 2 << 20
    """Unacknowledged entry bytes per member. This also limits how much is sent to a lagging member
    in one batch, which delays all other work by some milliseconds."""
    max_uncommitted_bytes: int = 64 << 20
    """Proposals beyond this are dropped. One is always accepted if none is pending."""
    max_committed_bytes: int = 512 << 10
    """Entry bytes returned for applying in one batch; at least one entry always fits."""
    max_pending_reads: int = 10_000
    snapshot_ticks: int = 100
    """A snapshot is sent again if its result is unknown after this time."""
    promotion_lag_max: int = 1000
    """A learner that lags by more entries is not promoted to voter."""
    campaign_in_turn: bool = False
    """When the leader goes silent, its followers campaign from T+1 on instead of at random times,
    and an agreed order keeps them from splitting the vote. See turns.py."""

    def __attrs_post_init__(self) -> None:
        if self.id <= 0:
            raise ValueError(f"member id must be positive, not {self.id}")
        if not 0 < self.heartbeat_ticks < self.election_ticks:
            raise ValueError(
                f"heartbeat_ticks ({self.heartbeat_ticks}) must be at least 1 and less than "
                f"election_ticks ({self.election_ticks})"
            )
        if min(self.max_inflight_messages, self.max_append_bytes, self.max_inflight_bytes) < 1:
            raise ValueError("limits of messages and bytes must be positive")


@attrs.frozen(slots=True)
class Restored:
    """The state that storage restored. The defaults describe an empty disk.

    entries: consecutive; may begin before the snapshot, as some are kept for slow followers.
    applied: applied index of the restored state machine; at least the snapshot's index.
    """

    hard_state: HardState = attrs.Factory(HardState)
    snapshot_meta: SnapshotMeta | None = None
    entries: list[Entry] = attrs.Factory(list)
    applied: int = 0

    @property
    def empty(self) -> bool:
        return self.snapshot_meta is None and not self.entries
