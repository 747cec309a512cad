"""A member's Prometheus metrics, with etcd's names, labels and buckets."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

import trio

from raftkv.base.host import Net
from raftkv.base.process_metrics import process_text
from raftkv.base.prometheus import Metrics, format_family, format_labels, format_sample
from raftkv.server.connections import Sessions
from raftkv.server.peer_metrics import PeerMetrics
from raftkv.server.peers import Peers
from raftkv.server.replica import Replica
from raftkv.server.request_metrics import RequestMetrics

HELP: Final = {
    "etcd_debugging_mvcc_compact_revision": "Revision of the last compaction.",
    "etcd_debugging_mvcc_current_revision": "Latest revision that this member has applied.",
    "etcd_debugging_mvcc_slow_watcher_total": "Watches that lag behind the latest revision.",
    "etcd_debugging_mvcc_watcher_total": "Open watches.",
    "etcd_disk_backend_commit_duration_seconds": "Time to write, sync and apply a batch.",
    "etcd_disk_wal_fsync_duration_seconds": "Time to sync the write-ahead log.",
    "etcd_mvcc_db_total_size_in_bytes": "Size of the keys, values and history.",
    "etcd_mvcc_db_total_size_in_use_in_bytes": "Equals the total size, as nothing is fragmented.",
    "etcd_network_active_peers": "1 if this member is connected to the peer.",
    "etcd_network_peer_round_trip_time_seconds": "Round-trip time to a peer, probed per scrape.",
    "etcd_network_peer_sent_failures_total": "Raft messages that could not be sent to a peer.",
    "etcd_server_has_leader": "1 if this member knows a leader.",
    "etcd_server_id": "This member's ID in hexadecimal.",
    "etcd_server_is_leader": "1 if this member is the leader.",
    "etcd_server_is_learner": "1 if this member is a learner.",
    "etcd_server_leader_changes_seen_total": "New leaders that this member has seen.",
    "etcd_server_proposals_applied_total": "Index of the last applied log entry.",
    "etcd_server_proposals_committed_total": "Index of the last committed log entry.",
    "etcd_server_proposals_failed_total": "Write attempts that were dropped or left undecided.",
    "etcd_server_proposals_pending": "Writes that are waiting to be committed.",
    "etcd_server_quota_backend_bytes": "Size above which the store refuses to grow.",
    "etcd_server_version": "The etcd version that this member is compatible with.",
    "grpc_server_handled_total": "Answered client requests, by gRPC status code.",
    "grpc_server_handling_seconds": "Time from reading a client request to answering it.",
    "grpc_server_started_total": "Received client requests.",
}
FROM_STATUS: Final = {
    "etcd_server_leader_changes_seen_total": "leader_changes",
    "etcd_server_proposals_committed_total": "raft_commit",
    "etcd_server_proposals_applied_total": "raft_applied",
    "etcd_server_proposals_pending": "pending",
    "etcd_server_quota_backend_bytes": "quota",
    "etcd_mvcc_db_total_size_in_bytes": "db_size",
    "etcd_mvcc_db_total_size_in_use_in_bytes": "db_size",
    "etcd_debugging_mvcc_current_revision": "revision",
    "etcd_debugging_mvcc_compact_revision": "compact_revision",
    "etcd_debugging_mvcc_watcher_total": "watches",
    "etcd_debugging_mvcc_slow_watcher_total": "watches_behind",
}
"""The metrics that are taken from fields of a member's status."""
COUNTERS: Final = ("etcd_server_leader_changes_seen_total", "etcd_server_proposals_failed_total")
"""The metrics that are counters. The others are gauges in etcd, whatever their names."""


class MemberMetrics:
    """The metrics of one member. Peers are probed in `nursery`, once the member has set it."""

    def __init__(
        self,
        status: Callable[[], dict[str, Any]],
        replica: Replica,
        sessions: Sessions,
        peers: Peers,
        net: Net,
    ) -> None:
        self.nursery: trio.Nursery | None = None
        self._status, self._sessions = status, sessions
        self._registry = Metrics(HELP)
        self._requests = RequestMetrics(self._registry)
        self._peers = PeerMetrics(self._registry, peers, net)
        for name, series in (
            ("etcd_disk_wal_fsync_duration_seconds", replica.sync_seconds),
            ("etcd_disk_backend_commit_duration_seconds", replica.commit_seconds),
        ):
            self._registry.histogram(name, (), series.bounds).show(series)

    def measure_requests(self) -> None:
        """Measure client requests from now on. An unmonitored member saves that CPU time."""
        self._sessions.metrics = self._requests

    async def scrape(self, failed_forwards: int = 0) -> str:
        """Render all metrics. `failed_forwards` counts the failed writes of etcd clients."""
        self.measure_requests()
        if self.nursery is not None:
            await self._peers.probe(self.nursery)
        failed = self._requests.failed_proposals + failed_forwards
        return _status_text(self._status(), failed) + self._registry.text() + process_text()


def _status_text(status: dict[str, Any], failed_proposals: int) -> str:
    values = {name: status[field] for name, field in FROM_STATUS.items()} | {
        "etcd_server_has_leader": bool(status["leader"]),
        "etcd_server_is_leader": status["leader"] == status["id"],
        "etcd_server_is_learner": status["id"] in status["learners"],
        "etcd_server_proposals_failed_total": failed_proposals,
    }
    samples = {name: format_sample(name, "", value) for name, value in values.items()}
    for name, label, text in (
        ("etcd_server_id", "server_id", f"{status['id']:x}"),
        ("etcd_server_version", "server_version", status["version"]),
    ):
        samples[name] = format_sample(name, format_labels([(label, text)]), 1)
    return "".join(
        format_family(name, "counter" if name in COUNTERS else "gauge", [sample], HELP[name])
        for name, sample in samples.items()
    )
