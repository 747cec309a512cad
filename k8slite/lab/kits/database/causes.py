"""The causes of database failures. docs/testing/databases.md lists them."""

from __future__ import annotations

from k8slite.lab.journal.diagnosis import Causes


class DatabaseCause(Causes):
    """An engine's or an operator's own fix takes the place of the usual one."""

    NO_PERSISTENCE = (
        "noPersistence",
        "A primary that keeps no log restarted before anything failed it over, without its recent"
        " data. Its replicas copied it.",
        "make the servers log each write to their disks",
    )
    EPHEMERAL_DATA = (
        "ephemeralData",
        "A member lost its data, because the data directory is on an `emptyDir` or on no volume.",
        "mount a PersistentVolumeClaim at the data directory",
    )
    EMPTY_PRIMARY = (
        "emptyPrimary",
        "The primary came back with an empty disk and led again, instead of copying a replica.",
        "promote a replica, and start a member with an empty disk only as its replica",
    )
    UNSYNCED_WRITES = (
        "unsyncedWrites",
        "A single server lost more of its last writes than `--max-loss` allows, or a primary "
        "restarted without its last writes and its replicas copied it, or a power loss left a gap "
        "in a member.",
        "make the server sync each write before it answers",
    )
    UNFENCED_PRIMARY = (
        "unfencedPrimary",
        "The primary kept acknowledging writes while it was cut off.",
        "make a primary refuse writes while it has no replica",
    )
    LATE_DEMOTION = (
        "lateDemotion",
        "The former primary was demoted more than 30 seconds after healing.",
        "make a primary refuse writes while it has no replica",
    )
    ASYNCHRONOUS_REPLICATION = (
        "asynchronousReplication",
        "A bounded loss exceeds `--max-loss`.",
        "acknowledge a write only after a replica has it",
    )
    REVERSED_FAILOVER = (
        "reversedFailover",
        "After the failover, the successor was made to copy the former primary. This happens when"
        " two failover managers disagree.",
    )
    STALE_PROMOTION = (
        "stalePromotion",
        "A member was promoted that had never replicated from the last primary. In a rolling "
        "replacement, that happens if a pod is ready before it replicates.",
        "add a readiness probe that passes only on the primary and on its current replicas",
    )
    RETURNED_PRIMARY = (
        "returnedPrimary",
        "The former primary restarted as a primary after the failover, and an endpoint led to it.",
        "have a starting member ask for the current primary, and start as its replica",
    )
    LOSSY_HANDOVER = (
        "lossyHandover",
        "An evicted primary kept taking the application's writes after its successor had begun.",
        "make the primary read-only before its successor is promoted",
    )
    SPLIT_BRAIN = (
        "splitBrain",
        "Two members are still primaries at the end. Synchronous replication does not repair this.",
    )
    NO_PRIMARY = (
        "noPrimary",
        "No member is a primary at the end.",
    )
    ORDERED_START = (
        "orderedStart",
        "After a full stop, the first pod waits for a majority, while `OrderedReady` makes the "
        "other pods wait for it.",
        "set `podManagementPolicy: Parallel`",
    )
    NO_FAILOVER = (
        "noFailover",
        "No replica took over. The row quotes the failover manager if it gave up.",
    )
    SLOW_FAILOVER = (
        "slowFailover",
        "An outage exceeds `--max-outage`, and most of it passed before a replica took over.",
        "lower the timeout after which a primary counts as failed",
    )
    UNUSABLE_SUCCESSOR = (
        "unusableSuccessor",
        "A replica was promoted, but acknowledged no write while the former primary was away. "
        "With synchronous replication, it waits for another replica to follow it.",
    )
    MANAGER_DOWN = (
        "managerDown",
        "No replica took over, or an endpoint did not follow, because the only pod of the "
        "operator was down too.",
        "run more replicas of the failover manager, on different nodes",
    )
    MANAGERS_TOGETHER = (
        "managersTogether",
        "No replica took over, or an endpoint did not follow, because most pods of the failover "
        "manager were on the primary's node.",
        "spread the failover manager's pods over the nodes",
    )
    MEMBERS_TOGETHER = (
        "membersTogether",
        "No replica took over, because one fault hit at least half of the members.",
        "spread the members over the nodes",
    )
    STALE_SERVICE = (
        "staleService",
        "A write endpoint followed the primary late, or never.",
        "select the primary by a role label, and have each failover move that label",
    )
    REPLICAS_IN_SERVICE = (
        "replicasInService",
        "The write Service also leads to replicas.",
        "write to a Service of only the primary",
    )
    REFUSED_CONNECTIONS = (
        "refusedConnections",
        "An outage exceeds `--max-outage` on new connections, while open ones are served.",
        "have the server close its connections when it is told to stop",
    )
    MEMBER_NOT_REBUILT = (
        "memberNotRebuilt",
        "A member that lost its disk never got a new copy of the data.",
        "copy the primary's data into an empty data directory before the server starts",
    )
    MEMBER_NOT_REPLACED = (
        "memberNotReplaced",
        "The other members refuse a known member that has lost its data.",
        "remove the member from the cluster, and add it again",
    )
    UNSAFE_BOOTSTRAP = (
        "unsafeBootstrap",
        "After all members have stopped, one that may lack writes refuses to start the cluster.",
        "bootstrap from the member with the newest data",
    )
    DIVERGED_TIMELINE = (
        "divergedTimeline",
        "A member has log records that the new primary lacks, and cannot follow it.",
        "rewind the member before it rejoins",
    )
    ERRANT_TRANSACTIONS = (
        "errantTransactions",
        "A member has diverged: it has transactions that the primary lacks, and cannot undo them.",
        "replace a former primary's data with a copy of its successor's before it rejoins",
    )
    SKIPPED_WRITES = (
        "skippedWrites",
        "A member has applied later writes, but lacks earlier ones.",
        "resume a member's replication at its own last write, or else copy the primary's data",
    )
    UNKNOWN_CAUSE = (
        "unknownCause",
        "A member did not catch up, and no rule fits. The row quotes its last error.",
    )
