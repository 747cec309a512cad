"""The moments of a Raft leader at which an experiment can aim a fault."""

from __future__ import annotations

from enum import StrEnum


class Moment(StrEnum):
    """A short state of the leader, which `raftkv.server.holds` can keep open."""

    MEMBERSHIP_PROPOSED = "membership-proposed"
    """A membership change is in the leader's log, and in no other."""
    MEMBERSHIP_REPLICATED = "membership-replicated"
    """A majority has stored a membership change, but the leader has not committed it."""
    LEARNER_CATCH_UP = "learner-catch-up"
    """A learner has a part of the committed log."""
    SNAPSHOT_TRANSFER = "snapshot-transfer"
    """The leader has sent half of a snapshot."""
