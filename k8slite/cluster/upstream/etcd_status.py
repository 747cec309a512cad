"""Translates what a member of etcd says about itself into the status of a raftkv member (pure)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from k8slite.cluster.store.members import Members
from k8slite.cluster.upstream.etcd_members import Listed, member_id_of


def status_of(
    found: Mapping[str, Any], listed: Sequence[Listed], record: Members
) -> dict[str, Any]:
    """Combine etcd's status with the list of members from its peer port."""
    ids = {str(member["id"]): member_id_of(member, record) for member in listed}
    learners = [ids[str(member["id"])] for member in listed if member.get("isLearner")]
    return {
        "program": f"etcd/{found['version']}",
        "leader": ids.get(found.get("leader", ""), 0),
        "members": sorted(set(ids.values()) - set(learners)),
        "learners": sorted(learners),
        "revision": int(found["header"]["revision"]),
        "raft_commit": int(found.get("raftIndex", 0)),
        "raft_applied": int(found.get("raftAppliedIndex", 0)),
        "db_size": int(found["dbSize"]),
        "no_space": any("NOSPACE" in error for error in found.get("errors", ())),
        "corrupt": any("CORRUPT" in error for error in found.get("errors", ())),
        "cluster_id": found["header"].get("cluster_id", ""),
    }


def revision_to_hash(after: int, current: int) -> int:
    """Choose the multiple of the highest power of two that is above `after` and at most `current`.

    Members look at different moments, but this often gives them the same revision, at any rate of
    writes. Without writes, repeated choices reach `current`.
    """
    low_bits = (after ^ current).bit_length() - 1
    return current >> low_bits << low_bits


def hash_of(answer: Mapping[str, Any], revision: int) -> dict[str, int]:
    """Read the answer of HashKV. The hash covers the history since the last compaction."""
    return {
        "revision": revision,
        "compacted": max(int(answer.get("compact_revision", 0)), 0),
        "digest": int(answer.get("hash", 0)),
    }
