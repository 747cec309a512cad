"""The sizes at which the store splits its work, and the ages at which it does rare chores. Pure.

A threshold changes what a request costs, never its result, so members with different thresholds
can form one cluster. The tests check this by replacing `current` with tiny values, which send
ordinary random requests down the paths meant for large or old ones. Always read a threshold as
`thresholds.current.NAME`, at the time of use.

Limits that refuse a request or belong to a stored format are not thresholds. They are constants
in the modules that enforce them.
"""

from __future__ import annotations

import attrs

MIB = 1024 * 1024


@attrs.frozen(kw_only=True)
class Thresholds:
    """All thresholds. The default sizes keep uninterrupted work to about ten milliseconds."""

    step_keys: int = 1_000
    """Keys or events that a long operation handles before it lets other tasks run."""
    short_read_keys: int = 10_000
    """A read that examines more keys than this runs in steps, in the background."""
    page_pairs: int = 10_000
    """Key-value pairs in one page of a range. Clients fetch the remaining pages themselves."""
    sweep_events: int = 128
    """Compacted events whose memory is freed by the compaction itself."""
    sweep_per_write: int = 3
    """Compacted events that are freed for each key written, so that freeing outpaces writing."""
    tick_sweep_events: int = 2_048
    """Compacted events whose memory is freed at each tick."""
    tuple_versions: int = 8
    """A key with more old versions than this keeps them in a list instead of a tuple."""
    snapshot_piece_bytes: int = MIB
    """Bytes of a snapshot that are encoded or decoded in one step. A few such share a sync."""

    entry_commands: int = 1_024
    """Commands in one log entry."""
    entry_bytes: int = MIB
    """Size of a log entry with several commands."""
    apply_events: int = 5_000
    """Events that short deletions may produce before Raft gets a turn."""
    expiry_batch: int = 256
    """Expired leases plus their keys that are revoked together, if commits are fast."""

    few_watches: int = 8
    """With more watches than this, a member sends events in rounds instead of immediately."""
    history_revisions: int = 2_000
    """Revisions that a lagging watch catches up on in one step."""
    history_events: int = 10_000
    """Events examined in such a step, unless they all belong to one revision."""
    push_bytes: int = 4 * MIB
    """Size of a batch of events that is handed to the etcd API, which splits it into messages."""
    message_bytes: int = 3 * MIB // 2
    """Size of a watch response. gRPC clients accept at most 4 MiB by default."""
    large_response_bytes: int = 16 * MIB
    """A larger range response counts against `response_memory_bytes`."""
    response_memory_bytes: int = 512 * MIB
    """When large responses take more memory than this, newer ones wait for older ones."""

    checkpoint_seconds: int = 300
    """Interval at which the remaining TTL of long leases is replicated; the same as in etcd."""
    stale_log_seconds: float = 60.0
    """Older log entries are replaced by a snapshot if they outweigh the state."""
    small_log_bytes: int = MIB
    """A difference in size between the log and the state that is too small to act on."""
    slow_delete_bytes: int = MIB
    """The blocks of a deleted file of this size are freed in a thread."""

    step_watches: int = 1_000
    """Watches of closed connections that are removed before other tasks run."""
    few_puts: int = 3
    """A longer run of one session's plain puts in a log entry is applied as a whole."""
    few_lease_keys: int = 16
    """For a lease with more keys than this, the result of a permission check is kept."""
    batch_bytes: int = MIB
    """Size of the values that a batch of gets returns, and of watch responses sent together."""
    hot_log_bytes: int = MIB // 2
    """Size of the newest log entries, whose data stays in memory after they are applied."""
    shared_pairs: int = 100
    """Pairs of a range that are encoded together, and reused while none of them changes."""
    shared_pair_bytes: int = 4 * MIB
    """Size of the encoded pairs that a member keeps for later ranges."""

    def sweep_after(self, keys: int) -> int:
        """How many events to free after writing so many keys. One entry has many commands."""
        return self.sweep_per_write * min(max(keys, 1), self.step_keys)


current = Thresholds()
