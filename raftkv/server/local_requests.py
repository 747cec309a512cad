"""Serves `local`, which reads a member's own state without a quorum, and `disarm`."""

from __future__ import annotations

from typing import Any

import attrs

from raftkv.errors import InvalidRequest
from raftkv.mvcc.commands import is_read_only, validate
from raftkv.server.access import Access
from raftkv.server.client_sessions import Session
from raftkv.server.inbox import Read
from raftkv.server.integrity import Integrity
from raftkv.server.reading import answer_reads
from raftkv.server.replica import Replica


@attrs.frozen
class LocalRequests:
    replica: Replica
    access: Access
    integrity: Integrity

    def read(self, session: Session, request_id: int, message: list[Any]) -> None:
        """Answer a read from the state that this member has applied. Raises KvError."""
        match message[2:]:
            case [["leases"] as request]:
                arguments = []
            case [["txn", *_] as request] if _only_reads(request):
                arguments = request
            case _:
                raise InvalidRequest("local has one argument: `leases`, or a read-only `txn`")
        self.integrity.require_data()
        self.access.check_local_read(session.caller, request)
        replica = self.replica
        read = Read(session.caller, request_id, request[0], arguments)
        answer_reads([read], replica.machine, replica.leasing, replica.long_reads)

    def disarm(self, session: Session, request_id: int, message: list[Any]) -> None:
        """End the NOSPACE alarm. Raises KvError unless this member leads."""
        if (refusal := self.replica.refusal()) is not None:
            raise refusal
        self.replica.disarm_alarm()
        session.reply(request_id, [])


def _only_reads(txn: list[Any]) -> bool:
    """Raise InvalidRequest for a malformed transaction."""
    command = validate(txn)
    return command[0] == "txn" and is_read_only(command)
