"""Defines the work that the Raft core asks its caller to do, and the core's status.

The fields of `Effects` must be carried out in their order. Durability depends on it.
"""

from __future__ import annotations

from enum import Enum
from typing import NamedTuple

import attrs

from raftkv.raft.messages import Entry, HardState, Message, Snapshot


class Role(Enum):
    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"


@attrs.define(slots=True, eq=False)
class Effects:
    """One batch of work. Carry out the fields from top to bottom.

    Only one batch is outstanding at a time; `RaftNode.persisted` ends it. Meanwhile the core
    accepts messages, ticks and proposals, which go into the next batch.
    """

    hard_state: HardState | None
    """Append to the log file; None when unchanged."""

    snapshot: Snapshot | None
    """A snapshot from the leader: make it durable, then replace the state machine by it and call
    applied_to with its index. Replaces the whole log. Never together with `committed`."""

    entries: list[Entry]
    """Append to the log file. If the first replaces an entry of the same index, all entries from
    that index on are void."""

    must_sync: bool
    """The fields above must be synced before messages_after_sync are sent. If False, the hard state
    has at most a new commit index, which need not be synced."""

    messages_before_sync: list[Message]
    """May be sent while the disk writes (thesis 10.2.1)."""

    messages_after_sync: list[Message]
    """Messages that promise durability: send them only after the sync."""

    committed: list[Entry]
    """Apply in this order, then call applied_to. This may happen during the sync, as a majority has
    stored the entries; but nothing derived from them may reach this disk before them."""

    reads: list[tuple[int, int]]
    """(read_id, index): a linearizable read may be answered once `index` is applied."""

    failed_reads: list[int]
    """Reads that failed because leadership was lost. Request them again with new ids."""


class PeerStatus(NamedTuple):
    """The leader's view of another member. `state`: "probe", "replicate" or "snapshot"."""

    match: int
    next: int
    state: str
    active: bool
    learner: bool


@attrs.frozen(slots=True)
class RaftStatus:
    id: int
    role: Role
    term: int
    vote: int
    leader: int
    commit: int
    applied: int
    first_index: int
    last_index: int
    stable_index: int
    snapshot_index: int
    voters: tuple[int, ...]
    learners: tuple[int, ...]
    transferee: int
    progress: dict[int, PeerStatus]
