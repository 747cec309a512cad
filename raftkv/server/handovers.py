"""Starts leadership transfers, once the successor is ready for one. Runs in the replica's task.

The leader accepts no writes during a transfer, and gives up only after an election timeout. So a
requested transfer waits, while writes go on, until the successor answers and has stored the log as
it was at the request.
"""

from __future__ import annotations

from typing import NamedTuple

import trio

from raftkv.base.starvation import stretched
from raftkv.errors import InvalidRequest, KvError, ProposalDropped
from raftkv.raft.effects import Role
from raftkv.raft.errors import RaftError
from raftkv.raft.node import RaftNode
from raftkv.raft.progress import State
from raftkv.server.announcements import Announcements
from raftkv.server.inbox import ReplyTo
from raftkv.wire.protocol import error_result


class _Request(NamedTuple):
    session: ReplyTo
    request_id: int
    to: int
    last_index: int
    deadline: float


class Handovers:
    def __init__(
        self, node: RaftNode, announcements: Announcements, election_seconds: float
    ) -> None:
        self._node = node
        self._announcements = announcements
        self._election_seconds = election_seconds
        self._waiting: _Request | None = None

    def begin(self, to: int) -> None:
        """Start a transfer now. Raises RaftError."""
        self._node.transfer_leadership(to)
        self._announcements.handing_over()

    def ask(self, session: ReplyTo, request_id: int, to: int) -> None:
        """Take a client's request, which replaces any that still waits."""
        if self._waiting is not None:
            self._answer(_refusal("another transfer was requested in the meantime"))
        deadline = trio.current_time() + stretched(self._election_seconds)
        self._waiting = _Request(session, request_id, to, self._node.last_index, deadline)
        self.advance()

    def advance(self) -> None:
        """Start or refuse the waiting transfer, if that can be decided now."""
        if (request := self._waiting) is None:
            return
        if self._node.role is not Role.LEADER:
            self._answer(ProposalDropped())
        elif not self._must_wait(request):
            try:
                self.begin(request.to)
            except RaftError as error:
                self._answer(_refusal(str(error)))
            else:
                self._answer(None)
        elif trio.current_time() >= request.deadline:
            self._answer(_refusal(f"{request.to} is down, unreachable or far behind"))

    def _must_wait(self, request: _Request) -> bool:
        peer = self._node.status().progress.get(request.to)
        if peer is None or peer.learner:
            return False  # The core refuses it.
        is_connected = peer.active and peer.state == State.REPLICATE.value
        return not is_connected or peer.match < request.last_index

    def _answer(self, error: KvError | None) -> None:
        request, self._waiting = self._waiting, None
        assert request is not None  # It is cleared only here, so it gets exactly one answer.
        request.session.reply(request.request_id, error_result(error) if error else [])


def _refusal(reason: str) -> KvError:
    return InvalidRequest(f"leadership can't be moved: {reason}")
