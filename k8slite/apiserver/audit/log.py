"""The audit log of one server.

A short request has the stages RequestReceived and ResponseComplete. A streamed one (watch, log,
exec) also has ResponseStarted, and is complete when the stream ends.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

from k8slite.apiserver.audit.files import LogFile
from k8slite.apiserver.audit.policy import Policy, read_policy
from k8slite.apiserver.audit.record import Answer, Record
from k8slite.apiserver.auth.rbac import Decision
from k8slite.apiserver.config import ApiserverConfig
from k8slite.apiserver.http.message import Request, Response
from k8slite.apiserver.http.request_info import RequestInfo
from k8slite.apiserver.identity import new_uid
from k8slite.apiserver.user import User
from raftkv.base.host import Host
from raftkv.base.text_files import read_yaml_text

DECISION, REASON = "authorization.k8s.io/decision", "authorization.k8s.io/reason"
UNAUTHORIZED = 401
IDENT_MAX = 64


class AuditLog:
    """Writes audit events for API requests to a file, according to an audit policy."""

    def __init__(self, policy: Policy, file: LogFile, host: Host) -> None:
        self._policy = policy
        self._file = file
        self._host = host

    def close(self) -> None:
        self._file.close()

    def begin(self, request: Request, info: RequestInfo, user: User) -> None:
        """Start the record when the user is known. Does nothing if it was already started."""
        if request.audit is not None:
            return
        decision = self._policy.decide(user, info)
        if decision.level == "None":
            return
        record = request.audit = Record(request, info, decision, self._ident(request))
        record.of_user(user)
        self._tell(record, "RequestReceived")

    def _ident(self, request: Request) -> str:
        return request.header(b"audit-id")[:IDENT_MAX] or new_uid(self._host.rng)

    def decided(self, request: Request, decision: Decision) -> None:
        """Add the decision of the authorizers."""
        if request.audit is not None:
            request.audit.annotate(DECISION, "allow" if decision.allowed else "forbid")
            request.audit.annotate(REASON, decision.reason)

    def end(self, request: Request, info: RequestInfo, answer: Answer) -> None:
        """Log the response. For a stream, completion is logged when it ends."""
        record = request.audit
        if not isinstance(record, Record):
            if isinstance(answer, Response) and answer.status == UNAUTHORIZED:
                self._unknown(request, info, answer)
            return
        answer.headers += ((b"Audit-Id", record.ident.encode("latin-1")),)
        if isinstance(answer, Response):
            self._tell(record, "ResponseComplete", answer)
            return
        self._tell(record, "ResponseStarted", answer)

        def done() -> None:
            self._tell(record, "ResponseComplete", answer)

        answer.run = _then(answer.run, done)
        if answer.abandon is not None:
            answer.abandon = _then(answer.abandon, done)

    def _unknown(self, request: Request, info: RequestInfo, answer: Response) -> None:
        """Log a request that failed authentication."""
        decision = self._policy.decide(User(""), info)
        if decision.level != "None":
            record = Record(request, info, decision, self._ident(request))
            self._tell(record, "ResponseStarted", answer)

    def _tell(self, record: Record, stage: str, answer: Answer | None = None) -> None:
        now = self._host.now()
        line = record.event(stage, now, answer)
        if line is not None:
            self._file.write(line, now)


def open_audit(config: ApiserverConfig, host: Host) -> AuditLog:
    """Open the configured log. Raises OSError, or ValueError with the file and the field."""
    try:
        policy = read_policy(read_yaml_text(config.audit_policy))
    except ValueError as error:
        raise ValueError(f"{config.audit_policy}: {error}") from None
    return AuditLog(policy, LogFile(config.audit_log, config.audit_rotation), host)


def _then(
    run: Callable[..., Awaitable[None]], done: Callable[[], None]
) -> Callable[..., Awaitable[None]]:
    async def both(*arguments: Any) -> None:
        try:
            await run(*arguments)
        finally:
            done()

    return both
