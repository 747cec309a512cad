"""etcd's paths for probes and monitoring: /health, /livez, /readyz, /version and /metrics."""

from __future__ import annotations

import json
from typing import Any, Final

import trio

from raftkv.base.grpc.protocol import GrpcError
from raftkv.base.http.server import Answer, Request
from raftkv.base.process_metrics import process_text
from raftkv.base.prometheus import TEXT_TYPE, Histogram, format_family, format_labels, format_sample
from raftkv.errors import KvError
from raftkv.etcd.member import Member

__all__ = ["Monitoring"]

CHECKS: Final = {
    "/livez": ("serializable_read",),
    "/readyz": ("data_corruption", "serializable_read", "linearizable_read", "non_learner"),
}
READ_SECONDS: Final = 3.0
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


class Monitoring:
    def __init__(self, member: Member) -> None:
        self._member = member

    async def answer(self, request: Request) -> Answer | None:
        """Answer a request for health, version or metrics; None for other paths."""
        path = request.path
        probe, _, check = path[1:].partition("/")
        checks = CHECKS.get(f"/{probe}", ())
        if path not in ("/health", "/version", "/metrics") and not checks:
            return None
        if request.method not in ("GET", "HEAD"):
            return Answer(405, b"Method Not Allowed\n", headers=("Allow: GET",))
        status = self._member.local.status()
        if path == "/version":
            return _json(200, {"etcdserver": status["version"], "etcdcluster": status["version"]})
        if path == "/metrics":
            return Answer(body=self._metrics(status).encode(), content_type=TEXT_TYPE)
        if path == "/health":
            reason = await self._health_problem(request, status)
            return _json(
                503 if reason else 200, {"health": json.dumps(not reason), "reason": reason}
            )
        if check and check not in checks:
            return None
        return await self._probe(request, status, (check,) if check else checks)

    async def _health_problem(self, request: Request, status: dict[str, Any]) -> str:
        if status["data_lost"]:
            return "ALARM CORRUPT"
        if status["db_size"] > status["quota"] and "NOSPACE" not in request.all("exclude"):
            return "ALARM NOSPACE"
        if request.query.get("serializable") == "true":
            return ""
        if not status["leader"]:
            return "RAFT NO LEADER"
        problem = await self._read_problem()
        return problem and f"RANGE ERROR:{problem}"

    async def _probe(
        self, request: Request, status: dict[str, Any], checks: tuple[str, ...]
    ) -> Answer:
        """Answer /livez or /readyz. A member that answers passes `serializable_read`."""
        lines, failed = [], False
        for check in checks:
            problem = ""
            if check in request.all("exclude"):
                continue
            if check == "linearizable_read":
                problem = await self._read_problem()
            elif check == "data_corruption":
                problem = status["data_lost"]
            elif check == "non_learner" and status["id"] in status["learners"]:
                problem = "not supported for learner"
            lines.append(f"[-]{check} failed: {problem}\n" if problem else f"[+]{check} ok\n")
            failed |= bool(problem)
        if failed:
            return Answer(503, "".join(lines).encode())
        return Answer(
            body=("".join(lines) if "verbose" in request.query else "").encode() + b"ok\n"
        )

    async def _read_problem(self) -> str:
        """Why a linearizable read fails; empty if it works."""
        with trio.move_on_after(READ_SECONDS):
            try:
                await self._member.read("revision")
            except (KvError, GrpcError) as error:
                return str(error)
            return ""
        return "context deadline exceeded"

    def _metrics(self, status: dict[str, Any]) -> str:
        values = {name: status[field] for name, field in FROM_STATUS.items()} | {
            "etcd_server_has_leader": int(bool(status["leader"])),
            "etcd_server_is_leader": int(status["leader"] == status["id"]),
            "etcd_server_is_learner": int(status["id"] in status["learners"]),
            "etcd_server_proposals_failed_total": self._member.failed_writes,
        }
        families = [
            format_family(
                name, "counter" if name in COUNTERS else "gauge", [format_sample(name, "", value)]
            )
            for name, value in values.items()
        ]
        for name, label, text in (
            ("etcd_server_id", "server_id", f"{status['id']:x}"),
            ("etcd_server_version", "server_version", status["version"]),
        ):
            sample = format_sample(name, format_labels([(label, text)]), 1)
            families.append(format_family(name, "gauge", [sample]))
        syncs = self._member.local.sync_seconds
        histogram = Histogram("etcd_disk_wal_fsync_duration_seconds", (), syncs.bounds)
        histogram.show(syncs)
        families.append(format_family(histogram.name, histogram.kind, histogram.lines()))
        return "".join(families) + process_text()


def _json(status: int, value: dict[str, str]) -> Answer:
    return Answer(status, json.dumps(value, separators=(",", ":")).encode(), "application/json")
