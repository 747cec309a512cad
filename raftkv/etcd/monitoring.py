"""etcd's paths for probes and monitoring: /health, /livez, /readyz, /version and /metrics."""

from __future__ import annotations

import json
from typing import Any, Final

import trio

from raftkv.base.grpc.status import GrpcError
from raftkv.base.http.server import Answer, Request
from raftkv.base.prometheus import TEXT_TYPE
from raftkv.errors import KvError
from raftkv.etcd.alarms import is_out_of_space
from raftkv.etcd.member import Member

CHECKS: Final = {
    "/livez": ("serializable_read",),
    "/readyz": ("data_corruption", "serializable_read", "linearizable_read", "non_learner"),
}
READ_SECONDS: Final = 3.0
"""The limit for a health check's read, or an election timeout if that is longer."""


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
            parts = ("etcdserver", "etcdcluster", "storage")
            return _json(200, dict.fromkeys(parts, status["version"]))
        if path == "/metrics":
            text = await self._member.local.metrics.scrape(self._member.failed_writes)
            return Answer(body=text.encode(), content_type=TEXT_TYPE)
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
        if "NOSPACE" not in request.all("exclude") and await is_out_of_space(self._member, status):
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
        """Why a linearizable read of this member's own state fails; empty if it works.

        The leader's answer alone would let a rolling restart go on while this member is far behind.
        """
        with trio.move_on_after(max(READ_SECONDS, self._member.election_seconds)):
            try:
                (revision,) = await self._member.read("revision")
                await self._member.caught_up(revision)
            except (KvError, GrpcError) as error:
                return str(error)
            return ""
        return "context deadline exceeded"


def _json(status: int, value: dict[str, str]) -> Answer:
    return Answer(status, json.dumps(value, separators=(",", ":")).encode(), "application/json")
