"""The status of a member as a flat dict, for people, tests and `k8slite chaos`."""

from __future__ import annotations

from typing import Any, Protocol

from raftkv.base.version import VERSION as RELEASE
from raftkv.server.config import ServerConfig
from raftkv.server.connections import Sessions
from raftkv.server.integrity import Integrity
from raftkv.server.peers import Peers
from raftkv.server.replica import Replica
from raftkv.server.snapshots import Snapshots
from raftkv.wire.protocol import MAX_REQUEST_BYTES

VERSION = "3.6.0"
"""The etcd version whose semantics the store follows. Some clients check it."""


class _Member(Protocol):
    config: ServerConfig
    replica: Replica
    integrity: Integrity
    snapshots: Snapshots
    peers: Peers
    sessions: Sessions

    def client_address_of(self, member: int, /) -> str: ...


def status(server: _Member) -> dict[str, Any]:
    """The member's status, with sizes in bytes and times in seconds. It iterates over no keys."""
    config, replica = server.config, server.replica
    machine = replica.machine
    raft = replica.node.status()
    return {
        "version": VERSION,
        "release": RELEASE,
        "store_version": machine.members.version,
        "cluster": config.cluster,
        "lineage": machine.members.lineage,
        "incarnation": server.peers.me.incarnation,
        "incarnations": [[each.id, each.incarnation] for each in machine.members],
        "auth_enabled": machine.auth.enabled,
        "id": config.id,
        "name": config.display_name,
        "etcd_address": str(config.advertise_etcd_address or config.etcd_address or ""),
        "client_tls": config.tls is not None,
        "peer_tls": server.peers.encryption.listening is not None,
        "priority": config.priority,
        "role": raft.role.value,
        "term": raft.term,
        "leader": raft.leader,
        "leader_address": server.client_address_of(raft.leader) if raft.leader else "",
        "leader_changes": replica.leader_changes,
        "election_reason": replica.node.election_reason,
        "data_lost": server.integrity.data_lost,
        "revision": machine.revision,
        "compact_revision": machine.compact_revision,
        "digest": machine.digest,
        "raft_index": raft.last_index,
        "raft_commit": raft.commit,
        "raft_applied": replica.applied,
        "raft_first_index": raft.first_index,
        "snapshot_index": server.snapshots.index,
        "members": list(raft.voters),
        "learners": list(raft.learners),
        "peers_connected": [peer.id for peer in server.peers.peers.values() if peer.connected],
        "messages_dropped": sum(peer.dropped for peer in server.peers.peers.values()),
        "db_size": machine.size,
        "quota": config.quota_bytes,
        "no_space": replica.is_out_of_space,
        "max_request": MAX_REQUEST_BYTES,
        "leases": len(machine.leases),
        "watches": len(replica.watches),
        "watches_behind": replica.watches.behind,
        "sessions": server.sessions.count,
        "write_sessions": len(machine.sessions),
        "write_session_bytes": machine.sessions.size,
        "pending": replica.pending.proposals,
        "entries": replica.committed_entries,
        "commands": replica.committed_commands,
        "syncs": replica.syncs,
        "sync_stall": replica.sync_stall,
        "memory": config.memory_bytes() if config.memory_bytes else 0,
    }
